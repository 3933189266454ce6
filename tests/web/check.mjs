// The page against a simulated cluster and recorded runs: `make web-test`.

import assert from "node:assert/strict";
import { step, Tab, withBrowser } from "./browser.mjs";
import { leaveStage, stage } from "./stage.mjs";

const MARKUP = /<img src=x onerror=alert\(1\)>/;

await withBrowser(async (browser) => {
  const link = await stage("recorded-runs", "link");
  const tab = await Tab.open(browser, link);
  const { page } = tab;

  await step("the overview of a healthy cluster", async () => {
    await tab.until("h1", /^Healthy$/);
    assert.equal(page.url(), `${tab.origin}/`);
    assert.deepEqual(await tab.texts(".card .value"), ["1 failure", "2 h ago", "in 211 days", "None"]);
    assert.deepEqual(await tab.texts(".workers .zone"), ["room-a", "room-b", "room-c"]);
    assert.deepEqual(await tab.texts(".tile.leads a"), ["lb-1", "cp-1"]);
    await tab.isAccessible();
  });

  await step("nodes are found by keyboard, and an update keeps the focus", async () => {
    await page.keyboard.press("Tab");
    assert.deepEqual(await tab.texts(":focus"), ["Skip to the content"]);
    await page.keyboard.press("Tab");
    await page.keyboard.press("Tab");
    await Promise.all([page.waitForNavigation(), page.keyboard.press("Enter")]);
    await tab.until("[role=status]", /^11 nodes$/);
    await tab.isAccessible();
    await page.keyboard.type("/disk=ssd");
    await tab.until("[role=status]", /^1 of 11 nodes$/);
    assert.deepEqual(await tab.texts("tbody a"), ["worker-6"]);
    assert.equal(await page.$eval(":focus", (it) => it.value), "disk=ssd");
  });

  await step("markup in annotations and logs stays text", async () => {
    await tab.follow("tbody a");
    await tab.until("#labels", MARKUP);
    await tab.until("#satisfied summary", /^\d+ satisfied$/);
    await tab.isAccessible();
    await tab.follow("#logs a");
    await tab.until("#log", /<script>alert\(2\)<\/script>/);
    assert.deepEqual(await tab.texts("main img, main script"), []);
    assert.doesNotMatch(await page.content(), /canary/);
    await tab.isAccessible();
  });

  await step("recorded runs, a failure and a drill", async () => {
    await tab.go("/runs");
    assert.deepEqual(await tab.texts("tbody .badge"), ["Complete", "Complete", "Failed"]);
    await tab.until(".fault", /Passed kills CoreDNS on worker-1/);
    assert.equal((await tab.texts(".chart rect")).length, 3);
    await tab.isAccessible();
    await tab.follow("tbody tr:last-child a");
    assert.deepEqual(await tab.texts(".lane strong"), ["lb-1", "cp-2", "worker-1"]);
    await tab.until("#failures", /curl --fail/);
    await page.$$eval("details", (all) => all.map((it) => it.setAttribute("open", "")));
    await tab.isAccessible();
  });

  await step("an edit appears in the plan, and its run is followed live", async () => {
    await tab.go("/plan");
    await stage("specify-next-version");
    await tab.until(".next", /quorate upgrade/);
    await tab.isAccessible();
    await tab.go("/");
    await stage("hold cp-2/static-pods", "upgrade");
    await tab.until("h1", /^Upgrading$/);
    await tab.isAccessible();
    await tab.follow("#active a");
    await tab.until("#lane-cp-3 .now", /^waiting for cp-2/);
    await page.click("#lane-cp-3 summary");
    await tab.isAccessible();
    await stage("hold nothing");
    await tab.until("h1", /^Complete/);
    assert.equal(await page.$eval(":focus", (it) => it.parentElement.matches("#lane-cp-3[open]")), true);
  });

  await step("the loss of control planes appears without a reload", async () => {
    await tab.go("/");
    await tab.until("h1", /^Healthy$/);
    await stage("lose cp-1");
    await tab.until("h1", /^Degraded$/);
    await tab.until("#findings", /machine-down/);
    assert.deepEqual(await tab.texts(".tile.leads a"), ["lb-1", "cp-2"]);
    await tab.isAccessible();
    await stage("lose cp-2");
    await tab.until("h1", /^Down$/);
    assert.match(await page.title(), /^Down/);
    await tab.isAccessible();
  });

  await step("used and expired links, and a foreign host, are refused", async () => {
    const stranger = await Tab.open(browser, link);
    await stranger.until("h1", /has been used/);
    await stranger.isAccessible();
    await stranger.page.goto(await stage("expired-link"));
    await stranger.until("h1", /has expired/);
    assert.equal(await stranger.go("/nodes"), 401);
    await stranger.close([401]);

    const rebound = await Tab.open(browser, tab.origin.replace("127.0.0.1", "evil.test"));
    await rebound.until("h1", /not served under this name/);
    // Its console has Chromium's warning of an origin without TLS.
    await rebound.page.browserContext().close();
  });

  await step("a viewer over TLS sees no logs, and a denial ends the open page", async () => {
    const viewer = await Tab.open(browser, await stage("link alice viewer"));
    await viewer.until(".visitor", /alice, viewer/);
    assert.equal(await viewer.go("/nodes/cp-3/audit"), 403);
    await viewer.until("main", /needs the role admin/);
    await viewer.isAccessible();
    await viewer.go("/");
    await viewer.until("#doctor", /need the role operator/);
    await viewer.isAccessible();
    await stage("deny alice");
    await viewer.until("h1", /^Your access was revoked$/);
    await viewer.close([401, 403]);
  });

  await step("a page without its server says so", async () => {
    assert.deepEqual(tab.problems, []);
    await page.bringToFront();
    await stage("restart");
    await tab.until("body.stale #connection", /is lost/);
  });

  await step("certificates, commands and narrow screens", async () => {
    const link = await stage("recorded-runs", "link");
    const admin = await Tab.open(browser, link);
    await admin.until(".card .note", /^That of .* at \d{4}-\d\d-\d\d .* Certificates of /);
    await admin.follow(".card .note a");
    await admin.until("#certificates", /Expiry/);

    await admin.go("/nodes/worker-6");
    await admin.until("#commands code", /node drain worker-6/);
    await admin.page.focus("#logs a:last-of-type");
    await admin.page.keyboard.press("Tab");
    assert.match(await admin.page.evaluate(() => getSelection().toString()), /^quorate .*node drain/);

    await stage("lose worker-6");
    await admin.until("#commands code", /repair --powered-off worker-6/);
    assert.equal((await admin.texts("#commands code")).length, 1);
    assert.deepEqual(await admin.texts("#checks time"), []);

    await admin.look(320, "light");
    for (const path of ["/", "/nodes", "/nodes/worker-6", "/runs"]) {
      await admin.go(path);
      assert.ok(await admin.page.evaluate(() => document.documentElement.scrollWidth <= 320), path);
    }

    await admin.page.goto(link);
    await admin.until("h1", /has been used/);
    await admin.follow("#login a");
    await admin.until("#verdict", /Next/);
    await admin.close([401]);
  });

  await step("a viewer is offered no command on a node's page", async () => {
    const viewer = await Tab.open(browser, await stage("link bob viewer"));
    await viewer.until(".visitor", /bob, viewer/);
    await viewer.go("/nodes/cp-1");
    await viewer.until("#commands", /your role/);
    assert.deepEqual(await viewer.texts("#commands code"), []);
    await viewer.close();
  });

  await step("each role reads the same verdict, and a step that it may take", async () => {
    await stage("restart");
    const tabs = [];
    for (const link of ["link", "link olga operator", "link vera viewer"]) {
      tabs.push(await Tab.open(browser, await stage(link)));
    }
    const allRead = async (title, state, next, ofViewer = next) => {
      for (const reader of tabs) {
        await reader.page.bringToFront();
        await reader.until("h1", title);
        await reader.until(".next", reader === tabs.at(-1) ? ofViewer : next);
        const { health } = await reader.page.evaluate(async () => (await fetch("/api/status")).json());
        assert.equal(health.state, state);
        assert.doesNotMatch(await reader.page.content(), /node remove|from-survivor/);
      }
      await tabs.at(-1).isAccessible();
    };
    const resume = /^Next run quorate cluster resume$/;
    await stage("shut-down yes");
    await allRead(/^Shut down$/, "shut-down", resume, /ask an operator to run quorate cluster resume/);
    await stage("shut-down no", "lease ci-apply");
    await allRead(/^Changing$/, "changing", /wait: ci-apply is running "quorate apply"/);
    await stage("lease nothing", "taint worker-2");
    await allRead(/^Degraded$/, "degraded", /^Next run quorate repair/, /ask an operator/);
    await stage("taint nothing", "dns no");
    await allRead(/^Down$/, "down", /^Next run quorate repair/, /ask an operator/);
    await stage("dns yes", "lose worker-2", "database-on worker-2");
    await allRead(/^Degraded$/, "degraded", /check the power and the network of worker-2/);
    await tabs.at(-1).until("#victims", /StatefulSet shop\/db is down .* a local volume/);

    const [, operator] = tabs;
    await operator.page.bringToFront();
    await operator.follow(".visitor button");
    assert.equal(await operator.go("/nodes"), 401);
    for (const reader of tabs) await reader.close([401]);
  });
}).finally(leaveStage);
