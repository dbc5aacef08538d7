// SPDX-License-Identifier: Apache-2.0

// How writes are protected against repeats, and how they share requests.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import type { Ack, ConnectOptions, MargayError, Stream } from "../src/node.js";
import { LossyProxy, newName, Server, take } from "./harness.js";

const server = await new Server().start();
const proxy = await new LossyProxy().start(server.url);
after(() => {
  proxy.close();
  return server.close();
});

async function newStream(options: ConnectOptions = {}, name = newName()) {
  const stream = (await server.connect(options)).stream(name);
  await stream.create({ shards: 1 });
  return stream;
}

/** Returns the values of a stream with one shard. */
async function stored(stream: Stream) {
  const { offset } = await stream.publish("end");
  const records = await stream.subscribe({ start: "earliest" });
  const texts = (await take(records, offset)).map(({ text }) => text);
  await records.close();
  return texts;
}

test("a bulk load blocks nobody", async () => {
  const stream = await newStream({ retryForMs: 10_000 });
  for (let n = 0; n < 101; n++) await stream.publishBatch(Array(1000).fill("job"));
  assert.equal((await stream.publish("job", { idempotencyKey: "mine" })).offset, 101_000);
});

test("concurrent publishes share a request, in which a bad one fails alone", async () => {
  let requests = 0;
  const stream = await newStream({
    fetch: (url, init) => {
      if (String(url).includes("/records")) requests++;
      return fetch(url, init);
    },
  });
  const calls = Array.from({ length: 64 }, (_, n) =>
    stream.publish(`${n}`, { priority: n === 7 ? 99 : 0 }).catch((error: MargayError) => error),
  );
  const results = await Promise.all(calls);
  const [bad] = results.splice(7, 1) as MargayError[];
  assert.deepEqual([requests, bad?.code, bad?.mayHaveHappened], [2, "bad_request", false]);
  assert.deepEqual(
    results.map((ack) => (ack as Ack).offset),
    [...Array(63).keys()],
  );
});

test("concurrent publishes survive lost responses", async () => {
  const stream = await newStream({ url: proxy.url });
  proxy.lose = ["/records", "/records"];
  const values = Array.from({ length: 700 }, (_, n) => `${n}`);
  const acks = await Promise.all(values.map((value) => stream.publish(value)));
  const records = await stored(stream);
  assert.deepEqual([records.length, acks.map(({ offset }) => records[offset])], [700, values]);
});

test("an error's key repeats one record of a shared request after shards were added", async () => {
  const hasty = await newStream({ url: proxy.url, retryForMs: 0 });
  const stream = (await server.connect()).stream(hasty.name);
  const keys = Array.from({ length: 20 }, (_, n) => `k${n}`);
  proxy.lose = ["/records"];
  const errors = await Promise.all(keys.map((key) => hasty.publish("v", { key }).catch((e) => e)));
  await server.run("stream", "update", stream.name, "--shards", "4", "--move-keys");
  for (const [offset, key] of keys.entries()) {
    const { idempotencyKey } = errors[offset] as MargayError;
    const ack = await stream.publish("v", { key, idempotencyKey });
    assert.deepEqual(ack, { shard: 0, offset, duplicate: true });
  }
  const acks = await Promise.all(keys.map((key) => stream.publish("v", { key })));
  assert.equal(new Set(acks.map(({ shard }) => shard)).size, 4);
});
