// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import axe from "axe-core";
import { chromium, type Locator, type Page } from "playwright-core";

const screenshots = process.env.CONSOLE_SCREENSHOTS;
const desktop = { width: 1360, height: 860 };

function findChromium(): string {
  const names = ["chromium", "chromium-browser", "google-chrome"];
  const candidates = process.env.PATH?.split(delimiter).flatMap((dir) =>
    names.map((name) => join(dir, name)),
  );
  return (
    process.env.CHROMIUM ??
    candidates?.find(existsSync) ??
    assert.fail("install chromium, or set CHROMIUM to its path")
  );
}

/** Drives the console as a user would, and collects everything that the browser complains about. */
export class Browser {
  readonly problems: string[] = [];
  /** The answer to the browser's own confirmation dialogs. */
  confirms = true;

  static async launch() {
    const browser = await chromium.launch({
      executablePath: findChromium(),
      args: ["--disable-gpu", "--disable-quic"],
    });
    return new Browser(await browser.newPage({ viewport: desktop }), () => browser.close());
  }

  private constructor(
    readonly page: Page,
    readonly close: () => Promise<void>,
  ) {
    page.setDefaultTimeout(Number(process.env.CONSOLE_TIMEOUT_MS ?? 90_000));
    page.on("dialog", (dialog) => (this.confirms ? dialog.accept() : dialog.dismiss()));
    page.on("pageerror", (error) => this.problems.push(String(error.stack)));
    page.on(
      "console",
      (m) => m.type() === "error" && this.problems.push(`${m.text()} ${m.location().url}`),
    );
  }

  go = (path: string) => this.page.goto(new URL(`/#/${path}`, this.page.url()).href);
  follow = (name: string) => this.page.getByRole("link", { name, exact: true }).click();
  button = (name: string) => this.page.getByRole("button", { name, exact: true }).first();
  see = (text: string | RegExp) =>
    this.page.getByText(text).filter({ visible: true }).first().waitFor();
  rows = (card: string) => this.page.locator(`section[aria-label="${card}"] tbody tr`);

  /** Fills in and submits the form that is open. */
  async submit(fields: Record<string, string> = {}) {
    const form = this.page.locator("form").last();
    for (const [label, value] of Object.entries(fields))
      await form.getByLabel(label, { exact: true }).fill(value);
    await form.locator("[type=submit]").click();
  }

  /** Opens an action's dialog, submits it, and waits until it has succeeded. */
  async act(button: string, fields?: Record<string, string>) {
    await this.button(button).click();
    await this.submit(fields);
    await this.page.locator("dialog form").waitFor({ state: "detached" });
  }

  /** Waits until the open dialog's review has the text, and confirms it. */
  async confirm(text: string | RegExp) {
    await this.page.locator("dialog [role=status]").getByText(text).waitFor();
    await this.submit();
    await this.page.locator("dialog").waitFor({ state: "detached" });
  }

  choose = (label: string, option: string) =>
    this.page.getByLabel(label, { exact: true }).selectOption(option);

  /** Waits until a cell of the row has exactly the text. */
  cell = (row: Locator, text: string | RegExp) =>
    row.locator("td").getByText(text, { exact: true }).first().waitFor();

  /** Replaces the session with that of an API key. */
  async signIn(key: string) {
    await this.button("Sign out").click();
    await this.go("");
    await this.submit({ "API key or token": key });
    await this.button("Sign out").waitFor();
  }

  /** Saves a screenshot if they are wanted, for a view that needs no audit of its own. */
  async shoot(name: string) {
    if (screenshots)
      await this.page.screenshot({
        path: join(screenshots, `${name}.png`),
        caret: "initial",
      });
  }

  /** Checks accessibility and overflow: light on a desktop, and dark on a phone. */
  async audit(name: string) {
    const { page } = this;
    await page.locator(".loading").first().waitFor({ state: "detached" });
    if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
    for (const [colorScheme, viewport] of [
      ["dark", { width: 375, height: 860 }],
      ["light", desktop],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize(viewport);
      const violations = await page.evaluate<axe.Result[]>(
        "axe.run({ preload: false, resultTypes: ['violations'] }).then((r) => r.violations)",
      );
      this.problems.push(
        ...violations.map((v) => `${name}, ${colorScheme}: ${v.id}: ${v.nodes[0]?.html}`),
      );
      if (await page.evaluate("document.documentElement.scrollWidth > innerWidth"))
        this.problems.push(`${name} is wider than ${viewport.width}px`);
      const hides =
        "[...document.querySelectorAll('.scroller:has(.fill)')].some((s) => s.matches('.compact') || s.scrollWidth > s.clientWidth)";
      if (viewport === desktop && (await page.evaluate(hides)))
        this.problems.push(`a table of ${name} hides columns`);
      await this.shoot(`${name}-${colorScheme}`);
    }
  }

  /** Fails if there were any problems, other than the failed requests that a test provoked. */
  expectClean(provoked?: RegExp) {
    assert.deepEqual(
      this.problems.splice(0).filter((problem) => !provoked?.test(problem)),
      [],
    );
  }
}
