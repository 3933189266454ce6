// Screenshots of a healthy, an upgrading and a degraded cluster: `make web-shots`.

import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Tab, withBrowser } from "./browser.mjs";
import { leaveStage, stage } from "./stage.mjs";

const folder = process.env.SHOTS;
mkdirSync(folder, { recursive: true });

await withBrowser(async (browser) => {
  const tab = await Tab.open(browser, await stage("recorded-runs", "link"));
  const { page } = tab;
  await tab.until("#page", /./);
  // The stylesheet is read from its source, so that an edit needs no new program.
  const stylesheet = new URL("../../coordinator/src/web/assets/page.css", import.meta.url);
  await page.setRequestInterception(true);
  page.on("request", (request) =>
    request.url().endsWith(".css")
      ? request.respond({ contentType: "text/css", body: readFileSync(stylesheet) })
      : request.continue(),
  );
  const shoot = async (name, path, selector, content) => {
    if (path) await tab.go(path);
    await tab.until(selector, content);
    for (const scheme of ["light", "dark"]) {
      for (const width of [320, 1280]) {
        await tab.look(width, scheme);
        await page.screenshot({ path: join(folder, `${name}-${width}-${scheme}.png`), fullPage: true });
      }
    }
    console.log(`${name} is in ${folder}`);
  };

  await shoot("healthy", "/", "h1", /^Healthy$/);
  await shoot("node", "/nodes/cp-1", "#checks", /satisfied/);
  await shoot("log", "/nodes/cp-1/logs/etcd", "#log", /has started/);
  await shoot("runs", "/runs", "#drills", /Passed/);
  await shoot("failed-run", "/runs/01a2bce3", "h1", /Failed/);
  await stage("specify-next-version");
  await shoot("plan", "/plan", ".next", /quorate upgrade/);
  await stage("pace 150", "hold cp-2/static-pods", "upgrade");
  await tab.go("/");
  await tab.until("#active", /cp-2: .*static pods/);
  await tab.follow("#active a");
  await tab.until("#lane-cp-3 .now", /^waiting for cp-2/);
  await page.click("#lane-cp-3 summary");
  await shoot("upgrading-run", null, "h1", /^Running/);
  await shoot("upgrading", "/", "h1", /^Upgrading$/);
  await stage("pace 0", "hold nothing");
  await tab.until("h1", /^Healthy$/);
  await stage("shut-down yes");
  await shoot("shut-down", null, "h1", /^Shut down$/);
  await stage("shut-down no", "lease ci-apply");
  await shoot("colleague", null, "h1", /^Changing$/);
  await stage("lease nothing", "lose cp-1", "database-on cp-1");
  await shoot("degraded", null, "#findings", /machine-down/);
  await shoot("nodes", "/nodes", "tbody", /Unreachable/);
  await stage("lose cp-2");
  await shoot("down", "/", "#findings", /cp-1, cp-2/);
}).finally(leaveStage);
