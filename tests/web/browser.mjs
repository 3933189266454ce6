// Chromium, and what all scripts require of every page.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

const require = createRequire(join(process.env.WEB_MODULES, "package.json"));
const puppeteer = require("puppeteer-core");
const axe = require("axe-core");

// Only a failing test waits so long.
const PATIENCE = 180_000;

export async function withBrowser(work) {
  const browser = await puppeteer.launch({
    executablePath: process.env.PATH.split(":")
      .map((folder) => join(folder, "chromium"))
      .find(existsSync),
    // The page of a team has a self-signed certificate.
    acceptInsecureCerts: true,
    protocolTimeout: 2 * PATIENCE,
    pipe: true,
    args: [
      ...(process.getuid() === 0 ? ["--no-sandbox"] : []),
      "--no-proxy-server",
      "--disable-gpu",
      // No name is resolved, so Chromium's own services reach nothing.
      "--host-resolver-rules=MAP evil.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
  try {
    await work(browser);
  } finally {
    await browser.close();
  }
}

export async function step(name, work) {
  const began = performance.now();
  await work();
  console.log(`ok ${((performance.now() - began) / 1000).toFixed(1).padStart(5)} s  ${name}`);
}

// A tab with cookies of its own, which records errors and requests to other hosts.
export class Tab {
  problems = [];

  static async open(browser, link) {
    const tab = new Tab();
    const page = await (await browser.createBrowserContext()).newPage();
    Object.assign(tab, { page, origin: new URL(link).origin });
    page.setDefaultTimeout(PATIENCE);
    page.on("console", (it) => ["error", "warn"].includes(it.type()) && tab.problems.push(it.text()));
    page.on("pageerror", (error) => tab.problems.push(error.message));
    page.on(
      "dialog",
      (dialog) => tab.problems.push(`a script has run: ${dialog.message()}`) && dialog.dismiss(),
    );
    page.on(
      "request",
      (it) => it.url().startsWith(`${tab.origin}/`) || tab.problems.push(`request of ${it.url()}`),
    );
    await tab.look(1280, "light");
    await page.goto(link);
    return tab;
  }

  async look(width, scheme) {
    await this.page.setViewport({ width, height: 800 });
    await this.page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
  }

  async go(path) {
    return (await this.page.goto(this.origin + path)).status();
  }

  async follow(selector) {
    await Promise.all([this.page.waitForNavigation(), this.page.$eval(selector, (it) => it.click())]);
  }

  texts(selector) {
    return this.page.$$eval(selector, (all) => all.map((it) => it.textContent.trim().replace(/\s+/g, " ")));
  }

  // Waits, without a reload, until an element has a text that matches.
  async until(selector, pattern) {
    const matches = (selector, source) =>
      [...document.querySelectorAll(selector)].some((it) =>
        new RegExp(source).test(it.textContent.trim().replace(/\s+/g, " ")),
      );
    try {
      await this.page.waitForFunction(matches, { polling: 20 }, selector, pattern.source);
    } catch (cause) {
      throw new Error(`no ${selector} matches ${pattern} in: ${await this.texts("main")}`, { cause });
    }
  }

  // Requires that axe-core finds nothing, and that nothing is wider than the screen.
  async isAccessible() {
    await this.page.evaluate(axe.source);
    for (const [width, scheme] of [
      [390, "dark"],
      [1280, "light"],
    ]) {
      await this.look(width, scheme);
      const found = await this.page.evaluate(async () => {
        const { violations } = await axe.run({ resultTypes: ["violations"], preload: false });
        const lines = violations.flatMap((it) =>
          it.nodes.map((node) => `${it.id}: ${node.failureSummary}: ${node.html}`),
        );
        const { scrollWidth, clientWidth } = document.documentElement;
        return scrollWidth > clientWidth ? [...lines, `${scrollWidth} px wide`] : lines;
      });
      assert.deepEqual(found, [], `${this.page.url()} at ${width} px, ${scheme}`);
    }
  }

  // Chromium logs each response with an error status; `refusals` are the expected ones.
  async close(refusals = []) {
    const isExpected = (line) =>
      refusals.some((status) => line.includes(`responded with a status of ${status}`));
    assert.deepEqual(
      this.problems.filter((line) => !isExpected(line)),
      [],
    );
    await this.page.browserContext().close();
  }
}
