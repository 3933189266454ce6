// The page against the nodes of the lab, while control planes are lost: `make web-test LAB=1`.
// tests/tests/lab/web.rs starts it in the folder of the site.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { step, Tab, withBrowser } from "./browser.mjs";

const LAB = fileURLToPath(new URL("../lab/lab", import.meta.url));
// Warnings of doctor depend on the machine, such as a slow disk.
const WHOLE = /^(Healthy|Needs attention)$/;
const servers = [];

async function quorate(words) {
  return (await promisify(execFile)(process.env.QUORATE, words.split(" "), { maxBuffer: 1 << 26 })).stdout;
}

// A node that boots must not inherit a pipe of this process.
function lab(...words) {
  return new Promise((resolve, reject) => {
    const child = spawn(LAB, words, { stdio: ["ignore", "ignore", "inherit"] });
    child.on("exit", (code) => (code === 0 ? resolve() : reject(new Error(`lab ${words}: ${code}`))));
  });
}

// Starts a command, and returns a field of the first result that has it.
async function serve(words, field) {
  const child = spawn(process.env.QUORATE, `${words} -o json`.split(" "), {
    stdio: ["ignore", "pipe", "inherit"],
  });
  servers.push(child);
  for await (const line of createInterface({ input: child.stdout })) {
    const value = JSON.parse(line)[field];
    if (value) return value;
  }
  throw new Error(`quorate ${words} has ended`);
}

try {
  await withBrowser(async (browser) => {
    const tab = await Tab.open(browser, await serve("dashboard --listen 127.0.0.1:0", "link"));
    const api = (path) => tab.page.evaluate(async (path) => (await fetch(path)).json(), path);
    let leader;

    await step("the overview shows what quorate status prints", async () => {
      await tab.until("#verdict", /3 of 3 API servers answer|Needs attention/);
      await tab.until(".entry .tile", /Serving/);
      await tab.until("h1", WHOLE);
      const [shown, printed] = [await api("/api/status"), JSON.parse(await quorate("status -o json"))];
      assert.deepEqual(Object.keys(shown), Object.keys(printed));
      assert.equal(shown.etcd.leader, printed.etcd.leader);
      leader = shown.etcd.leader;
      await tab.until(".tile.leads", new RegExp(`^${leader} Leader`));
      await tab.until(".card .value", /^1 failure$/);
      await tab.isAccessible();
    });
    const [second, survivor] = ["cp-1", "cp-2", "cp-3"].filter((node) => node !== leader);

    await step("a node has facts, checks and logs", async () => {
      await tab.go(`/nodes/${survivor}`);
      await tab.until("#satisfied summary", /^\d+ satisfied$/);
      await tab.isAccessible();
      assert.equal(await tab.go(`/nodes/${survivor}/audit`), 200);
      await tab.until("#log", /operation/);
    });

    await step("a run of another process appears without a reload", async () => {
      await tab.go("/runs");
      await lab("exec", "worker-2", "--", "systemctl", "stop", "kubelet");
      await quorate("apply --yes");
      const { run } = JSON.parse(await quorate("runs -o json")).runs[0];
      await tab.until(`#run-${run} .badge`, /^Complete$/);
      await tab.follow(`#run-${run} a`);
      await tab.until("#lane-worker-2 .now", /steps? done$/);
      await tab.isAccessible();
    });

    await step("the loss of the leader appears without a reload", async () => {
      await tab.go("/");
      await tab.until("h1", WHOLE);
      await lab("kill", leader);
      await tab.until(".tile.bad", new RegExp(`^${leader} Unreachable`));
      await tab.until(".tile.leads", new RegExp(`^(${second}|${survivor}) Leader`));
      await tab.until(".card .value", /^0 failures$/);
      await tab.until("#findings", new RegExp(leader));
      await tab.until("h1", /^Degraded$/);
      await tab.isAccessible();
    });

    await step("without a quorum and the API, the page and logs still work", async () => {
      await lab("kill", second);
      await tab.until("h1", /^Down$/);
      await tab.until(".next", /start the machines of/);
      assert.equal(await tab.go(`/nodes/${survivor}/logs/etcd`), 200);
      await tab.until("#log", /raft/);
      await tab.isAccessible();
    });

    await step("the cluster returns", async () => {
      await tab.go("/");
      await lab("boot", leader);
      await lab("boot", second);
      await tab.until(".card .value", /^1 failure$/);
      await quorate("apply --yes");
      await tab.until("h1", WHOLE);
      await tab.close();
    });

    await step("a viewer of a team sees no logs, and trust deny ends the open page", async () => {
      await serve("serve --listen 127.0.0.1:0 --web 127.0.0.1:0", "web");
      // A denial blocks its name for a day.
      const name = `viewer-${Date.now()}`;
      const viewer = await Tab.open(browser, (await quorate(`operator link ${name}`)).trim());
      await viewer.until(".card .value", /^1 failure$/);
      assert.equal(await viewer.go(`/nodes/${survivor}/logs/etcd`), 403);
      await viewer.go("/");
      await quorate(`trust deny operator ${name} --yes`);
      await viewer.until("h1", /^Your access was revoked$/);
      await viewer.close([401, 403]);
    });
  });
} finally {
  for (const server of servers) server.kill();
}
