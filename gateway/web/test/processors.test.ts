// SPDX-License-Identifier: Apache-2.0

// A real processor, which blocks on one record. The tests run in order.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const reason = "no <b>tariff</b>\n";
const shownReason = /no <b>tariff<\/b>\\n/;
const margay = new Margay();
let ui: Browser;
let member: ChildProcess;

before(async () => {
  const program = join(margay.home, "processor");
  execFileSync("go", ["build", "-o", program, "testdata/processor.go"], {
    cwd: import.meta.dirname,
  });
  await margay.serve("serve --listen 127.0.0.1:0 --http 127.0.0.1:0");
  await margay.run("stream create trips");
  await margay.run("cache create vehicles");
  for (const trip of [{}, { Error: reason }, {}])
    await margay.run("pub trips --key v1", JSON.stringify(trip));
  member = spawn(program, {
    cwd: margay.home,
    env: { HOME: margay.home },
    stdio: ["pipe", "ignore", "ignore"],
  });
  ui = await Browser.launch();
  await ui.page.goto(await margay.link());
});

after(async () => {
  if (member?.kill("SIGKILL")) await once(member, "exit");
  await Promise.all([ui?.close(), margay.close()]);
});

test("shows the cursor of a blocked processor as that processor, with the reason", async () => {
  await ui.see(/processor billing of default\/default\/vehicles is blocked/i);
  await ui.follow("Consumers");
  const row = ui.rows("All consumers").filter({ hasText: "billing" });
  await ui.cell(row, "Processor");
  await ui.cell(row, "blocked");
  await ui.cell(row, shownReason);
  assert.equal(await row.getByRole("button").count(), 0); // deleting the cursor would move nothing
  await ui.audit("consumers-processor");

  await ui.go("streams/default/default/trips/activity");
  const cursor = ui.rows("Durable subscriptions");
  await ui.cell(cursor, "Processors");
  assert.equal(await cursor.getByRole("button").count(), 0);
  ui.expectClean();
});

test("lists the processor, and passes its block", async () => {
  await ui.go("processors");
  const row = ui.rows("All processors");
  await ui.cell(row, "blocked");
  await ui.cell(row, shownReason);
  await ui.cell(row, "2");
  await ui.audit("processors");

  await ui.follow("billing");
  await ui.see("Shard 0 is blocked");
  await ui.see(shownReason);
  assert.equal(await ui.rows("Members").count(), 1);
  await ui.audit("processor");
  await ui.act("Accept the loss");
  await ui.cell(ui.rows("Shards of the input"), "3");
  await ui.cell(ui.rows("Shards of the input"), "active");
  assert.equal(await margay.run("get vehicles v1 --output raw"), "2");
  ui.expectClean();
});

test("resets and deletes the processor once it has stopped", async () => {
  member.stdin?.end();
  await once(member, "exit");
  await ui.see("No member is running");
  await ui.act("Reset");
  await assert.rejects(margay.run("get vehicles v1"), { code: 5 });
  await ui.act("Delete");
  await ui.see("No processors");
  ui.expectClean(/404.*\/processor$/);
});
