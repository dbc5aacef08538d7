// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { eventually, newName, sharedServer } from "./harness.js";

const server = await sharedServer();

const empties = ["", null, undefined, 0, false, [], {}, new Uint8Array()] as never[];

test("an empty or zero argument selects nothing that the caller has not named", async () => {
  const client = await server.connect();
  const [queue, cache] = [client.queue(newName()), client.cache(newName())];
  await queue.create({ shards: 1 });
  await queue.createGroup("g", { max_attempts: 1 });
  const dead = (await queue.push("dead")).id;
  const worker = queue.worker("g", () => assert.fail("no disk"));
  const failed = eventually(async () => (await queue.depth("g")).dead === 1);
  await Promise.all([worker.run(), failed.finally(() => worker.stop())]);
  await queue.pause("g");
  const waiting = (await queue.push("waiting")).id;
  await queue.createSchedule("tick", "job", { cron: "0 3 1 1 *" });
  await cache.create();
  await cache.put("k", "value");
  const before = await queue.depth("g");

  // A group of undefined stands for every group, so the rows replace it.
  const group = (x: never) => (x === undefined ? "" : x);
  const calls: Record<string, ((x: never) => Promise<unknown>)[]> = {
    cancel: [(x) => queue.cancel(x), (x) => queue.cancel(waiting, { group: group(x) })],
    delete: [(x) => cache.delete(x), async (x) => client.cache(x).delete("k")],
    deleteSchedule: [(x) => queue.deleteSchedule(x)],
    discard: [
      (x) => queue.discard("g", x),
      (x) => queue.discard("g", [x]),
      (x) => queue.discard(x, [dead]),
    ],
    purge: [async (x) => client.queue(x).purge()],
    redrive: [(x) => queue.redrive("g", x), (x) => queue.redrive(x, "all")],
    reschedule: [
      (x) => queue.reschedule(x, { delayMs: 60_000 }),
      (x) => queue.reschedule(waiting, { at: x }),
      (x) => queue.reschedule(waiting, { delayMs: 60_000, group: group(x) }),
    ],
  };
  for (const [method, variants] of Object.entries(calls)) {
    for (const call of variants) {
      for (const empty of empties) {
        assert.equal(await call(empty).catch(() => 0), 0, `${call} with ${JSON.stringify(empty)}`);
      }
    }
    assert.deepEqual(await queue.depth("g"), before, method);
    assert.ok((await cache.get("k")) && (await queue.getSchedule("tick")), method);
  }

  const destructive = /^(cancel|delete|discard|purge|redrive|reschedule|reset|seek|trim)/;
  const methods = [client, client.stream("s"), cache, queue]
    .flatMap((handle) => Object.getOwnPropertyNames(Object.getPrototypeOf(handle)))
    .filter((name) => destructive.test(name));
  assert.deepEqual(methods.sort(), Object.keys(calls));
});
