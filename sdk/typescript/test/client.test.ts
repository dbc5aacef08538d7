// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { MargayError, Message, Settings, StreamRecord, Subscription } from "../src/node.js";
import { groupNames, logNames, restName } from "../src/settings.js";
import { LossyProxy, newName, sharedServer, take } from "./harness.js";

const server = await sharedServer();
const client = await server.connect();

async function lossy(t: TestContext) {
  const proxy = await new LossyProxy().start(server.url);
  t.after(() => proxy.close());
  return proxy;
}

async function create<L extends { create(settings: { shards: 1 }): Promise<void> }>(log: L) {
  await log.create({ shards: 1 });
  return log;
}

const texts = async (records: Subscription<StreamRecord>, count: number) =>
  (await take(records, count)).map((record) => record.text).join("");

// Bytes and texts that URLs, JSON, UTF-8 or line splitting might change.
const awkwardTexts = [
  "..",
  "a//b/../c",
  " +%2F&=#?,\r\n\n",
  "größe/日本語/🐈",
  "\ufeffa\x85b\u2028c",
];
const bytes = (text: string) => new TextEncoder().encode(text);
const awkward = [Uint8Array.from({ length: 256 }, (_, i) => i), ...awkwardTexts.map(bytes)];

test("records keep their bytes", async () => {
  const stream = await create(client.stream(newName()));
  const records = await stream.subscribe();
  for (const data of awkward) await stream.publish(data, { key: data, headers: { größe: data } });
  await stream.publishBatch(awkward.map((d) => ({ value: d, key: d, headers: { größe: d } })));
  await stream.publishBatch([]);
  const large = Buffer.alloc(300_001, 0xff).subarray(1);
  await stream.publishBatch([...awkwardTexts, "", "\ud800", large]);
  assert.deepEqual(
    (await take(records, 2 * awkward.length)).map((r) => [r.keyBytes, r.value, r.headers]),
    [...awkward, ...awkward].map((data) => [data, data, new Map([["größe", data]])]),
  );
  assert.equal(await texts(records, awkwardTexts.length + 2), `${awkwardTexts.join("")}\ufffd`);
  assert.deepEqual((await take(records, 1))[0]?.value, new Uint8Array(large));
  await records.close();
});

test("keys keep their bytes", async () => {
  const cache = await create(client.cache(newName()));
  for (const data of awkward) {
    const version = await cache.put(data, data);
    const entry = await cache.get(data);
    assert.deepEqual([entry?.keyBytes, entry?.value, entry?.version], [data, data, version]);
  }
  for (const text of awkwardTexts) assert.equal((await cache.get(text))?.text, text);
  const keys = (await take(cache.list())).map((entry) => entry.keyBytes);
  assert.deepEqual(keys, awkward.toSorted(Buffer.compare));
});

test("cache operations", async () => {
  const cache = client.cache(newName());
  await assert.rejects(cache.get("k"), { code: "not_found" }); // not a missing key
  await cache.create();
  assert.equal(await cache.get("k"), undefined);
  const version = await cache.compareAndSet("k", "first", { version: 0, ttlMs: 3_600_000 });
  assert.ok(version);
  assert.equal(await cache.compareAndSet("k", "other", { version: 0 }), undefined);
  assert.equal(await cache.compareAndSet("k", "other", { version: version + 7 }), undefined);
  assert.equal(await cache.delete("k", { version: version + 7 }), false);
  const entry = await client.cache(`default/default/${cache.name}`).get("k");
  assert.deepEqual([entry?.text, Number(entry?.expires) > Date.now()], ["first", true]);
  await assert.rejects(cache.increment("k"), { code: "not_a_number", mayHaveHappened: false });
  assert.equal(await cache.delete("k", { version }), true);
  assert.equal(await cache.increment("k"), 1);
  assert.equal(await cache.increment("k", 2n ** 62n), 2n ** 62n + 1n);
  await assert.rejects(cache.increment("k"), { mayHaveHappened: true });
  assert.equal(await cache.increment("calls", 1, { initialTtlMs: 3_600_000 }), 1);
  const windowEnd = Number((await cache.get("calls"))?.expires);
  assert.ok(windowEnd > Date.now());
  assert.equal(await cache.increment("calls", 1, { initialTtlMs: 7_200_000 }), 2);
  assert.equal(Number((await cache.get("calls"))?.expires), windowEnd);
  const keys = Array.from({ length: 1100 }, (_, i) => `many/${1000 + i}`);
  await client.stream(cache.name).publishBatch(keys.map((key) => ({ key, value: "v" })));
  const listed = (await take(cache.list({ prefix: "many/" }))).map((e) => e.key);
  assert.deepEqual(listed, keys);
});

