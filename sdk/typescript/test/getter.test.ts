// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { readContext } from "../src/context.js";
import type { ConnectOptions, Entry } from "../src/node.js";
import { newName, sharedServer } from "./harness.js";

const server = await sharedServer();

/** Returns a new cache, and the URLs of its gets. `intercept` may respond to a shared request. */
async function observed(intercept?: () => Response, options?: ConnectOptions) {
  const urls: string[] = [];
  const observe: typeof fetch = async (url, init) => {
    if (init?.method === "GET") urls.push(String(url));
    return intercept && String(url).includes("/values?") ? intercept() : fetch(url, init);
  };
  const cache = (await server.connect({ fetch: observe, ...options })).cache(newName());
  await cache.create({ shards: 2 });
  const getAll = (keys: string[]) => Promise.all(keys.map((key) => cache.get(key)));
  const routes = () => urls.splice(0).map((url) => new URL(url).pathname.split("/").pop());
  return { cache, urls, getAll, routes };
}

const fields = (entry?: Entry) => entry && [entry.key, entry.value, entry.version, entry.expires];

test("concurrent gets share a request, and return what each would alone", async () => {
  const { cache, getAll, routes } = await observed();
  const values = new Map<string, string | Uint8Array>([
    ["a,b&c=d+ é/..", "\ufeff<語>\n"],
    ["bytes", Uint8Array.of(255, 0)],
    ["empty", ""],
    ["large", "x".repeat(20_000)],
  ]);
  for (const [key, value] of values) await cache.put(key, value, { ttlMs: 3_600_000 });
  const keys = [...values.keys(), "missing", "bytes"];
  const alone = [];
  for (const key of keys) alone.push(fields(await cache.get(key)));
  assert.deepEqual(routes(), Array(keys.length).fill("key"));
  assert.deepEqual((await getAll(keys)).map(fields), alone);
  assert.equal(routes()[0], "values");
});

test("shared gets keep within the limits of the gateway and of proxies", async () => {
  const { urls, getAll } = await observed();
  for (const stem of ["k", "語".repeat(120), "/".repeat(120)]) {
    const entries = await getAll(Array.from({ length: 200 }, (_, i) => stem + i));
    assert.deepEqual(entries, Array(200).fill(undefined));
  }
  assert.equal(Math.max(...urls.map((url) => new URL(url).searchParams.size)), 64);
  assert.ok(urls.every((url) => url.length < 7000));
});

test("gets go alone if their shared request is refused, and for a while afterwards", async (t) => {
  const { cache, getAll, routes } = await observed(() => new Response("", { status: 414 }));
  await cache.put("a", "1");
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  for (const [passed, ...want] of [[0, "values"], [59_999], [2, "values"]] as [number, string?][]) {
    now += passed;
    const [a, b] = await getAll(["a", "b"]);
    assert.deepEqual([a?.text, b], ["1", undefined]);
    assert.deepEqual(routes(), [...want, "key", "key"]);
  }
});

test("an outage of shared gets takes the time for retries only once", async () => {
  const down = () => new Response("", { status: 503 });
  const { cache, routes } = await observed(down, { retryForMs: 1 });
  const fails = (key: string) => assert.rejects(cache.get(key), { code: "unavailable" });
  await Promise.all(["a", "b"].map(fails));
  assert.deepEqual(routes(), ["values"]);
});

test("shared gets of a missing cache fail", async () => {
  const cache = (await server.connect()).cache(newName());
  const fails = (key: string) => assert.rejects(cache.get(key), { code: "not_found" });
  await Promise.all(["a", "b"].map(fails));
});

test("gets with a token function share nothing", async () => {
  const { api_key } = readContext(server.context);
  const { getAll, routes } = await observed(undefined, { token: () => String(api_key) });
  await getAll(["a", "b"]);
  assert.deepEqual(routes(), ["key", "key"]);
});
