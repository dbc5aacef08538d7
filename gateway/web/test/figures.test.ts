// SPDX-License-Identifier: Apache-2.0

// Figures, events and audit entries that must agree with what has happened in a cluster.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Connection, Consumer, Log } from "../src/api/types";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const coordinator = "kafka group coordinator";
const margay = new Margay();
let ui: Browser;
let kafka: string;

const list = async <T>(path: string): Promise<T[]> =>
  JSON.parse(String(await margay.api("GET", path))).items;
const details = async (action: string) =>
  (await list<{ detail?: string }>(`/v1/audit?action=${action}`)).map((e) => e.detail);

async function awaitItem<T>(path: string, ready: (item: T) => unknown): Promise<T> {
  for (const deadline = Date.now() + 90_000; ; await sleep(500)) {
    const items = await list<T>(path);
    const found = items.find(ready);
    if (found) return found;
    assert.ok(Date.now() < deadline, `${path} has ${JSON.stringify(items)}`);
  }
}

const awaitSubscriber = () =>
  awaitItem<Connection>("/v1/connections", (c) => c.subscriptions > 0 && c.subject === "admin");

async function usePhone(t: TestContext) {
  const desktop = ui.page.viewportSize() ?? assert.fail("no viewport");
  t.after(() => ui.page.setViewportSize(desktop));
  await ui.page.setViewportSize({ width: 375, height: 860 });
}

before(async () => {
  ui = await Browser.launch();
  const processes = await margay.run("cluster up --kafka-dev --kafka-port 0");
  kafka = /Kafka at (\S+)/.exec(processes)?.[1] ?? assert.fail(processes);
  await margay.run("stream create orders");
  await margay.run("queue create emails");
  await margay.run("group create emails mailers");
  await margay.run("push emails welcome");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("audits a Kafka reset with its offsets, and not its previews", async () => {
  execFileSync("kcat", ["-b", kafka, "-P", "-t", "orders"], { input: "a\nb\n" });
  const reset = (body: object) =>
    margay.api("POST", `${base}/kafka-groups/billing/reset`, JSON.stringify(body));
  await reset({ to: "earliest", log: "orders", create: true, dry_run: true });
  await assert.rejects(reset({ to: "nowhere", dry_run: true }));
  assert.deepEqual(await details("reset-kafka-group"), []);
  await reset({ to: "earliest", log: "orders", create: true });
  await reset({ to: "latest" });
  const [first, ...others] = await details("reset-kafka-group");
  assert.match(first ?? "", /^to=earliest log=orders/);
  assert.deepEqual(others, ["to=latest offsets=orders:0@2"]);
});

test("lists only the connections of clients, and filters them", async () => {
  // The coordinator of a Kafka group has a connection of its own.
  execFileSync("kcat", [
    "-b",
    kafka,
    "-X",
    "auto.offset.reset=earliest",
    "-e",
    "-G",
    "g",
    "orders",
  ]);
  await awaitItem<Connection>("/v1/connections", (c) => c.client === coordinator);
  margay.start("sub orders");
  const { remote, node } = await awaitSubscriber();
  await ui.go("connections");
  await ui.cell(ui.rows("Open connections"), remote);
  assert.equal(await ui.rows("Open connections").getByText(coordinator).count(), 0);
  const filter = ui.page.getByLabel("Filter connections");
  await filter.fill("nobody");
  await ui.see("No connections match");
  await filter.fill(remote);
  await ui.cell(ui.rows("Open connections"), node);
  assert.equal(await ui.rows("Open connections").filter({ hasNotText: remote }).count(), 0);
  ui.expectClean();
});

test("names the owner of a closed connection", async () => {
  const c = await awaitSubscriber();
  await margay.api("DELETE", `/v1/connections/${c.id}`);
  assert.deepEqual(await details("close-connection"), [
    `owner=${c.tenant}/${c.subject} remote=${c.remote}`,
  ]);
});

test("offers the actions of the audit log", async () => {
  await ui.go("audit");
  await ui.choose("Action", "create-queue");
  await ui.submit();
  await ui.cell(ui.rows("Entries").first(), "create-queue");
  await ui.page.reload();
  await ui.page.getByRole("option", { name: "create-stream" }).waitFor({ state: "attached" });
  assert.equal(await ui.page.getByLabel("Action", { exact: true }).inputValue(), "create-queue");
  ui.expectClean();
});

test("counts no traffic out of a queue whose jobs are only listed", async () => {
  await ui.go("queues/default/default/emails/jobs?state=ready");
  await ui.see("welcome");
  await margay.api("GET", `${base}/queues/emails/schedules`);
  await margay.run("push emails second");
  // This measurement has the second job, so it was taken after the listings.
  const path = "/v1/logs?search=emails&usage=true";
  const { usage } = await awaitItem<Log>(path, (l) => l.usage?.depth === 2);
  assert.equal(usage?.rates?.records_out ?? 0, 0);
  assert.equal(usage?.rates?.bytes_out ?? 0, 0);
});

test("reports the first dead letters of a new group as growth", async () => {
  const hasSample = (c: Consumer) => c.history?.series.dead?.length;
  await awaitItem("/v1/consumers?history=1&name=mailers", hasSample);
  await margay.run("queue create invoices");
  for (let i = 0; i < 20; i++) await margay.api("POST", `${base}/queues/invoices/messages`, "{}");
  await margay.run("consume invoices --group printers --count 20 --reject", "unknown template");
  await ui.go("");
  await ui.cell(ui.rows("Groups with dead letters"), /^\+20 /);
  ui.expectClean();
});

test("keeps the stuck mark on a phone", async (t) => {
  await awaitItem<Consumer>("/v1/consumers?name=mailers", (c) => c.stuck);
  await usePhone(t);
  await ui.go("consumers");
  await ui.cell(ui.rows("All consumers").filter({ hasText: "mailers" }), "stuck");
  await ui.cell(ui.rows("All consumers").filter({ hasText: "printers" }), "20 dead");
  await ui.audit("consumers-folded");
  ui.expectClean();
});

test("keeps the time and the actor of an audit entry on a phone", async (t) => {
  await usePhone(t);
  await ui.go("audit");
  await ui.rows("Entries").first().locator("time").waitFor();
  await ui.cell(ui.rows("Entries").first(), /^default\/\w+$/);
  await ui.audit("audit-folded");
  ui.expectClean();
});

test("shows no present figures of a broker that is down", async () => {
  await margay.run("cluster add");
  await ui.go("metrics?broker=b4");
  await ui.see(/^Of one core [\d.]+%$/);
  await margay.run("cluster kill b4");
  await ui.see(/^Of one core –$/);
  await ui.see("b4 is down");
  await ui.audit("metrics-down");
  ui.expectClean();
});

test("has events for the death and return of a broker that leads nothing", async () => {
  const rows = ui.rows("Events");
  await ui.go("cluster/events");
  await ui.cell(rows.filter({ hasText: "b4" }), "down");
  await margay.run("cluster start b4");
  await ui.cell(rows.filter({ hasText: "b4" }), "up");
  await ui.choose("Kind", "registered");
  await ui.page.getByLabel("Filter events").fill("B4");
  await rows.filter({ hasText: "b1" }).waitFor({ state: "detached" });
  assert.deepEqual(await rows.locator(".badge").allInnerTexts(), ["registered", "registered"]);
  await ui.audit("events-filtered");
  ui.expectClean();
});
