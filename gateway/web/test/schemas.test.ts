// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { diffLines } from "../src/text/diff";
import { Browser } from "./browser";
import { Margay } from "./margay";

const markup = "<img src=x onerror=console.error(1)>";
const margay = new Margay();
let ui: Browser;

async function register(...fields: object[]) {
  const file = join(margay.home, "order.avsc");
  writeFileSync(file, JSON.stringify({ type: "record", name: "Order", doc: markup, fields }));
  return margay.run("schema register orders-value -o raw", file);
}

const item = { name: "item", type: "string" };
let secondID: string;

before(async () => {
  ui = await Browser.launch();
  const node = margay.start(
    "serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --set schema_registry.listen=127.0.0.1:0 -o json",
  );
  await once(node.stdout, "data", { signal: AbortSignal.timeout(90_000) });
  await margay.run("stream create orders --shards 1");
  await register(item);
  await margay.run("pub orders --schema orders-value", JSON.stringify({ item: markup }));
  secondID = await register(item, { name: "serial", type: "long", default: 0 });
  await margay.run("pub orders --schema orders-value", '{"item":"pen","serial":9007199254740993}');
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("decodes records, and shows the others as bytes with the reason", async () => {
  const records = "/v1/tenants/default/namespaces/default/streams/orders/records";
  await margay.api("POST", records, Buffer.from([0, 0, 0, 0, 7, 65]), "application/octet-stream");
  await margay.run("pub orders plain");
  for (const tab of ["live-tail", "browse"]) {
    await ui.go(`streams/default/default/orders/${tab}`);
    for (const text of [
      `{"item":"${markup}"}`,
      "00 00 00 00 07 41",
      "Not decoded: schema 7",
      "plain",
    ])
      await ui.see(text);
  }
  await ui.audit("decoded");
  await ui.page.getByText('{"item":"pen","serial":9007199254740993}').click();
  await ui.see('"serial": 9007199254740993');
  await ui.shoot("decoded-details");
  await ui.follow(secondID);
  await ui.see('"name": "serial"');
  assert.match(ui.page.url(), /subject=orders-value/); // it selects the context of another registry
  assert.equal(await ui.page.locator("main img").count(), 0);
  ui.expectClean();
});

test("marks decoded records, and says that it neither encodes nor searches their JSON", async () => {
  await ui.go("streams/default/default/orders/browse");
  await ui.button("Publish").click();
  await ui.see("margay pub default/default/orders VALUE --schema orders-value");
  await ui.audit("publish-with-schema");
  await ui.submit({ Value: '{"item":"typed"}' });
  const row = (text: string) => ui.rows("Stored records").filter({ hasText: text });
  await ui.cell(row('"item":"pen"'), "decoded");
  await row('"item":"typed"').waitFor();
  assert.equal(await row('"item":"typed"').getByText("decoded").count(), 0);
  await ui.shoot("decoded-and-plain");

  await ui.submit({ "Value contains": '"item":"pen"' });
  await ui.see("No records match");
  await ui.see("The search reads the stored bytes");
  await ui.audit("search-note");

  await margay.run("stream create notes");
  await ui.go("streams/default/default/notes/browse");
  await ui.see("No records yet");
  await Promise.all([ui.page.waitForResponse("**/subjects"), ui.button("Publish").click()]);
  await ui.see("Not encoded with a schema");
  await ui.audit("publish-without-schema");
  assert.equal(await ui.page.locator("dialog .alert.warn").count(), 0);
  await ui.button("Close").click();
  ui.expectClean();
});

test("lists subjects, and shows how versions differ", async () => {
  await ui.go("");
  await ui.follow("Schemas");
  await ui.see("orders-value");
  await ui.audit("schemas");
  await ui.follow("orders-value");
  await ui.see("2 versions · compatibility BACKWARD");
  await ui.page.locator("ins", { hasText: '"name": "serial"' }).waitFor();
  assert.equal(await ui.page.locator("del, main img").count(), 0);
  await ui.audit("subject");
  await ui.choose("Version", "Version 1");
  await ui.page.locator('[aria-label="Schema"] pre', { hasNotText: "serial" }).waitFor();
  ui.expectClean();
});

test("leads from an empty namespace to those with subjects", async () => {
  await margay.run("stream create default/empty/orders");
  await ui.go("schemas?namespace=default/empty");
  await ui.see("No subjects in default/empty");
  await ui.audit("no-subjects");
  await ui.follow("default/default");
  await ui.see("orders-value");
  ui.expectClean();
});

test("does not link the registry's log, which has no page", async () => {
  await ui.go("cluster/shards");
  await ui.see("_system/_schemas/_registry");
  assert.equal(await ui.page.getByRole("link", { name: "_system/" }).count(), 0);
  ui.expectClean();
});

test("compares lines", () => {
  const diff = (before: string, after: string) =>
    diffLines([...before], [...after])
      .map(({ change, text }) => ({ same: "", added: "+", removed: "-" })[change] + text)
      .join("");
  assert.equal(diff("abcde", "axcdye"), "a-b+xcd+ye");
  assert.equal(diff("aa", "aaa"), "aa+a");
  assert.equal(diff("ab", ""), "-a-b");
  assert.equal(diff(`a${"b".repeat(3000)}`, `a${"c".repeat(3000)}`).length, 12_001);
});
