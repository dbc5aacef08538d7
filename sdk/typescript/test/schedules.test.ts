// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Message } from "../src/node.js";
import { eventually, newName, sharedServer, take } from "./harness.js";

const server = await sharedServer();

test("schedules", async () => {
  const queue = (await server.connect()).queue(newName());
  await queue.create();
  const nightly = { cron: "0 3 * * *", zone: "Asia/Tokyo" };
  await queue.createSchedule("s", "x", nightly);
  assert.equal((await queue.createSchedule("s", "x", nightly)).next?.getUTCHours(), 18);
  await assert.rejects(queue.createSchedule("s", "y", nightly), { code: "conflict" });
  await assert.rejects(queue.createSchedule("s", "x", { every: 5 } as object), /everyMs/);
  assert.ok((await queue.pauseSchedule("s")).paused);
  assert.equal(await queue.runSchedule("s"), "0/0");
  await queue.createSchedule("s", "y", { everyMs: 100, headers: { a: "b" }, update: true });
  const { next } = await queue.resumeSchedule("s");

  const got: Message[] = [];
  const worker = queue.worker("g", (m) => void got.push(m), { createGroup: true });
  await Promise.all([worker.run(), eventually(() => got.length >= 2).finally(() => worker.stop())]);
  const tick = got[1];
  assert.deepEqual([tick?.schedule, tick?.text, tick?.header("a")], ["s", "y", "b"]);
  assert.ok(next && tick?.tick && tick.tick >= next && tick.tick <= tick.appendTime);

  const listed = [];
  for await (const s of queue.schedules()) listed.push([s.name, s.every, s.text]);
  assert.deepEqual(listed, [["s", "100ms", "y"]]);
  await queue.deleteSchedule("s");
  await assert.rejects(queue.getSchedule("s"), { code: "not_found" });
});

test("equal declarations of a schedule do not conflict", async () => {
  const queue = (await server.connect()).queue(newName());
  await queue.create();
  const options = { everyMs: 3_600_000, ttlMs: 300_000, priority: 2 };
  await queue.createSchedule("s", { y: "é", x: "é" }, options);
  const { text, ttl, priority } = await queue.createSchedule("s", { x: "é", y: "é" }, options);
  assert.deepEqual([text, ttl, priority], ['{"x":"é","y":"é"}', "5m", 2]);
});

test("one list has the schedules of all queues", async () => {
  const client = await server.connect();
  for (const queue of [client.queue("b"), client.queue("a")]) {
    await queue.create({ shards: 1 });
    await queue.createSchedule("daily", "x", { cron: "@daily" });
  }
  const daily = (await take(client.schedules())).filter(({ name }) => name === "daily");
  assert.deepEqual(
    daily.map(({ queue, cron }) => `${queue} ${cron}`),
    ["a @daily", "b @daily"],
  );
});

test("a declaration ignores the settings that it omits, unless it updates", async () => {
  const queue = (await server.connect()).queue(newName());
  await queue.create({ update: true });
  await server.run("queue", "update", queue.name, "--max-age", "7d", "--yes");
  await queue.create();
  await assert.rejects(queue.create({ max_age: "1d" }), /already_exists.*max_age/);
  await queue.create({ max_age: "1d", update: true });
  await queue.create({ max_age: "1d" });
  await queue.createGroup("g", { maxAttempts: 3 });
  await queue.createGroup("g");
  await queue.createSchedule("s", "x", { cron: "@yearly", priority: 2 });
  assert.equal((await queue.createSchedule("s", "x", { cron: "@yearly" })).priority, 2);
});
