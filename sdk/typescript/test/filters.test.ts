// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyFilter, Queue, WorkerOptions } from "../src/node.js";
import { eventually, newName, sharedServer } from "./harness.js";

const server = await sharedServer();
const eu: KeyFilter = { patterns: ["eu/#"] };

async function create(filter: KeyFilter, name = newName()) {
  const queue = (await server.connect()).queue(name);
  await queue.create({ shards: 1 });
  await queue.createGroup("g", { filter });
  return queue;
}

async function push(queue: Queue, ...keys: string[]) {
  for (const key of keys) await queue.push("job", { key });
}

/** Runs a worker until it has the given key, and returns all keys that it got. */
async function received(queue: Queue, last: string, options?: WorkerOptions) {
  const seen: unknown[] = [];
  const worker = queue.worker("g", (m) => void seen.push(m.key), options);
  const stopped = eventually(() => seen.includes(last)).finally(() => worker.stop());
  await Promise.all([worker.run(), stopped]);
  return seen;
}

test("a worker gets only the messages that its group's filter selects", async () => {
  const filter = { keys: ["vip"], prefixes: ["uk-"], patterns: ["eu/+/paid"] } as const;
  const queue = await create(filter);
  await queue.push("no key");
  await push(queue, "vip", "vips", "uk-1", "eu/1/open", "eu/1/paid");
  const keys = await received(queue, "eu/1/paid", { createGroup: true });
  assert.deepEqual(keys, ["vip", "uk-1", "eu/1/paid"]);
  await queue.createGroup("g", { filter }); // the worker has not changed it
});

test("a filter is compared, kept, changed and removed", async () => {
  const queue = await create(eu);
  await queue.createGroup("g");
  for (const filter of [{}, { patterns: ["us/#"] }]) {
    const conflict = { code: "conflict", message: /filter/ };
    await assert.rejects(queue.createGroup("g", { filter }), conflict);
  }

  await queue.createGroup("g", { update: true, maxAttempts: 3 });
  await queue.createGroup("g", { filter: eu, maxAttempts: 3 });

  await queue.createGroup("g", { update: true, filter: { prefixes: ["us/"] } });
  await push(queue, "eu/1", "us/1");
  assert.deepEqual(await received(queue, "us/1"), ["us/1"]);

  await queue.createGroup("g", { update: true, filter: {} });
  await queue.createGroup("g", { filter: {} });
  await push(queue, "eu/2");
  assert.deepEqual(await received(queue, "eu/2"), ["eu/2"]);
});

test("a mistaken filter creates no group", async () => {
  const queue = (await server.connect()).queue(newName());
  await queue.create();
  for (const [filter, error] of [
    ["eu/#", /want an object/],
    [["eu/#"], /want an object/],
    [/eu/, /want an object/],
    [null, /want an object/],
    [{ patterns: "eu/#" }, /patterns: want an array of strings/],
    [{ keys: new Set(["k"]) }, /keys: want an array of strings/],
    [{ keys: [7] }, /keys: want an array of strings/],
    [{ pattern: ["eu/#"] }, /use "patterns"/],
    [{ keys: [] }, /lists are empty/],
    [{ keys: undefined }, /lists are empty/],
    [{ prefixes: [""] }, /not empty/],
    [{ keys: Array.from({ length: 65 }, (_, n) => `${n}`) }, /at most 64/],
  ] as const) {
    await assert.rejects(queue.createGroup("g", { filter: filter as KeyFilter }), error);
  }
  const worker = (filter: unknown) => queue.worker("g", () => {}, { filter } as WorkerOptions);
  assert.throws(() => worker(eu), /pass it to createGroup/);
  await assert.rejects(queue.depth("g"), { code: "not_found" });
});

test("a worker runs with a grant for some keys", async () => {
  const name = newName();
  const queue = await create(eu, name);
  await queue.createGroup("all");
  const grant = `consume:default/${name}:eu/#`;
  const token = await server.run("key", "create", name, "--grant", grant, "--output", "raw");
  const limited = (await server.connect({ token })).queue(name);
  for (const createGroup of [false, true]) {
    await push(queue, "us/1", "eu/1");
    assert.deepEqual(await received(limited, "eu/1", { createGroup }), ["eu/1"]);
  }
  assert.equal((await server.group(name)).acked, 2);
  for (const group of ["all", "missing"]) {
    const worker = limited.worker(group, () => {}, { createGroup: true });
    await assert.rejects(worker.run(), { code: "permission_denied" });
  }
});
