// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { newName, sharedServer } from "./harness.js";

const server = await sharedServer();
const client = await server.connect();

test("published records follow the rules of a cache", async () => {
  const cache = client.cache(newName());
  await cache.create({ ttlMs: 3_600_000 });
  const stream = client.stream(cache.name);
  await stream.publish("v", { key: "default" });
  await stream.publish("v", { key: "lone", ttlMs: "none", idempotencyKey: "1" });
  await stream.publishBatch([{ value: "v", key: "line", ttlMs: "none" }]);
  const expires = async (key: string) => (await cache.get(key))?.expires !== undefined;
  const got = await Promise.all(["default", "lone", "line"].map(expires));
  assert.deepEqual(got, [true, false, false]);
  await assert.rejects(stream.publish("v"), /key is empty or missing/);
});
