// SPDX-License-Identifier: Apache-2.0

// Calls during outages, requests that arrive late, and signals.

import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { getEventListeners } from "node:events";
import { after, test } from "node:test";
import type { MargayError } from "../src/node.js";
import { eventually, LossyProxy, newName, Server } from "./harness.js";

const server = await new Server().start();
const client = await server.connect();
const proxy = await new LossyProxy().start(server.url);
after(() => {
  proxy.close();
  return server.close();
});

async function newQueue(url?: string) {
  const queue = (await server.connect({ url })).queue(newName());
  await queue.create({ shards: 1 });
  await queue.createGroup("g", { maxAttempts: 1 });
  return queue;
}

const reset = () => new TypeError("fetch failed", { cause: { code: "ECONNRESET" } });

/** Returns a client whose first write is reset, and kept for `deliver`. */
async function delaying() {
  let kept: Request | undefined;
  const client = await server.connect({
    fetch: async (url, init) => {
      if (kept || init?.method === "GET") return fetch(url, init);
      kept = new Request(url, init);
      throw reset();
    },
  });
  return { client, deliver: () => fetch(kept as Request) };
}

test("5,000 pushes during a restart share their retries", async (t) => {
  const queue = await newQueue();
  let connections = 0;
  const count = () => connections++;
  subscribe("undici:client:connected", count);
  t.after(() => unsubscribe("undici:client:connected", count));
  await server.kill();
  const pushes = Promise.all(Array.from({ length: 5000 }, (_, n) => queue.push(n)));
  await server.start();
  assert.equal(new Set((await pushes).map(({ id }) => id)).size, 5000);
  assert.equal((await queue.push("last")).offset, 5000);
  assert.ok(connections > 0 && connections <= 80, `${connections} connections`);
});

test("a late attempt does not take a lock that its caller was refused", async () => {
  const locks = client.cache(newName());
  await locks.create({ shards: 1 });
  const [plain, keyed] = [{ version: 0 }, { version: 0, idempotencyKey: "own key" }];
  for (const options of [plain, keyed]) {
    await locks.put("lock", "holder");
    const late = await delaying();
    const version = await late.client.cache(locks.name).compareAndSet("lock", "late", options);
    await locks.delete("lock");
    await late.deliver();
    assert.deepEqual([version, await locks.get("lock")], [undefined, undefined]);
  }
  const taken = await locks.compareAndSet("lock", "again", keyed);
  assert.ok(taken);
  assert.equal(await locks.compareAndSet("lock", "again", keyed), taken);
});

test("an aborted run of a schedule is repeated with its error's key", async () => {
  const queue = await newQueue();
  await queue.createSchedule("s", "tick", { everyMs: 86_400_000 });
  const controller = new AbortController();
  const impatient = await server.connect({
    fetch: async (url, init) => {
      await fetch(url, init);
      controller.abort();
      throw reset();
    },
  });
  const run = impatient.queue(queue.name).runSchedule("s", { signal: controller.signal });
  const { code, mayHaveHappened, idempotencyKey } = await run.catch((error) => error);
  assert.deepEqual([code, mayHaveHappened], ["cancelled", true]);
  assert.equal(await queue.runSchedule("s", { idempotencyKey }), "0/0");
});

test("late settings undo no later ones", async () => {
  const queue = client.queue(newName());
  for (const state of ["missing", "existing"]) {
    const late = await delaying();
    await late.client.queue(queue.name).create({ max_age: "1h", update: true });
    await Promise.all([1, 2, 3].map(() => queue.create({ max_age: "7d", update: true })));
    assert.equal((await late.deliver()).status, 412, state);
    await queue.create({ max_age: "7d" });
  }
});

test("a late pause does not undo a resume", async () => {
  const queue = await newQueue();
  const late = await delaying();
  await late.client.queue(queue.name).pause("g");
  await queue.resume("g");
  await late.deliver();
  assert.equal((await queue.depth("g")).paused, false);
});

test("a request that seems old is refused, and a wrong clock fails no call", async (t) => {
  const { name } = await newQueue();
  const statuses: number[] = [];
  const skewed = await server.connect({
    retryForMs: 0,
    fetch: async (url, init) => {
      const response = await fetch(url, init);
      statuses.push(response.status);
      return response;
    },
  });
  const past = Date.now() - 125_000;
  t.mock.method(Date, "now", () => past);
  assert.equal((await skewed.queue(name).push("job")).offset, 0);
  assert.deepEqual(statuses, [408, 200]);
});

test("a change whose response is lost reports what it did", async () => {
  const queue = await newQueue(proxy.url);
  await queue.pushBatch(["cancelled", "discarded", "redriven"]);
  await queue.createSchedule("s", "x", { cron: "@yearly" });
  proxy.lose = ["/cancel", "/discard", "/redrive", "/run", "DELETE /"];
  assert.equal(await queue.cancel("0/0"), 1);
  const stop = new AbortController();
  const fail = ({ offset }: { offset: number }) => {
    if (offset === 2) stop.abort();
    throw new Error("no disk");
  };
  await queue.worker("g", fail).run({ signal: stop.signal });
  assert.equal(await queue.discard("g", ["0/1"]), 1);
  assert.equal(await queue.redrive("g", "all"), 1);
  assert.equal(await queue.runSchedule("s"), "0/3");
  await queue.deleteSchedule("s");
  assert.deepEqual(proxy.lose, []);
});

test("a signal ends one push of a shared request, and its key repeats it", async () => {
  const queue = await newQueue(proxy.url);
  proxy.lose = ["/messages"];
  proxy.hang = true;
  const controller = new AbortController();
  const other = queue.push("other");
  const push = queue.push("job", { signal: controller.signal }).catch((error) => error);
  await eventually(async () => (await queue.depth("g")).ready === 2);
  controller.abort("bored");
  const { code, cause, mayHaveHappened, idempotencyKey }: MargayError = await push;
  assert.deepEqual([code, cause, mayHaveHappened], ["cancelled", "bored", true]);
  proxy.hang = false;
  proxy.disconnect();
  assert.equal((await other).id, "0/0");
  assert.equal((await queue.push("job", { idempotencyKey })).id, "0/1");
});

test("a signal ends a watch, and finished calls stop listening to it", async () => {
  const controller = new AbortController();
  const { signal } = controller;
  const cache = client.cache(newName());
  await cache.create({ shards: 1, signal });
  await (await newQueue()).push("job", { signal });
  await (await cache.watch({ signal })).close();
  assert.deepEqual(getEventListeners(signal, "abort"), []);
  const next = (await cache.watch({ snapshot: false, signal })).next();
  controller.abort();
  await assert.rejects(next, { code: "cancelled" });
});

test("a default worker runs each large job once at 2 Mbit/s", async () => {
  const jobs = 3;
  const queue = await newQueue(proxy.url);
  for (let n = 0; n < jobs; n++) await queue.push("x".repeat(200 << 10));
  proxy.bytesPerMs = 250;
  const seen: number[] = [];
  const worker = queue.worker("g", ({ offset }) => {
    if (seen.push(offset) === jobs) void worker.stop();
  });
  await worker.run();
  const { acked, failed_attempts } = await server.group(queue.name);
  assert.deepEqual([new Set(seen).size, acked, failed_attempts], [jobs, jobs, 0]);
});
