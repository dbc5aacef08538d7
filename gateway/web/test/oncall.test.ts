// SPDX-License-Identifier: Apache-2.0

// States that could be taken for others.

import { once } from "node:events";
import { after, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const margay = new Margay();
let ui: Browser;

before(async () => {
  ui = await Browser.launch();
  const node = margay.start("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json");
  await once(node.stdout, "data", { signal: AbortSignal.timeout(90_000) });
  await margay.run("cache create sessions");
  await margay.run("queue create exports");
  await margay.run("group create exports archive");
  await margay.run("group create exports exporters --rate 1/1h");
  for (let i = 0; i < 3; i++) await margay.run("push exports job");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("gives the throttle as the state of a group that it holds back", async () => {
  margay.start("work exports --group exporters -- true");
  await ui.go("consumers");
  await ui.cell(ui.rows("All consumers").filter({ hasText: "exporters" }), "throttled");
  ui.expectClean();
});

test("does not call a site healthy while it refuses keys, and leads to the caches", async (t) => {
  const json = JSON.parse(await margay.run("status -o json"));
  json.warnings = [{ name: "key_memory", reason: "b1 refuses new keys" }];
  t.after(() => ui.page.unrouteAll({ behavior: "ignoreErrors" }));
  await ui.page.route(/v1\/status/, (route) => route.fulfill({ json }));
  await ui.go("");
  await ui.page.locator(".sidebar").getByText("warning").waitFor();
  await ui.audit("key-memory");
  await ui.follow("caches with the most keys");
  await ui.rows("All caches").getByRole("link").click();
  await ui.follow("History");
  await ui.see("including those that are refused and retried");
  ui.expectClean();
});
