// SPDX-License-Identifier: Apache-2.0

// Everyday jobs by keyboard alone. No test here uses the mouse, or sets the focus itself.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Locator } from "playwright-core";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const margay = new Margay();
let ui: Browser;

const press = (key: string) => ui.page.keyboard.press(key);
const type = (text: string) => ui.page.keyboard.type(text);
const link = (name: string) => ui.page.getByRole("link", { name, exact: true }).first();
const dialog = () => ui.page.locator("dialog");
const closed = () => dialog().waitFor({ state: "detached" });
const hasFocus = (target: Locator) => target.and(ui.page.locator(":focus")).waitFor();
const focusIsIn = (selector: string) => ui.page.locator(`${selector}:focus-within`).waitFor();

/** Presses a key until the target has the focus, which must then be marked and in view. */
async function tabTo(target: Locator, key = "Tab") {
  await target.waitFor();
  for (let n = 0; !(await target.evaluate((e) => e === document.activeElement)); n++) {
    assert.ok(n < 80, `${key} does not reach ${target}`);
    await press(key);
  }
  const isShown = await target.evaluate((e) => {
    const { top, bottom } = e.getBoundingClientRect();
    return getComputedStyle(e).outlineStyle !== "none" && bottom > 0 && top < innerHeight;
  });
  assert.ok(isShown, `${target} has the focus, but does not show it`);
}

async function activate(target: Locator, key?: string) {
  await tabTo(target, key);
  await press("Enter");
}

async function submit() {
  await activate(dialog().locator("[type=submit]:visible"));
}

before(async () => {
  ui = await Browser.launch();
  const { http } = JSON.parse(
    await margay.serve("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json"),
  );
  await ui.page.goto(http);
  await tabTo(ui.page.getByLabel("API key or token"));
  await ui.page.keyboard.insertText(await margay.key("typist", "*:*/*/*"));
  await press("Enter");
  await ui.see("Shards serving");
});

afterEach(() => ui.expectClean(/status of 404/));

after(() => Promise.all([ui?.close(), margay.close()]));

test("creates a queue and a group, and the focus follows", async () => {
  await activate(link("Queues"));
  await focusIsIn("main");
  await activate(ui.button("Create queue"));
  await hasFocus(ui.page.getByLabel("Name"));
  await press("Escape");
  await hasFocus(ui.button("Create queue"));
  await press("Enter");
  await hasFocus(ui.page.getByLabel("Name"));
  await type("mail");
  await press("Enter");
  await ui.see("No consumer groups");
  await focusIsIn("main");

  await activate(ui.button("Create group"));
  await hasFocus(ui.page.getByLabel("Name"));
  await type("g");
  await press("Enter");
  await ui.cell(ui.rows("Consumer groups"), "g");
  await hasFocus(ui.button("Create group"));
  await activate(ui.button("Pause"));
  await submit();
  await hasFocus(ui.button("Resume"));
  await press("Enter");
  await submit();
  await hasFocus(ui.button("Pause"));
});

test("confirms a review only on purpose", async () => {
  await activate(ui.button("Seek"));
  await submit();
  await hasFocus(ui.button("Back"));
  await press("Enter");
  await hasFocus(ui.page.getByLabel("Move to"));
  await submit();
  await hasFocus(ui.button("Back"));
  await submit();
  await ui.see("Moved g");
  await hasFocus(ui.button("Seek"));
});

test("keeps the focus in a list whose rows and buttons go away", async () => {
  await margay.fail(`${base}/queues/mail`, 2, "SMTP 550");
  await margay.fail(`${base}/queues/mail`, 1, "no template");
  const rows = ui.rows("Dead letters");
  await activate(link("Dead letters"), "Shift+Tab");
  await rows.nth(2).waitFor();
  await press("/");
  await hasFocus(ui.page.getByLabel("Key", { exact: true }));
  await tabTo(ui.page.getByLabel("Error contains"));
  await type("SMTP");
  await press("Enter");
  await rows.nth(2).waitFor({ state: "detached" });

  await activate(rows.first().getByTitle("Show details"));
  await focusIsIn("dialog");
  await press("Escape");
  await hasFocus(rows.first().getByTitle("Show details"));
  await activate(rows.first().getByRole("button", { name: "Discard" }));
  await submit();
  await rows.nth(1).waitFor({ state: "detached" });
  await focusIsIn('section[aria-label="Dead letters"]');

  await tabTo(rows.first().getByRole("checkbox"));
  await press("Space");
  await activate(ui.button("Redrive selected"), "Shift+Tab");
  await submit();
  await closed();
  await ui.see("No dead letters match");
  await focusIsIn('section[aria-label="Dead letters"]');
  const { dead, ready } = await margay.read(`${base}/logs/mail/groups/g`);
  assert.deepEqual([dead, ready], [1, 1]);
});

test("reaches a new API key's secret, and signs out", async () => {
  await activate(link("Tenants and keys"), "Shift+Tab");
  await activate(link("default"));
  await activate(ui.button("Create key"));
  await hasFocus(ui.page.getByLabel("Name"));
  await type("device");
  await tabTo(ui.page.getByLabel("Grants"));
  await type("publish:default/mail");
  await submit();
  await tabTo(ui.button("Copy key"));
  await press("Escape");
  await hasFocus(ui.button("Create key"));
  await activate(ui.button("Sign out"), "Shift+Tab");
  await tabTo(ui.page.getByLabel("API key or token"));
});
