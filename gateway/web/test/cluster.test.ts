// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const margay = new Margay();
let ui: Browser;

before(async () => {
  ui = await Browser.launch();
  await margay.run("cluster up");
  await margay.run("cache create flags");
  await margay.run("queue create emails");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("signs in with a link and stays signed in", async () => {
  await ui.page.goto(await margay.link());
  await ui.see("healthy");
  assert.equal(new URL(ui.page.url()).hash, "#/");
  await ui.page.reload();
  await ui.button("Switch theme").click();
  assert.equal(await ui.page.evaluate("getComputedStyle(document.body).colorScheme"), "dark");
  await ui.button("Switch theme").click();
  await ui.follow("Streams");
  await ui.see("No streams yet");
  await ui.audit("empty");
  ui.expectClean();
});

test("creates a stream, publishes, tails and browses", async () => {
  await ui.act("Create stream", { Name: "orders" });
  await ui.see("Waiting for records");
  await ui.button("Publish").click();
  await ui.audit("publish");
  await ui.submit({ Key: "order/1", Value: '{"id":9007199254740993}', Headers: "source: console" });
  await ui.button('{"id":9007199254740993}').click();
  await ui.see('"id": 9007199254740993');
  await ui.see("source: console");
  await ui.audit("record");
  await ui.page.keyboard.press("Escape");
  assert.equal(
    await margay.run("sub orders --from earliest --end --output raw"),
    '{"id":9007199254740993}',
  );

  await ui.button("Pause").click();
  await margay.run("pub orders while-paused --key refund/1");
  await ui.button("Resume").click();
  await ui.see("while-paused");
  assert.equal(await ui.rows("Newest records").count(), 2);

  await ui.follow("Browse");
  await ui.rows("Stored records").nth(1).waitFor();
  await ui.submit({ "Key prefix or pattern": "refund/+" });
  await ui.rows("Stored records").first().getByText("while-paused").waitFor();
  await ui.audit("browse");
  ui.expectClean(/status of 404/);
});

test("sees a key change", async () => {
  await ui.go("caches/default/default/flags/live-changes");
  await ui.see(/^live$/);
  await margay.run("put flags checkout enabled");
  await ui.see("enabled");
  await ui.audit("changes");
  await ui.follow("Keys");
  await ui.act("Edit", { Value: "disabled" });
  assert.equal(await margay.run("get flags checkout --output raw"), "disabled");
  ui.expectClean();
});

test("redrives a dead letter", async () => {
  await ui.go("queues/default/default/emails");
  await ui.act("Push", { Value: "welcome" });
  await margay.run("consume emails --group mailers --count 1 --reject", "mailbox full");
  margay.start("consume emails --group mailers --ack --name mailer-1");
  await ui.see("mailer-1");
  await ui.audit("groups");
  await ui.follow("Dead letters");
  await ui.see("mailbox full");
  await ui.audit("dead-letters");
  await ui.act("Redrive");
  await ui.see("No dead letters");
  await ui.follow("Groups");
  const acked = ui.rows("Consumer groups").locator("td").nth(5);
  await acked.getByText("1", { exact: true }).waitFor();
  await ui.act("Pause");
  await ui.see(/^paused$/);
  ui.expectClean();
});

test("plots throughput and latency", async (t) => {
  await margay.run("stream create load");
  const publisher = margay.start("pub load --lines");
  const timer = setInterval(() => publisher.stdin.write("record\n"), 50);
  t.after(() => {
    clearInterval(timer);
    publisher.stdin.end();
  });
  for (const [name, path] of Object.entries({
    activity: "streams/default/default/load/activity",
    metrics: "metrics",
    overview: "",
  })) {
    await ui.go(path);
    await ui.see(/^(Published|In \(attempts\)) [1-9].*\/s$/);
    await ui.audit(name);
  }
  await ui.see(/^p99 [\d.]+ m?s$/);
  ui.expectClean();
});

test("follows a failover", async () => {
  const shard = ui.rows("Shards").filter({ hasText: "orders" });
  await ui.go("cluster");
  const leader = await shard.locator("strong").getByText(/^b\d$/).innerText();
  await ui.go("streams/default/default/orders");
  await ui.see("while-paused");
  await margay.run("cluster kill", leader);
  await margay.run("pub orders after-failover");
  await ui.see("after-failover");
  assert.equal(await ui.rows("Newest records").count(), 3);

  await ui.follow("Cluster");
  await ui.rows("Brokers").filter({ hasText: leader }).getByText("down").waitFor();
  await shard.locator("strong").getByText(/^b\d$/).filter({ hasNotText: leader }).waitFor();
  await shard.getByText(new RegExp(`${leader}: \\d+ batch(es)? behind`)).waitFor();
  await ui.audit("failover");
  await margay.run("cluster start", leader);
  await shard.getByText("online").waitFor();
  await ui.follow("Events");
  await ui.see(/^elected$/);
  await ui.audit("events");
  ui.expectClean();
});

test("reports a control plane outage and recovers", async () => {
  await ui.go("queues");
  await ui.cell(ui.rows("All queues"), "0");
  await margay.run("cluster kill cp1");
  await ui.see("cannot reach the control plane");
  await ui.audit("outage");
  await margay.run("cluster start cp1");
  await ui.page.getByRole("alert").waitFor({ state: "detached" });
  ui.expectClean(/Failed to load resource/);
});

test("shows the moves of a drain", async () => {
  // The moves stay pending, because the only broker that could take the copies is down.
  await margay.run("cluster add");
  await margay.run("cluster kill b4");
  await ui.go("cluster/moves");
  await ui.rows("Brokers").filter({ hasText: "b4" }).getByText("down").waitFor();
  await ui.act("Drain");
  await ui.rows("Moves").getByText("drain", { exact: true }).first().waitFor();
  await ui.audit("moves");
  // The last column has "Cancel move", and a phone shows no scroll bar that would hint at it.
  await ui.page.setViewportSize({ width: 375, height: 860 });
  await ui.rows("Moves").locator(".folded").first().waitFor();
  for (const card of ["Moves", "Brokers"]) {
    const scroller = ui.page.locator(`section[aria-label="${card}"] .scroller`);
    assert.equal(await scroller.evaluate((s) => s.scrollWidth - s.clientWidth), 0, card);
  }
  await ui.button("Cancel drain").click();
  await ui.see("A rebalance may follow");
  await ui.submit();
  await ui.see("Cancelled the drain");
  ui.expectClean();
});

test("offers to cancel only the moves that can be cancelled", async () => {
  // Real moves of these small logs end before the page could show them running.
  const reasons = ["heal", "drain", "replicas", "rebalance", "operator"];
  const log = "default/default/orders";
  const items = reasons.map((reason, shard) => ({
    log,
    shard,
    reason,
    state: "running",
    from: ["b1"],
  }));
  await ui.page.route("**/v1/moves", (route) => route.fulfill({ json: { items } }));
  const rows = ui.rows("Moves");
  await rows.filter({ hasText: "operator" }).waitFor();
  const offered = await rows.filter({ has: ui.page.getByRole("button") }).allInnerTexts();
  assert.deepEqual(
    offered.map((text) => reasons.find((reason) => text.includes(reason))),
    ["rebalance", "operator"],
  );
  ui.expectClean();
});

test("says what fewer replicas risk", async () => {
  await margay.run("stream create copies --replicas 3");
  await ui.go("streams/default/default/copies/settings");
  await ui.button("Edit settings").click();
  await ui.submit({ Replicas: "2" });
  await ui.see("stop while either of its two brokers is down");
  await ui.button("Back").click();
  await ui.submit({ Replicas: "1" });
  await ui.see("If its one disk fails, its records are lost");
  ui.expectClean();
});
