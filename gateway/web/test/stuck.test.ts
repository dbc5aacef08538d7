// SPDX-License-Identifier: Apache-2.0

// Incidents that began before the console was opened. A consumer is stuck after a minute, so all
// of them share one wait.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Consumer } from "../src/api/types";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const billing = "billing <b>eu</b>";
const margay = new Margay();
let ui: Browser;
let reader: ChildProcess;

async function awaitConsumer(name: string, ready: (c: Consumer) => unknown) {
  const path = `/v1/consumers?history=60&name=${encodeURIComponent(name)}`;
  for (const deadline = Date.now() + 120_000; ; await sleep(500)) {
    const [found] = JSON.parse(String(await margay.api("GET", path))).items;
    if (found && ready(found)) return;
    assert.ok(Date.now() < deadline, `${name} is ${JSON.stringify(found)}`);
  }
}

async function stopKafkaPartition(kafka: string) {
  const produce = (partition: string) =>
    execFileSync("kcat", ["-b", kafka, "-P", "-t", "orders", "-p", partition], { input: "a\nb\n" });
  await margay.run("stream create orders --shards 2");
  produce("0");
  produce("1");
  const options = [
    "auto.offset.reset=earliest",
    "auto.commit.interval.ms=100",
    "session.timeout.ms=290000",
  ].flatMap((option) => ["-X", option]);
  reader = spawn("kcat", ["-b", kafka, ...options, "-G", billing, "orders"], { stdio: "ignore" });
  await awaitConsumer(billing, (c) => c.active && c.lag === 0 && !c.uncommitted);
  reader.kill("SIGSTOP");
  produce("1");
}

before(async () => {
  const processes = await margay.run("cluster up --kafka-dev --kafka-port 0");
  for (const [queue, group] of Object.entries({
    emails: "mailers",
    videos: "encoders",
    invoices: "printers",
    reminders: "senders",
  })) {
    await margay.run(`queue create ${queue}`);
    await margay.run(`group create ${queue} ${group}`);
  }
  await margay.run("push reminders tomorrow --delay 24h");
  for (const queue of ["emails", "videos", "invoices", "invoices"])
    await margay.run(`push ${queue} job`);
  const received = await margay.api(
    "POST",
    `${base}/queues/videos/groups/encoders/receive?wait=9s`,
  );
  const receipt = /"receipt":"([^"]*)"/.exec(String(received))?.[1];
  await margay.api(
    "POST",
    `${base}/queues/videos/groups/encoders/receipts/${receipt}/extend?by=1h`,
  );
  await stopKafkaPartition(/Kafka at (\S+)/.exec(processes)?.[1] ?? assert.fail(processes));
  await awaitConsumer("printers", (c) => c.history?.series.dead?.includes(0));
  await margay.run("consume invoices --group printers --count 2 --reject", "unknown template");
  await awaitConsumer(billing, (c) => c.stuck);
  ui = await Browser.launch();
  await ui.page.goto(await margay.link());
});

after(async () => {
  if (reader?.kill("SIGKILL")) await once(reader, "exit");
  await Promise.all([ui?.close(), margay.close()]);
});

test("names each stuck consumer in the overview, with its cause and start", async () => {
  const rows = ui.rows("Stuck consumers");
  for (const [name, cause] of Object.entries({
    mailers: /no worker is connected/,
    encoders: /A job in shard 0 is in flight/,
    [billing]: /does not advance in partition 1$/,
  })) {
    await ui.cell(rows.filter({ hasText: name }), cause);
    await ui.cell(rows.filter({ hasText: name }), /^since .*\d\d:\d\d:\d0/);
  }
  assert.equal(await rows.count(), 3); // the delayed queue is not stuck
  await ui.cell(ui.rows("Groups with dead letters"), /^\+2 (at|from) .*\d\d:\d\d:\d0$/);
  await ui.audit("overview-stuck");
  assert.match(await margay.run("lag --output text"), /mailers .* no consumer since 20/);
  ui.expectClean();
});

test("marks the stuck partition of a Kafka group", async () => {
  await ui.rows("Stuck consumers").getByRole("link", { name: billing }).click();
  await ui.see(/^Topic orders is stuck since/);
  await ui.see(/^Records 2$/);
  const stuck = ui.rows("Offsets").filter({ hasText: "stuck" });
  assert.deepEqual(await stuck.locator("td:nth-child(2)").allInnerTexts(), ["1"]);
  await ui.audit("kafka-stuck");
  await ui.go("consumers?sort=stuck");
  await ui.cell(ui.rows("All consumers").first(), "stuck");
  await ui.audit("consumers-stuck");
  ui.expectClean();
});

test("plots what happened before the page opened", async () => {
  await ui.go("queues/default/default/invoices/groups");
  await ui.see(/^Dead 2$/);
  // The dead letters are older than the page, so only a history has the time without them.
  await ui.page.getByRole("img", { name: "Dead letters kept over time" }).hover({
    position: { x: 72, y: 60 },
  });
  await ui.see(/^Dead 0$/);
  await ui.go("queues/default/default/emails/groups");
  await ui.see(/^mailers is stuck since/);
  await ui.cell(ui.rows("Consumer groups"), "stuck");
  await ui.audit("group-stuck");
  await ui.follow("History");
  await ui.see(/^Depth 1$/);
  await ui.audit("log-history");
  ui.expectClean();
});

test("says so if larger backlogs have displaced a history", async (t) => {
  const withHistory = /history=/;
  await ui.page.route(withHistory, async (route) => {
    const json = await (await route.fetch()).json();
    for (const item of json.items)
      item.history = { step_seconds: 10, series: {}, omitted_beyond: 1000 };
    await route.fulfill({ json });
  });
  t.after(() => ui.page.unrouteAll({ behavior: "ignoreErrors" }));
  await ui.see("Only the 1,000 logs with the largest backlogs");
  await ui.follow("Groups");
  await ui.see("Only the 1,000 consumers with the largest backlogs");
  await ui.see(/^Ready 1$/);
  ui.expectClean();
});

test("shows each broker's traffic and CPU use", async () => {
  await ui.go("cluster");
  const row = ui.rows("Brokers").filter({ has: ui.page.getByRole("link", { name: "b2" }) });
  await ui.cell(row, /^[\d.]+%$/);
  await ui.cell(row, /B\/s$/);
  await ui.audit("brokers");
  await row.getByRole("link").click();
  await ui.see("Measured at b2");
  await ui.see(/^Of one core [\d.]+%$/);
  await ui.shoot("metrics-of-a-broker");
  ui.expectClean();
});

test("shows a key only the incidents of the logs that it may read", async () => {
  const grants = [
    { actions: ["consume"], resource: "default/default/videos" },
    { actions: ["publish"], resource: "default/default/*" },
  ];
  const body = JSON.stringify({ name: "encoder", grants });
  const { secret } = JSON.parse(String(await margay.api("POST", "/v1/tenants/default/keys", body)));
  await ui.button("Sign out").click();
  await ui.go("");
  await ui.submit({ "API key or token": secret });
  await ui.see("Your access");
  await ui.cell(ui.rows("Stuck consumers"), "encoders");
  assert.equal(await ui.rows("Stuck consumers").count(), 1);
  assert.equal(await ui.rows("Groups with dead letters").count(), 0);
  await ui.go("queues/default/default/emails/history");
  await ui.page.getByRole("heading", { name: "emails" }).waitFor();
  assert.equal(await ui.page.getByText(/^History$|is stuck|^Depth/).count(), 0);
  await ui.go("metrics?broker=b2");
  await ui.see("needs an operator's key");
  ui.expectClean(/status of 401/);
});