test("lost responses store nothing twice", async (t) => {
  const proxy = await lossy(t);
  const client = await server.connect({ url: proxy.url });
  const stream = await create(client.stream(newName()));
  const cache = await create(client.cache(newName()));
  proxy.lose = ["/records", "/records"];
  assert.equal((await stream.publish("a")).duplicate, true);
  proxy.lose = ["/records"];
  await stream.publishBatch(["b", "c"]);
  assert.equal((await stream.publish("d")).offset, 3);
  proxy.lose = ["/increment", "PUT /", "DELETE /"];
  assert.equal(await cache.increment("n", 5), 5);
  const version = await cache.compareAndSet("k", "v", { version: 0 });
  assert.ok(version && (await cache.delete("k", { version })));
  assert.deepEqual(proxy.lose, []);

  proxy.lose = ["/increment"];
  proxy.hang = true;
  const impatient = await server.connect({ url: proxy.url, timeoutMs: 1000 });
  assert.equal(await impatient.cache(cache.name).increment("n"), 6);
});

test("an error says that a write may have happened", async (t) => {
  const proxy = await lossy(t);
  const cache = await create(client.cache(newName()));
  const tokens = [await server.run("token", "--output", "raw")];
  for (const [code, options] of [
    ["outcome_unknown", { retryForMs: 0 }],
    ["outcome_unknown", { deduplicate: false }],
    ["unauthenticated", { token: () => tokens.pop() ?? "revoked" }],
  ] as const) {
    proxy.lose = ["/increment"];
    const key = newName();
    const increment = (await server.connect({ url: proxy.url, ...options }))
      .cache(cache.name)
      .increment(key);
    await assert.rejects(increment, { code, mayHaveHappened: true });
    const { idempotencyKey } = (await increment.catch((error) => error)) as MargayError;
    assert.equal(await cache.increment(key, idempotencyKey ? 1 : 0, { idempotencyKey }), 1);
  }
});

test("a wrong address fails at once, or yields to the next", async () => {
  const unused = await new LossyProxy().start(server.url);
  unused.close();
  const queue = (await server.connect({ url: unused.url, retryForMs: Infinity })).queue("q");
  const refused = { code: "unavailable", mayHaveHappened: false };
  await assert.rejects(queue.push("job"), refused);
  await assert.rejects(queue.worker("g", () => {}).run(), refused);
  await (await server.connect({ url: `${unused.url},${server.url}` })).queue(newName()).create();
});

test("bad arguments are refused", async () => {
  const stream = client.stream("s");
  await assert.rejects(stream.publish(null as never), /string or a Uint8Array/);
  await assert.rejects(stream.publish("v", { delayMs: -1 }), /duration/);
  await assert.rejects(stream.publish("v", { idempotencyKey: "größe" }), /idempotency key/);
  await assert.rejects(client.cache("c").compareAndSet("k", "v", {} as never), /version/);
  assert.throws(() => client.stream(".."), /not a name/);
});

test("subscriptions, watches and writes resume after a crash", async () => {
  const stream = await create(client.stream(newName()));
  const cache = await create(client.cache(newName()));
  await cache.put("a/1", "old");
  const readers = [await stream.subscribe(), await stream.subscribe({ durable: "d" })];
  const changes = await cache.watch({ prefix: "a/" });
  const next = async (n: number) => (await take(changes, n)).map((c) => `${c.kind} ${c.key}`);
  assert.deepEqual(await next(3), ["reset ", "put a/1", "snapshot_complete "]);
  await stream.publish("a");
  for (const reader of readers) assert.equal(await texts(reader, 1), "a");
  await server.kill();
  await Promise.all([stream.publishBatch(["b", "c"]), server.start()]);
  await cache.put("b/1", "other");
  await cache.delete("a/1");
  for (const reader of readers) assert.equal(await texts(reader, 2), "bc");
  assert.deepEqual(await next(1), ["deleted a/1"]);
  for (const reader of [...readers, changes]) await reader.close();
  await cache.put("a/2", "later");
  const resumed = await cache.watch({ prefix: "a/", start: changes.position });
  assert.equal((await take(resumed, 1))[0]?.key, "a/2");
  await server.run("cache", "delete", cache.name, "--yes");
  await assert.rejects(resumed.next(), /deleted|not_found/);
});

