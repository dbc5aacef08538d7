// SPDX-License-Identifier: Apache-2.0

// Jobs that a worker has fetched and not begun.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Handler } from "../src/node.js";
import { eventually, LossyProxy, newName, sharedServer } from "./harness.js";

const server = await sharedServer();

async function create(url?: string) {
  const queue = (await server.connect({ url })).queue(newName());
  await queue.create({ shards: 1 });
  await queue.createGroup("g", { ackWaitMs: 20_000, maxAttempts: 1 });
  return queue;
}

const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test("a lost response uses no attempt", async (t) => {
  const proxy = await new LossyProxy().start(server.url);
  t.after(() => proxy.close());
  const queue = await create(proxy.url);
  const { id } = await queue.push("job");
  proxy.lose = ["/receive"];
  const worker = queue.worker("g", () => {});
  void worker.run();
  await eventually(async () => /settled|dead/.test((await queue.state("g", id)).state));
  await worker.stop();
  assert.deepEqual([(await queue.state("g", id)).state, proxy.lose], ["settled", []]);
});

for (const [kind, keepReplyMs] of [["job"], ["call", 60_000]] as const) {
  test(`a prefetched ${kind} does not start after its TTL`, async () => {
    const queue = await create();
    await queue.push("slow");
    await queue.push("late", { ttlMs: 1000, keepReplyMs });
    await queue.push("last");
    const seen: string[] = [];
    const handle: Handler = ({ text }) => seen.push(text) === 1 && block(1100);
    const worker = queue.worker("g", handle, { concurrency: 3 });
    void worker.run();
    await eventually(() => seen.includes("last"));
    await worker.stop();
    assert.deepEqual(seen, ["slow", "last"]);
  });
}

test("after a stall, a worker releases what it has not begun", async () => {
  const settled: object[] = [];
  const items = ["first", "second"].map((receipt) => ({ receipt, value: receipt }));
  const gateway: typeof fetch = async (url, init) => {
    if (String(url).includes("/keep-alive")) return Response.json({ delete_after_ms: 0 });
    if (String(url).includes("/settle")) {
      settled.push(...JSON.parse(String(init?.body)).items);
      return Response.json({});
    }
    await sleep(10);
    return Response.json({ items: items.splice(0), expires_in_ms: 3000, ack_wait_ms: 3000 });
  };
  const queue = new Client({ url: "http://127.0.0.1:1", token: "t", fetch: gateway }).queue("q");
  const worker = queue.worker("g", () => void block(2100), { concurrency: 2 });
  void worker.run();
  const ends = () => settled.filter((item) => !Object.values(item).includes("extend"));
  await eventually(() => ends().length === 2);
  await worker.stop();
  assert.deepEqual(
    ends().find((item) => Object.values(item).includes("second")),
    { receipt: "second", action: "release" },
  );
});
