// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromProblem } from "../src/errors.js";
import type { Message } from "../src/node.js";
import { eventually, newName, sharedServer } from "./harness.js";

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

test("an earlier release reports no schedule as gone", () => {
  const detail = 'no such path: "/v1/tenants/t/namespaces/n/queues/q/schedules/s"';
  const error = fromProblem({ status: 404, code: "not_found", class: "fatal", detail });
  assert.equal(error.code, "unsupported");
});