test("a start in the future outlasts a reconnect", async () => {
  const stream = await create(client.stream(newName()));
  const start = new Date(Date.now() + 3_600_000).toISOString();
  const reader = await stream.subscribe({ start });
  await server.kill();
  await server.start();
  await stream.publish("early");
  const [before, next] = [reader.position, reader.next()];
  while (reader.position === before) await new Promise((resolve) => setTimeout(resolve, 10));
  await reader.close();
  assert.equal((await next).value?.text, undefined);
});

test("a durable name skips nothing", async () => {
  const stream = await create(client.stream(newName()));
  await stream.publish("a");
  const records = await stream.subscribe({ durable: "d" });
  const start = records.position;
  await stream.publish("b");
  const first = await texts(records, 1);
  await records.commit();
  await records.close();
  assert.equal(first, "a");
  await assert.rejects(stream.subscribe({ durable: "d", start }), /cursor-delete/);
  const future = new Date(Date.now() + 3_600_000).toISOString();
  await assert.rejects(stream.subscribe({ durable: "new", start: future }), /future/);
});

test("a durable subscription commits only processed records", async (t) => {
  const proxy = await lossy(t);
  const stream = await create((await server.connect({ url: proxy.url })).stream(newName()));
  await stream.publishBatch([..."abcde"]);
  const subscribe = () => stream.subscribe({ durable: "d", start: "earliest" });
  for await (const record of await subscribe()) if (record.text === "c") break;
  const second = await subscribe();
  assert.equal(await texts(second, 2), "cd"); // the reader had not asked for the record after c
  proxy.lose = ["/commit"];
  proxy.disconnect();
  await second.commit();
  assert.deepEqual(proxy.lose, []);

  const third = await subscribe();
  await assert.rejects(take(second), { code: "taken_over" });
  assert.equal(await texts(third, 1), "e");
  const waiting = third.next();
  await third.close();
  assert.equal((await waiting).done, true);
  await stream.publish("f");
  const fourth = await subscribe();
  assert.equal(await texts(fourth, 1), "f");
  await fourth.close();
});

test("records that are removed during a disconnection are reported", async (t) => {
  const proxy = await lossy(t);
  const stream = await create(client.stream(newName()));
  const remote = (await server.connect({ url: proxy.url })).stream(stream.name);
  const [live, records] = [await remote.subscribe(), await remote.subscribe({ durable: "d" })];
  proxy.disconnect();
  await stream.publishBatch(["a", "b", "c"]);
  await server.run("trim", stream.name, "--before", "2", "--yes");
  await assert.rejects(records.next(), { code: "out_of_range", message: /cursor-skip-lost/ });
  await assert.rejects(live.next(), { code: "out_of_range" });
  for (const options of [{ durable: "d" }, { start: "0" }]) {
    const skipping = await stream.subscribe({ ...options, skipLost: true });
    const [record] = await take(skipping, 1);
    assert.deepEqual([record?.text, record?.gap?.from, record?.gap?.to], ["c", 0, 2]);
    await skipping.close();
  }
});

