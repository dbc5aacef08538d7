// SPDX-License-Identifier: Apache-2.0

// A group's throttle: its setting, and what workers run under it.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Handler, Queue, Throttle } from "../src/node.js";
import { eventually, newName, sharedServer } from "./harness.js";

const server = await sharedServer();
const client = await server.connect();

async function create(throttle: Throttle, by = client) {
  const queue = by.queue(newName());
  await queue.create();
  await queue.createGroup("g", { throttle });
  return queue;
}

function work(t: TestContext, queue: Queue, concurrency: number, handler: Handler) {
  const worker = queue.worker("g", handler, { concurrency });
  void worker.run();
  t.after(() => worker.stop());
}

const jobs = (n: number) => Array.from({ length: n }, () => ({ value: "v" }));

test("sets, changes and removes a throttle", async () => {
  const queue = await create({ maxRunning: 4, keyRate: "2/s" });
  const stored = (text: string) =>
    assert.rejects(queue.createGroup("g", { throttle: { maxRunning: 99 } }), {
      message: new RegExp(`throttle is ${text}, asked for`),
    });
  await queue.createGroup("g", { maxAttempts: 3, update: true });
  await stored("max_running 4, key_rate 2/1s");

  await queue.setThrottle("g", { rate: "100/m", burst: 5 });
  await assert.rejects(queue.setThrottle("g", { keyRate: "fast" }), /key_rate/);
  await assert.rejects(queue.setThrottle("g", { keyBurst: 2 }), /key_burst/);
  await assert.rejects(queue.setThrottle("g", { maxRunning: NaN }), /maxRunning NaN/);
  await assert.rejects(queue.setThrottle("g", { maxRuning: 1 } as Throttle), /maxRunning/);
  await assert.rejects(queue.setThrottle("g", { rate: 20 as never }), /such as "20\/s"/);
  await stored("rate 100/1m, burst 5");

  await queue.setThrottle("g", {});
  await stored("none");
  await queue.createGroup("g", { maxAttempts: 3 });
});

test("workers together run maxRunning jobs", async (t) => {
  const queue = await create({ maxRunning: 3 });
  await queue.pushBatch(jobs(30));
  let [now, most, done] = [0, 0, 0];
  const handler = async () => {
    most = Math.max(most, ++now);
    await eventually(() => most >= 3);
    await sleep(10);
    now--;
    done++;
  };
  work(t, queue, 4, handler);
  work(t, queue, 4, handler);
  await eventually(() => done === 30);
  assert.equal(most, 3);
});

test("the rate bounds the starts of all workers", async (t) => {
  const queue = await create({ rate: "40/s" });
  const starts: number[] = [];
  work(t, queue, 4, () => starts.push(performance.now()));
  work(t, queue, 4, () => starts.push(performance.now()));
  const began = performance.now();
  await queue.pushBatch(jobs(20));
  await eventually(() => starts.length === 20);
  for (const [earlier, start] of starts.entries()) assert.ok(start - began >= earlier * 25 - 15);
});

// Quick jobs make a worker fetch ahead, which would occupy the slots that it cannot use.
test("a worker receives only for its free handlers", async (t) => {
  let [done, surplus] = [0, 0];
  const observed = await server.connect({
    url: server.url,
    fetch: (url, init) => {
      const max = Number(/receive\?.*\bmax=(\d+)/.exec(String(url))?.[1] ?? 0);
      surplus = Math.max(surplus, max - 2);
      return fetch(url, init);
    },
  });
  const queue = await create({ maxRunning: 8 }, observed);
  await queue.pushBatch(jobs(40));
  work(t, queue, 2, async () => {
    await sleep(1);
    done++;
  });
  await eventually(() => done === 40);
  assert.equal(surplus, 0);
});
