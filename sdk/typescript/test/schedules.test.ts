// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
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