test("an unknown option is an error that names the right one", async () => {
  const queue = client.queue(newName());
  const cache = client.cache(newName());
  const wrong = (options: unknown) => options as never;
  const mistakes: [() => unknown, RegExp][] = [
    [() => queue.push("v", wrong({ delay: 3_600_000 })), /use "delayMs", in milliseconds/],
    [() => queue.push("v", wrong({ jobId: "a" })), /use "idempotencyKey"/],
    [() => queue.pushBatch([wrong({ value: "v", shard_key: "a" })]), /use "shardKey"/],
    [() => queue.pushBatch(["v"], wrong({ delayMs: 1 })), /one of idempotencyKey/],
    [() => client.stream("s").publish("v", wrong({ header: {} })), /use "headers"/],
    [() => client.stream("s").subscribe(wrong({ from: "earliest" })), /use "start"/],
    [() => cache.put("k", "v", wrong({ ttl: 1000 })), /use "ttlMs"/],
    [() => cache.put("k", "v", wrong({ version: 1 })), /unknown option "version"/],
    [() => cache.put("k", "v", wrong(1000)), /as an object/],
    [() => cache.compareAndSet("k", "v", wrong({ version: 0, EX: 1 })), /use "ttlMs"/],
    [() => cache.delete("k", wrong({ verison: 1 })), /use "version"/],
    [() => cache.increment("k", 1, wrong({ ttl: 1 })), /use "ttlMs"/],
    [() => cache.list(wrong("a/")), /as an object/],
    [() => cache.watch(wrong({ prefx: "a/" })), /use "prefix"/],
    [() => cache.put("k", "v", wrong({ headers: {} })), /unknown option "headers"/],
    [() => client.stream("s").publish("v", wrong({ keepReplyMs: 1 })), /unknown option/],
    [() => queue.worker("g", () => {}, wrong({ maxAttempts: 3 })), /pass it to createGroup/],
    [() => queue.worker("g", () => {}, wrong({ create_group: true })), /use "createGroup"/],
    [() => queue.worker("g", () => {}).stop(wrong({ grace: 1 })), /use "graceMs"/],
    [() => server.connect(wrong({ timeout: 1 })), /use "timeoutMs"/],
    [() => server.connect(wrong({ timeoutMs: "5s" })), /milliseconds/],
    // @ts-expect-error: the compiler finds these too
    [() => queue.createGroup("g", { maxAttempts: 3, backoff: 200 }), /use "backoffMs"/],
    // @ts-expect-error
    [() => queue.createGroup("g", { attempts: 3 }), /use "maxAttempts"/],
    // @ts-expect-error
    [() => queue.create({ shard: 2 }), /use "shards"/],
    [() => queue.createGroup("g", { maxAttempts: 3, max_attempts: 4 }), /given twice/],
  ];
  for (const [mistake, hint] of mistakes) await assert.rejects(async () => mistake(), hint);
});

test("no write ignores a condition or a dedup id", async () => {
  const cache = await create(client.cache(newName()));
  const stream = await create(client.stream(newName()));
  const queue = await create(client.queue(newName()));
  await cache.put("k", "1");
  const batches = [
    (more: object) => stream.publishBatch([{ value: "v", ...more }]),
    (more: object) => queue.pushBatch([{ value: "v", ...more }]),
  ];
  const writes = [
    (more: object) => cache.put("k", "2", more),
    (more: object) => cache.compareAndSet("k", "2", { version: 0, ...more }),
    (more: object) => cache.increment("k", 1, more),
    (more: object) => cache.delete("k", more),
    (more: object) => stream.publish("v", { key: "k", ...more }),
    (more: object) => stream.publishBatch(["v"], more),
    (more: object) => queue.push("v", more),
    (more: object) => queue.pushAt(new Date(), "v", more),
    (more: object) => queue.pushBatch(["v"], more),
    (more: object) => queue.call("v", more),
    ...batches,
  ];
  const refused = (write: Promise<unknown>, message: RegExp) =>
    assert.rejects(write, { name: "TypeError", message });
  for (const write of writes) {
    for (const name of ["ifVersion", "if_version", "ifAbsent", "If-Match", "ifNoneMatch"]) {
      await refused(write({ [name]: 99 }), /"version" .*compareAndSet/);
    }
    for (const name of ["dedupId", "DedupID", "dedup_id", "idempotency_key"]) {
      await refused(write({ [name]: "a" }), /use "idempotencyKey"/);
    }
  }
  for (const write of batches) await refused(write({ idempotencyKey: "a" }), /whole batch/);
  assert.equal((await cache.get("k"))?.text, "1");

  const row = { value: "v", dedup_id: "a" };
  const options = { ...row, idempotencyKey: row.dedup_id };
  assert.equal((await queue.push(row.value, options)).offset, 0);
  assert.ok((await queue.push(row.value, options)).duplicate);
});

