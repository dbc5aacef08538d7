// SPDX-License-Identifier: Apache-2.0

// Puts that share requests. The first of a burst has one of its own.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { ConnectOptions, LogSettings, MargayError } from "../src/node.js";
import { LossyProxy, newName, Server } from "./harness.js";

const server = await new Server().start();
const proxy = await new LossyProxy().start(server.url);
after(() => {
  proxy.close();
  return server.close();
});

async function newCache(settings: LogSettings = {}, options: ConnectOptions = {}) {
  const name = newName();
  await (await server.connect()).cache(name).create({ shards: 1, ...settings });
  return (await server.connect(options)).cache(name);
}

const noting =
  (methods: unknown[]): typeof fetch =>
  (url, init) => {
    methods.push(init?.method);
    return fetch(url, init);
  };

const outcome = (put: Promise<number>) => put.catch(({ code }: MargayError) => code);

test("concurrent puts share a request, and each keeps its value, version and TTL", async () => {
  const methods: unknown[] = [];
  const cache = await newCache({ ttlMs: 3_600_000 }, { fetch: noting(methods) });
  const binary = Uint8Array.of(255, 0);
  const versions = await Promise.all([
    cache.put("first", "v"),
    cache.put("default", { a: "語" }),
    cache.put("empty", "", { ttlMs: "none" }),
    cache.put(binary, binary, { ttlMs: 7_200_000 }),
  ]);
  await cache.put("lone", "v");
  assert.deepEqual(methods.sort(), ["POST", "PUT", "PUT"]);
  const entries = await Promise.all(["default", "empty", binary].map((key) => cache.get(key)));
  const hours = (end?: Date) => end && Math.round((end.getTime() - Date.now()) / 3_600_000);
  assert.deepEqual(
    entries.map((entry) => entry && [[...entry.value], entry.version, hours(entry.expires)]),
    [
      [[...Buffer.from('{"a":"語"}')], versions[1], 1],
      [[], versions[2], undefined],
      [[255, 0], versions[3], 2],
    ],
  );
});

test("a refused put fails alone", async () => {
  const cache = await newCache({ maxKeys: 1 });
  await cache.put("k", "first");
  const puts = [
    cache.put("", "v"),
    cache.put("k", "v", { ttlMs: 0 }),
    cache.put("k", "v", { ttlMs: 0.0001 }),
    cache.put("", "v"),
    cache.put("another", "v"),
    cache.put("k", "second"),
  ];
  const results = await Promise.all(puts.map(outcome));
  const entry = await cache.get("k");
  assert.deepEqual(results, [...Array(4).fill("bad_request"), "too_many", entry?.version]);
  assert.equal(entry?.text, "second");
});

test("concurrent puts are stored once despite lost responses", async () => {
  const cache = await newCache({}, { url: proxy.url });
  proxy.lose = ["/records", "/records"];
  const keys = Array.from({ length: 300 }, (_, n) => `k${n}`);
  const versions = await Promise.all(keys.map((key) => cache.put(key, "v")));
  const stored = await Promise.all(keys.map(async (key) => (await cache.get(key))?.version));
  assert.deepEqual([proxy.lose, versions, Math.max(...versions)], [[], stored, keys.length]);
});

test("an error's key repeats a shared put without undoing a later one", async () => {
  const cache = await newCache({}, { url: proxy.url, retryForMs: 0 });
  proxy.lose = ["/records"];
  const errors = await Promise.all(["a", "b"].map((key) => cache.put(key, "old").catch((e) => e)));
  const version = (await cache.get("b"))?.version;
  await cache.put("b", "new");
  const { idempotencyKey, mayHaveHappened } = errors[1] as MargayError;
  assert.ok(mayHaveHappened);
  assert.equal(await cache.put("b", "old", { idempotencyKey }), version);
  assert.equal((await cache.get("b"))?.text, "new");
});

test("shared puts need only the grant to write", async () => {
  const { name } = await newCache();
  const grant = ["--grant", `write:default/${name}`, "--output", "raw"];
  const token = await server.run("key", "create", newName(), ...grant);
  const methods: unknown[] = [];
  const cache = (await server.connect({ token, fetch: noting(methods) })).cache(name);
  await Promise.all(["a", "b", "c"].map((key) => cache.put(key, "v")));
  assert.deepEqual(methods.sort(), ["POST", "PUT"]); // none has continued alone
});
