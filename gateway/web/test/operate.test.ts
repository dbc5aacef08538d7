// SPDX-License-Identifier: Apache-2.0

// An operator's work on a cluster, with names and keys that are as long as they get in practice.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { after, before, test } from "node:test";
import type { Route } from "playwright-core";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const orders = "orders.checkout-service.europe-west.completed-and-refunded.v2";
const reports = "nightly-revenue-reports-for-the-finance-department";
const mailers = "transactional-mailers-europe-west-production";
const margay = new Margay();
let ui: Browser;
let kafka: string;

const read = async (path: string) => JSON.parse(String(await margay.api("GET", base + path)));

function publish(path: string, n: number, record: (i: number) => object) {
  const lines = Array.from({ length: n }, (_, i) => JSON.stringify(record(i)));
  return margay.api("POST", base + path, lines.join("\n"), "application/x-ndjson");
}

before(async () => {
  ui = await Browser.launch();
  const processes = await margay.run("cluster up --kafka-dev --kafka-port 0");
  kafka = /Kafka at (\S+)/.exec(processes)?.[1] ?? assert.fail(processes);
  await margay.run(`stream create ${orders} --shards 3`);
  await margay.run("cache create sessions");
  await margay.run("queue create emails");
  await publish(`/streams/${orders}/records`, 600, (i) => ({
    key: `order/${randomUUID()}`,
    value: { order: i, status: i === 7 ? "Refunded" : "paid", customer: randomUUID(), total: 42.5 },
  }));
  for (let i = 0; i < 6; i++)
    await margay.api("POST", `${base}/streams/${orders}/records?key=late/${i}`, `late ${i}`);
  await publish("/queues/emails/messages", 40, (i) => ({
    key: randomUUID(),
    value: { to: `customer-${i}@example.com`, template: "order-confirmation", order: randomUUID() },
  }));
  await margay.run("put sessions", `session/${randomUUID()}/${randomUUID()}`, '{"user":"ada"}');
  await ui.page.goto(await margay.link());
  await ui.see("healthy");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("finds the largest log", async () => {
  await ui.follow("All logs");
  await ui.rows("All logs").first().getByText("emails").waitFor();
  await ui.button("Size").click();
  await ui.rows("All logs").first().getByText(orders).waitFor();
  await ui.cell(ui.rows("All logs").first(), "606");
  await ui.shoot("logs");
  await ui.follow("Caches");
  await ui.button("Keys").click();
  await ui.cell(ui.rows("All caches"), /^[1-9].*B$/);
  await ui.shoot("caches");
  await ui.page.getByRole("link", { name: /sessions/ }).click();
  await ui.see("ada");
  await ui.shoot("cache");
  ui.expectClean();
});

test("browses all shards by time, and keeps a search in the address", async () => {
  const rows = ui.rows("Stored records");
  await ui.go(`streams/default/default/${orders}/browse`);
  await rows.nth(24).waitFor();
  const values = await rows.locator("button").allInnerTexts();
  assert.deepEqual(
    values.slice(0, 6),
    [5, 4, 3, 2, 1, 0].map((i) => `late ${i}`),
  );
  await ui.shoot("browse-all");
  await ui.submit({ "Value contains": "refunded" });
  await ui.see("Searched 606 records, none left");
  await ui.page.reload();
  await rows.getByText('"order":7,').waitFor();
  assert.deepEqual(await rows.locator("mark").allInnerTexts(), ["Refunded"]);
  await ui.shoot("search");
  await ui.page.goBack();
  await rows.first().getByText("late 5").waitFor();
  assert.equal(await ui.page.getByLabel("Value contains").inputValue(), "");
  ui.expectClean();
});

test("sees a subscription's lag fall, and closes its connection", async () => {
  await margay.run(`sub ${orders} --durable ${reports} --from earliest --count 6`);
  await ui.follow("Consumers");
  const row = ui.rows("All consumers").filter({ hasText: reports });
  await ui.cell(row, /^60\d$/);
  // The trend shows the control plane's samples, so one must have the lag before it falls.
  await row.locator(".trend polyline[points^='1,1 ']").waitFor({ state: "attached" });
  const reader = margay.start(`sub ${orders} --durable ${reports}`);
  await ui.cell(row, "0");
  await row.getByRole("img", { name: "falling" }).waitFor();
  await ui.shoot("lag-falls");

  await ui.follow("Connections");
  const subscribed = async () => {
    const { items } = JSON.parse(String(await margay.api("GET", "/v1/connections")));
    return (items as { remote: string; id: string; subscriptions: number }[]).filter(
      (c) => c.subscriptions > 0,
    );
  };
  const [{ remote, id } = assert.fail("no subscriber")] = await subscribed();
  const connection = ui
    .rows("Open connections")
    .filter({ hasText: remote })
    .filter({ hasText: id.split(":")[0] });
  await connection.waitFor();
  await ui.audit("connections");
  await connection.getByRole("button", { name: "Disconnect" }).click();
  await ui.submit();
  await ui.page.locator("dialog").waitFor({ state: "detached" });
  for (const end = Date.now() + 60_000; (await subscribed()).some((c) => c.id === id);)
    assert.ok(Date.now() < end, "the connection is still open");
  reader.kill();
  ui.expectClean();
});

test("shows a queue's depth without groups, and counts each message once with two", async () => {
  const depth = ui.rows("All queues").locator("td").nth(4);
  await ui.follow("Queues");
  await depth.getByText("40", { exact: true }).waitFor();
  await margay.api("POST", `${base}/logs/emails/groups`, '{"name":"archive"}');
  await margay.run(
    `consume emails --group ${mailers} --count 2 --reject`,
    "550 5.2.2 the recipient's mailbox is over its quota and cannot receive mail",
  );
  await ui.rows("All queues").locator(".chip.bad").getByText("2").waitFor();
  await depth.getByText("40", { exact: true }).waitFor();
  await ui.shoot("queues");
  ui.expectClean();
});

test("shows lag and dead letters in the overview", async () => {
  await ui.follow("Overview");
  await ui.see("2 dead letters");
  await ui.cell(ui.rows("Consumer lag").filter({ hasText: mailers }), "2 dead");
  const { items, totals } = JSON.parse(String(await margay.api("GET", "/v1/consumers?limit=1")));
  assert.ok(totals.lag >= items[0].lag && items[0].lag > 0);
  await ui.see(`Total lag ${totals.lag}`);
  await ui.audit("overview-lag");
  ui.expectClean();
});

test("shows a dead letter's value and actions beside a long key", async () => {
  await ui.follow("Consumers");
  await ui.see("2 dead");
  await ui.audit("consumers");
  await ui.follow("2 dead");
  const value = ui.rows("Dead letters").first().getByTitle("Show details");
  assert.ok(((await value.boundingBox())?.width ?? 0) > 400);
  await ui.audit("long-dead-letters");
  ui.expectClean();
});

test("seeks, edits and deletes a group", async () => {
  await ui.follow("Groups");
  const row = ui.rows("Consumer groups").filter({ hasText: mailers });
  const press = (name: string) => row.getByRole("button", { name }).click();
  await row.waitFor();
  await ui.shoot("long-groups");
  await press("Seek");
  await ui.choose("Move to", "An offset");
  await ui.shoot("seek");
  await ui.submit({ Offset: "25" });
  await ui.button("Back").and(ui.page.locator(":focus")).waitFor();
  await ui.audit("seek-review");
  assert.equal((await read(`/logs/emails/groups/${mailers}`)).shards[0].next, 2);
  await ui.confirm("Up to 15 later messages");
  await ui.cell(row, "15");

  await press("Edit");
  await ui.shoot("edit-group");
  // The dialog still shows 10 attempts, which it must not write back.
  await margay.api("PUT", `${base}/logs/emails/groups/${mailers}/settings`, '{"max_attempts":3}');
  // Nor may it undo a change that overtakes its request.
  const overtake = async (route: Route) => {
    await margay.run(`group update emails ${mailers} --max-dead-letters 77`);
    await route.continue();
  };
  await ui.page.route("**/groups/*/settings", overtake, { times: 1 });
  await ui.submit({ "Ack wait": "2m" });
  await ui.page.locator("dialog").waitFor({ state: "detached" });
  const { ack_wait, max_attempts, max_dead_letters } = (
    await read(`/logs/emails/groups/${mailers}`)
  ).settings;
  assert.deepEqual([ack_wait, max_attempts, max_dead_letters], ["2m", 3, 77]);

  await press("Delete");
  await ui.see("15 waiting messages and 2 dead letters");
  await ui.shoot("delete-group");
  await ui.submit();
  await row.waitFor({ state: "detached" });
  ui.expectClean(/status of 404/);
});

test("shows a Kafka group's members and lag, and resets its offsets", async (t) => {
  const name = "billing/eu <b>100%</b>?";
  const options = [
    "auto.offset.reset=earliest",
    "auto.commit.interval.ms=100",
    "session.timeout.ms=60000",
  ];
  const kcat = spawn(
    "kcat",
    ["-b", kafka, ...options.flatMap((o) => ["-X", o]), "-G", name, orders],
    { stdio: "ignore" },
  );
  t.after(() => kcat.kill("SIGKILL"));
  await once(kcat, "spawn");
  await ui.follow("Consumers");
  await ui.choose("Kind", "Kafka group");
  await ui.follow(name);
  await ui.cell(ui.rows("Members"), "rdkafka");
  for (let i = 0; i < 3; i++)
    await ui.rows("Offsets").nth(i).locator("td").nth(5).getByText(/^0$/).waitFor();
  await ui.audit("kafka-group");
  kcat.kill();
  await ui.see("No consumer is connected");

  await ui.button("Reset offsets").click();
  await ui.shoot("kafka-reset");
  await ui.submit();
  await ui.see("0 → 606");
  await ui.shoot("kafka-reset-review");
  await ui.confirm("will read 606 records again");
  await ui.page
    .getByRole("main")
    .getByRole("link", { name: /^Consumers/ })
    .click();
  await ui.cell(ui.rows("All consumers").filter({ hasText: name }), "606");
  await ui.shoot("consumers-kafka");
  await ui.follow(name);
  await ui.act("Delete group");
  await ui.see(reports);
  await ui.rows("All consumers").filter({ hasText: name }).waitFor({ state: "detached" });
  ui.expectClean(/status of 404/);
});

test("shows an open Kafka transaction, and aborts it", async (t) => {
  const id = "../billing <b>0</b>";
  const options = ["-X", `transactional.id=${id}`, "-X", "transaction.timeout.ms=600000"];
  const kcat = spawn("kcat", ["-b", kafka, ...options, "-P", "-t", orders], {
    stdio: ["pipe", "ignore", "ignore"],
  });
  t.after(() => kcat.kill("SIGKILL"));
  // kcat reads its input in blocks, and commits only at the end.
  kcat.stdin.write("never committed\n".repeat(1000));
  await ui.go("consumers");
  const row = ui.rows("Open Kafka transactions").filter({ hasText: id });
  await ui.cell(row, "open");
  await ui.audit("kafka-transactions");
  await ui.act("Abort");
  await row.waitFor({ state: "detached" });
  ui.expectClean();
});

test("shows a topic by its real name, with its Kafka groups and their lowest lag", async () => {
  const topic = "Payments.EU";
  const kcat = (input: string, ...args: string[]) =>
    execFileSync("kcat", ["-b", kafka, ...args], { input, timeout: 90_000 });
  await margay.run(`stream create ${topic} --kafka-topic --shards 2`);
  kcat("a\n", "-P", "-t", topic, "-p", "0");
  kcat("", "-X", "auto.offset.reset=earliest", "-c", "1", "-G", "ledger", topic);
  kcat("b\nc\n", "-P", "-t", topic, "-p", "1");
  await ui.go("streams");
  await ui.page.getByTitle(`default/default/${topic}`).click();
  await ui.page.getByRole("heading", { name: topic }).waitFor();
  await ui.follow("Groups");
  await ui.cell(ui.rows("Kafka groups").filter({ hasText: "ledger" }), "≥ 0");
  await ui.page.getByText("No consumer groups").waitFor({ state: "detached" });
  await ui.audit("kafka-groups-of-stream");
  await ui.follow("ledger");
  await ui.see("The lag leaves out 2 records");
  await ui.shoot("kafka-lower-bound");
  await ui.act("Delete group");

  await ui.go(`streams/default/default/${topic}/settings`);
  await ui.see(/^payments\.eu-/);
  await ui.act("Delete stream", { [`Type ${topic} to confirm`]: topic });
  await ui.button("Create stream").click();
  await ui.choose("Partitioner", "murmur2");
  await ui.shoot("create-stream");
  await ui.submit({ Name: "for-kafka", Shards: "4" });
  await ui.see("Waiting for records");
  assert.equal((await read("/streams/for-kafka")).partitioner, "murmur2");
  ui.expectClean(/status of 404/);
});

test("changes retention, but not over a concurrent change", async () => {
  await ui.go(`streams/default/default/${orders}/settings`);
  await ui.button("Edit settings").click();
  await ui.shoot("edit-settings");
  await ui.submit({ Retention: "1d" });
  await ui.see("unlimited → 1d");
  await margay.run(`stream update ${orders} --max-age 30d --yes`);
  await ui.button("Save").click();
  await ui.see("The settings have changed");
  await ui.page.reload();
  await ui.see(/^30d$/);
  await ui.button("Edit settings").click();
  await ui.choose("When full", "drop-oldest");
  await ui.submit({ Retention: "7d" });
  await ui.button("Back").click();
  await ui.submit({ "Size per shard": "2GB" });
  await ui.see("30d → 7d");
  await ui.shoot("settings-review");
  await ui.confirm("Records older than 7d will be permanently deleted");
  await ui.see(/^7d$/);
  const { max_age, max_bytes, on_full } = await read(`/streams/${orders}`);
  assert.deepEqual([max_age, max_bytes, on_full], ["7d", 2e9, "drop-oldest"]);
  ui.expectClean(/status of 412/);
});

test("adds shards after a warning", async () => {
  await margay.run("stream create growing");
  await ui.go("streams/default/default/growing/settings");
  await ui.button("Edit settings").click();
  await ui.submit({ Shards: "3" });
  await ui.confirm("Keys move to other shards");
  await ui.see("3 (created with 1)");
  assert.equal((await read("/streams/growing")).shards, 3);
  ui.expectClean();
  await ui.go(`streams/default/default/${orders}/settings`);
  await margay.run("stream delete growing --yes");
});

test("sets a quota, and shows the usage beside it", async () => {
  await margay.run(`quota set default/default/${orders} --records-out 5000`);
  await ui.button("Edit quota").click();
  await ui.shoot("edit-quota");
  await ui.submit({ "Stored bytes": "200kB" });
  await ui.confirm("unlimited → 200 kB");
  await ui.cell(ui.rows("Quota").filter({ hasText: "Stored bytes" }), /^[1-9]\d%$/);
  const { stored_bytes, records_out } = await read(`/logs/${orders}/quota`);
  assert.deepEqual([stored_bytes, records_out], [200_000, 5000]);
  await ui.shoot("log-settings");

  await ui.go("tenants/default/quota");
  await ui.button("Edit quota").click();
  await ui.submit({ Logs: "4" });
  await ui.confirm("new logs will be refused");
  await ui.cell(ui.rows("Quota").filter({ hasText: "Logs" }), "100%");
  await ui.audit("quota");
  ui.expectClean();
});

test("trims only the records that it named", async () => {
  await ui.go(`streams/default/default/${orders}/activity`);
  await ui.see(reports);
  await ui.shoot("long-activity");
  await ui.act("Delete");
  await ui.see("No durable subscriptions");
  await ui.follow("Settings");
  await ui.button("Trim").click();
  await ui.choose("Delete the records before", "The end");
  await ui.submit();
  await ui.button("Delete 606 records").waitFor();
  await ui.shoot("trim-review");
  await margay.run(`pub ${orders} during-the-review`);
  await ui.confirm("606 records will be permanently deleted");
  const { items } = await read(`/streams/${orders}/records`);
  assert.deepEqual(
    items.map((r: { value: string }) => r.value),
    ["during-the-review"],
  );
  ui.expectClean();
});

test("lists a setting that changes with another, and edits tombstone retention", async () => {
  await margay.api("PATCH", `${base}/caches/sessions`, '{"tombstone_retention":"1d"}');
  await ui.go("caches/default/default/sessions/settings");
  await ui.see(/^1d$/);
  await ui.button("Edit settings").click();
  await ui.choose("Acknowledgement", "leader");
  await ui.submit({ "Tombstone retention": "1h" });
  const review = ui.page.locator("dialog [role=status]");
  assert.match(await review.innerText(), /Weakest acknowledgement\s+quorum → leader/);
  await ui.confirm("can then miss deletions");
  const { ack, min_ack, tombstone_retention } = await read("/caches/sessions");
  assert.deepEqual([ack, min_ack, tombstone_retention], ["leader", "leader", "1h"]);
  ui.expectClean();
});

test("does not give incomplete figures as what deleting a group loses", async (t) => {
  const group = { log: "a/b/c", preset: "queue", name: "g", kind: "group", lag: 0 };
  await ui.page.route("**/v1/consumers?*", (route) =>
    route.fulfill({ json: { items: [{ ...group, state: "partial" }] } }),
  );
  t.after(() => ui.page.unrouteAll({ behavior: "ignoreErrors" }));
  await ui.go("consumers");
  await ui.rows("All consumers").getByRole("button", { name: "Delete" }).click();
  const text = await ui.page.locator("dialog").innerText();
  assert.match(text, /its position, its waiting messages and its dead letters\./);
  ui.expectClean();
});