test("a received message can be pushed again, although it has a dedup id", async () => {
  const [from, to] = [await create(client.queue(newName())), await create(client.queue(newName()))];
  await from.createGroup("g");
  await from.push("v", { key: "k" });
  const message = await new Promise<Message>((resolve) => {
    const worker = from.worker("g", (received) => {
      void worker.stop().then(() => resolve(received));
    });
    void worker.run();
  });
  assert.ok(message.dedupId);
  await to.pushBatch([message]);
  assert.equal((await to.push(message.value, message)).offset, 1);
});

test("rows and an application's settings may have further fields", async () => {
  const config = { port: 8080, databaseUrl: "x", timeout: 5, timeoutMs: 60_000 };
  const stream = await create((await server.connect(config)).stream(newName()));
  const row = { id: 7, key: "k", value: "v", createdAt: new Date() };
  await stream.publishBatch([row]);
  assert.equal((await stream.publish(row.value, row)).offset, 1);
});

test("a row's own signal is no option", async () => {
  const reading: object = { signal: -70 };
  await (await create(client.queue(newName()))).push("v", reading);
  await (await create(client.cache(newName()))).put("k", "v", reading);
});

test("a message with at is due then, or the call throws", async () => {
  const queue = await create(client.queue(newName()));
  await queue.createGroup("g");
  const at = new Date(Date.now() + 86_400_000);
  await queue.push("v", { at });
  await queue.pushBatch([{ value: "v", at }, "now"]);
  await queue.pushBatch(["text"], { at });
  await queue.pushBatch([{ value: "v", sendAt: at }], { at: (row) => row.sendAt });
  for (const wrong of [+at, at.toISOString()] as never[]) {
    await assert.rejects(queue.push("v", { at: wrong }), /valid Date/);
    await assert.rejects(queue.pushBatch([{ value: "v", at: wrong }]), /valid Date/);
  }
  const { ready, delayed } = await queue.depth("g");
  assert.deepEqual({ ready, delayed }, { ready: 1, delayed: 4 });

  const stream = await create(client.stream(newName()));
  await server.run("group", "create", stream.name, "g");
  await stream.publish("v", { at });
  await stream.publishBatch([{ value: "v", at }]);
  const args = ["queue", "peek", stream.name, "--group", "g", "--state", "delayed"];
  assert.equal((await server.run(...args)).split("\n").length, 2);
});

test("settings have a typed and a REST spelling", async () => {
  const queue = client.queue(newName());
  await queue.create({ maxAgeMs: 86_400_000 });
  await queue.create({ max_age: "1d" }); // other settings would be a conflict
  await queue.createGroup("g", { maxAttempts: 3, backoffMs: 200, ackWaitMs: 90_000 });
  await queue.createGroup("g", { max_attempts: 3, backoff: ["200ms"], ack_wait: "1m30s" });
  const info = JSON.parse(await server.run("group", "info", queue.name, "g", "--output", "json"));
  assert.deepEqual([info.settings.max_attempts, info.settings.backoff], [3, ["200ms"]]);
  await assert.rejects(queue.createGroup("other", { maxAttempts: -1 }), /max_attempts/);
  const untyped: Settings = { colour: "red" };
  await assert.rejects(queue.createGroup("other", untyped), /colour/);

  const { schemas } = (await (await fetch(`${server.url}/openapi.json`)).json()).components;
  const own = { update: true, signal: true };
  const typed = (names: object) => new Set(Object.keys(names).map(restName));
  assert.deepEqual(
    typed({ name: "", ...logNames }),
    typed({ ...own, ...schemas.LogSpec.properties }),
  );
  const group = { start: "", ...own, ...schemas.GroupSettings.properties };
  assert.deepEqual(typed(groupNames), typed(group));
});

test("the largest key and header are stored, also if a record is written again", async () => {
  const stream = await create(client.stream(newName()));
  const [key, h] = ["é".repeat(2048), "é".repeat(8000)];
  await stream.publish("v", { key, shardKey: key, headers: { h } });
  const records = await stream.subscribe({ start: "earliest" });
  await stream.publishBatch(await take(records, 1));
  assert.equal((await take(records, 1))[0]?.header("h"), h);
  await records.close();
  for (const size of [9000, 90_000]) {
    const tooLarge = stream.publish("v", { headers: { h: "é".repeat(size) } });
    await assert.rejects(tooLarge, { code: "too_large", mayHaveHappened: false });
  }
});
