// The first paint with 5,000 nodes, and the delay of a run on the page: `make bench-page`.

import { Tab, withBrowser } from "./browser.mjs";
import { leaveStage, stage } from "./stage.mjs";

const ROUNDS = 7;
const LIMIT_MS = 1000;

// Returns the time from the start of a navigation to its first contentful paint. No response is cached.
async function firstPaint(tab, path) {
  await tab.go(path);
  const painted = () => performance.getEntriesByName("first-contentful-paint")[0]?.startTime;
  return (await tab.page.waitForFunction(painted, { polling: 20 })).jsonValue();
}

function responseTime() {
  const [{ requestStart, responseStart }] = performance.getEntriesByType("navigation");
  return responseStart - requestStart;
}

function report(what, times) {
  const sorted = times.map(Math.round).sort((one, other) => one - other);
  const median = sorted[sorted.length >> 1];
  console.log(`${what.padEnd(44)} median ${median} ms (${sorted[0]} to ${sorted.at(-1)})`);
  if (median >= LIMIT_MS) process.exitCode = 1;
  return median;
}

await withBrowser(async (browser) => {
  const small = await Tab.open(browser, await stage("link"));
  await small.until("h1", /^Healthy$/);
  // The same page with 11 nodes shows what the machine and Chromium take by themselves.
  const baseline = [];
  for (let round = 0; round < ROUNDS; round++) baseline.push(await firstPaint(small, "/"));
  report("/, with 11 nodes", baseline);
  await small.go("/runs");
  const delays = [];
  for (let round = 0; round < ROUNDS; round++) {
    await stage("break cp-1/node-labels", "hold cp-1/node-labels", "apply");
    await small.until("tbody tr:first-child .badge", /Running/);
    // The phase against the server's reads differs in each round.
    await new Promise((resolve) => setTimeout(resolve, 1000 + 130 * round));
    const began = performance.now();
    await stage("hold nothing");
    await small.until("tbody tr:first-child .badge", /Failed/);
    delays.push(performance.now() - began);
    // The run releases its lock after its last event.
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
  report("from the end of a step to the page", delays);
  await small.close();

  const tab = await Tab.open(browser, await stage("restart", "grow 5000", "link"));
  const began = performance.now();
  await tab.until("#page", /./);
  const first = await firstPaint(tab, "/");
  report(`/, ${(await tab.texts("#waiting")).length ? "before" : "after"} the first survey`, [first]);
  await tab.until(".workers", /of 4990 ready/);
  console.log(`the first survey is shown after ${Math.round(performance.now() - began)} ms`);
  const medians = [];
  for (const [path, selector, content] of [
    ["/", ".workers", /of 4990 ready/],
    ["/nodes", "[role=status]", /^5000 nodes$/],
    ["/nodes?q=pool-4711", "[role=status]", /^1 of 5000 nodes$/],
    ["/nodes/pool-4711", "#facts", /room-c/],
  ]) {
    const [times, responses] = [[], []];
    for (let round = 0; round < ROUNDS; round++) {
      times.push(await firstPaint(tab, path));
      await tab.until(selector, content);
      responses.push(await tab.page.evaluate(responseTime));
    }
    medians.push(report(path, times));
    report("  of that, from request to response", responses);
  }
  await tab.close();
  console.log(`first paint with 5,000 nodes: ${Math.max(...medians)} ms`);
}).finally(leaveStage);
