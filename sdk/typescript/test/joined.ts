// SPDX-License-Identifier: Apache-2.0

// Runs with MARGAY_TEST_JOINED=1. The tests of the imported files use the same three nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, eventually, newName, sharedServer, take } from "./harness.js";
import "./client.test.js";
import "./worker.test.js";

const cluster = await sharedServer();
assert.ok(cluster instanceof Cluster);

test("a client carries on while each node restarts", async () => {
  const client = await cluster.connect();
  const queue = client.queue(newName());
  const cache = client.cache(newName());
  const stream = client.stream(newName());
  for (const log of [queue, cache, stream]) await log.create({ shards: 1 });
  await queue.createGroup("g", { ack_wait: "2s", max_attempts: 0 });
  const handled = new Set<string>();
  const worker = queue.worker("g", (message) => handled.add(message.text));
  const changes = await cache.watch({ snapshot: false });
  const records = await stream.subscribe({ durable: "d" });
  let rounds = 0;
  let ending = false;
  let failed = false;

  async function work() {
    for (; !ending; rounds++) {
      const [text, sum] = [String(rounds), String(rounds + 1)];
      assert.equal((await queue.push(text)).offset, rounds);
      assert.equal((await stream.publish(text)).offset, rounds);
      assert.equal(await cache.increment("n"), rounds + 1);
      assert.equal((await cache.get("n"))?.text, sum);
      assert.equal((await take(changes, 1))[0]?.text, sum);
      assert.equal((await take(records, 1))[0]?.text, text);
      await sleep(20);
    }
    await eventually(() => handled.size === rounds || failed);
    await worker.stop();
  }

  async function restartEach(nodes: Cluster) {
    for (const [index, node] of nodes.nodes.entries()) {
      await nodes.healthy();
      await node.kill(index === 1 ? "SIGKILL" : "SIGTERM");
      const job = String(rounds + 1); // it is pushed after this moment
      await eventually(() => handled.has(job) || failed);
      await node.start();
    }
    await nodes.healthy();
    ending = true;
  }

  const parts = [work(), worker.run(), restartEach(cluster)];
  try {
    await Promise.all(parts);
  } finally {
    [ending, failed] = [true, true];
    await Promise.allSettled([...parts, worker.stop(), changes.close(), records.close()]);
  }
});
