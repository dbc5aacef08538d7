// SPDX-License-Identifier: Apache-2.0

// These servers only pretend to be gateways.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import net, { type AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../src/node.js";
import { eventually } from "./harness.js";

type Respond = (response: ServerResponse) => unknown;

async function serve(t: TestContext, respond: Respond) {
  const server = createServer((_, response) => respond(response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const value = (text: string) => (r: ServerResponse) => r.setHeader("Margay-Version", 1).end(text);

const problem =
  (status: number, code: string, kind: string, detail: string) => (r: ServerResponse) =>
    r
      .writeHead(status, { "Retry-After": 3600 })
      .end(JSON.stringify({ status, code, class: kind, detail }));

const noGateway = problem(404, "not_found", "fatal", "any text");
const cacheAt = (...urls: string[]) => new Client({ url: urls.join(), token: "t" }).cache("c");

test("the response to another request is not returned", async (t) => {
  let asked = 0;
  const url = await serve(t, (r) =>
    asked++ === 0 ? value("wrong")(r.setHeader("Margay-Echo", "other")) : value("right")(r),
  );
  assert.equal((await cacheAt(url).get("k"))?.text, "right");
});

for (const [name, refuse] of Object.entries<Respond>({
  "is stopping": problem(503, "shutting_down", "refused", "the gateway is shutting down"),
  "is cut off": problem(503, "unavailable", "refused", "no broker responds"),
  "is a control plane": noGateway,
  "is a proxy without a gateway": (r) => r.writeHead(502).end(),
})) {
  test(`a client leaves an address that ${name}`, async (t) => {
    let asked = 0;
    const cache = cacheAt(
      await serve(t, (r) => {
        if (r.req.method === "GET") asked++;
        refuse(r);
      }),
      await serve(t, value("v")),
    );
    const got = [await cache.get("k"), await cache.get("k")];
    assert.deepEqual([got[0]?.text, got[1]?.text, asked], ["v", "v", 1]);
  });
}

test("another server's page is not a key's value", async (t) => {
  const cache = cacheAt(await serve(t, (response) => response.end("<html>")));
  await assert.rejects(cache.get("k"), { code: "protocol" });
});

test("control planes alone fail at once", async (t) => {
  const cache = cacheAt(await serve(t, noGateway), await serve(t, noGateway));
  await assert.rejects(cache.get("k"), { code: "not_found", retryable: false });
});

test("a control plane that has the route and lacks the log is not left", async (t) => {
  const missing = problem(404, "not_found", "fatal", "no such path is the name of this log");
  const routes: Respond[] = [
    (r) => r.writeHead(204).end(),
    problem(405, "unsupported", "fatal", ""),
    (r) => r.destroy(),
  ];
  for (const route of routes) {
    const plane = await serve(t, (r) => (r.req.method === "OPTIONS" ? route(r) : missing(r)));
    const cache = cacheAt(plane, await serve(t, value("wrong")));
    await assert.rejects(cache.get("k"), /this log$/);
    await assert.rejects(cache.watch(), /this log$/);
  }
});

test("a write with its own key falls back, and keeps its doubt", async (t) => {
  const keys: unknown[] = [];
  const url = await serve(t, (r) => {
    if (keys.push(r.req.headers["idempotency-key"]) === 1) return r.destroy();
    if (!r.req.url?.includes("dedup_key=")) return problem(412, "conflict", "fatal", "")(r);
    return problem(409, "out_of_order", "fatal", "")(r);
  });
  const cache = cacheAt(url);
  const lock = () => cache.compareAndSet("k", "v", { version: 0, idempotencyKey: "job" });
  await assert.rejects(lock(), { code: "conflict", mayHaveHappened: true, idempotencyKey: "job" });
  assert.deepEqual(keys.slice(2), ["job"]);
});

test("every call takes a signal", async (t) => {
  let asked = 0;
  const client = new Client({ url: await serve(t, () => asked++), token: "t" });
  const [stream, queue, cache] = [client.stream("s"), client.queue("q"), client.cache("c")];
  const controller = new AbortController();
  const o = { signal: controller.signal };
  const byName = [
    "createGroup",
    "depth",
    "pause",
    "resume",
    "push",
    "getSchedule",
    "pauseSchedule",
    "resumeSchedule",
    "runSchedule",
    "deleteSchedule",
    "cancel",
  ] as const;
  const calls = () => [
    ...byName.map((name) => queue[name]("0/0", o)),
    client.schedules(o).next(),
    stream.create(o),
    stream.publish("v", o),
    stream.publishBatch(["v"], o),
    stream.subscribe(o),
    queue.pushBatch(["v"], o),
    queue.purge(o),
    queue.createSchedule("s", "v", o),
    queue.schedules(o).next(),
    queue.state("g", "0/0", o),
    queue.reschedule("0/0", { delayMs: 1, ...o }),
    queue.deadLetters("g", o).next(),
    queue.redrive("g", "all", o),
    queue.discard("g", "all", o),
    cache.get("k", o),
    cache.put("k", "v", o),
    cache.compareAndSet("k", "v", { version: 0, ...o }),
    cache.delete("k", o),
    cache.increment("k", 1, o),
    cache.list(o).next(),
    cache.watch(o),
  ];
  const sent = calls().map((call) => assert.rejects(call, { code: "cancelled" }));
  await eventually(() => asked === sent.length);
  controller.abort();
  await Promise.all(sent);
  const unsent = { code: "cancelled", mayHaveHappened: false };
  await Promise.all(calls().map((call) => assert.rejects(call, unsent)));
  assert.equal(asked, sent.length);
  await assert.rejects(cache.get("k", controller.signal as never), /want { signal }/);
});

test("calls in a backoff hold no slot", async (t) => {
  let refused = 0;
  const full = problem(507, "storage_full", "refused", "the cache is full");
  const url = await serve(t, (r) =>
    r.req.method === "GET" ? value("v")(r) : ++refused && full(r),
  );
  const cache = new Client({ url, token: "t", retryForMs: Infinity }).cache("c");
  const controller = new AbortController();
  const add = () => cache.increment("k", 1, { signal: controller.signal });
  const adds = Array.from({ length: 100 }, () => assert.rejects(add(), { code: "cancelled" }));
  await eventually(() => refused === 100);
  assert.equal((await cache.get("k"))?.text, "v");
  controller.abort();
  await Promise.all(adds);
});

test("overdue calls do not each wait for a silent gateway", async (t) => {
  const url = await serve(t, () => {});
  const cache = new Client({ url, token: "t", retryForMs: 0, timeoutMs: 100 }).cache("c");
  const adds = Array.from({ length: 300 }, () => cache.increment("k").catch((error) => error));
  const sent = (await Promise.all(adds)).filter((error) => error.mayHaveHappened);
  assert.equal(sent.length, 64);
});

test("a redrive is repeated with its key", async (t) => {
  const keys: unknown[] = [];
  const url = await serve(t, (r) =>
    keys.push(r.req.headers["idempotency-key"]) === 1 ? r.destroy() : r.end('{"count":7}'),
  );
  assert.equal(await new Client({ url, token: "t" }).queue("q").redrive("g", "all"), 7);
  assert.ok(keys[0]);
  assert.deepEqual(keys, [keys[0], keys[0]]);
});

for (const estimate of [false, true]) {
  test(`a purge warns only of an estimated count: ${estimate}`, async (t) => {
    const plan = JSON.stringify({ count: 7, count_is_estimate: estimate, before: "0/9" });
    const url = await serve(t, (r) => r.end(plan));
    const warnings: string[] = [];
    const client = new Client({ url, token: "t", onWarning: (text) => warnings.push(text) });
    assert.equal(await client.queue("q").purge(), 7);
    assert.equal(/7, is an estimate/.test(warnings.join()), estimate);
  });
}

test("a failed condition without a fence leaves a write in doubt", async (t) => {
  let asked = 0;
  const refuse = problem(412, "conflict", "fatal", "the key exists");
  const cache = cacheAt(await serve(t, (r) => (asked++ === 0 ? r.destroy() : refuse(r))));
  await assert.rejects(cache.compareAndSet("k", "v", { version: 0 }), { mayHaveHappened: true });
});

test("the list of all schedules ends with the queues that it missed", async (t) => {
  const first = { items: [], unreachable: [{ queue: "emails", error: "no leader" }], next: "n" };
  const second = { items: [{ queue: "reports", name: "s" }], unreachable: [] };
  const url = await serve(t, (r) =>
    r.end(JSON.stringify(r.req.url?.includes("cursor") ? second : first)),
  );
  const schedules = new Client({ url, token: "t" }).schedules();
  assert.equal((await schedules.next()).value?.queue, "reports");
  await assert.rejects(schedules.next(), /unavailable.*emails/);
});

test("a dial survives a dead address, and a resolver that fails or is silent", async (t) => {
  const url = await serve(t, (r) => value("v")(r.setHeader("Connection", "close")));
  const cache = new Client({
    url: url.replace("127.0.0.1", "localhost"),
    token: "t",
    retryForMs: 0,
  }).cache("c");
  const { connect } = net;
  const dead = new net.Socket(); // it never connects
  t.mock.method(net, "connect", (to: net.TcpNetConnectOpts) =>
    to.host === "127.0.0.2" ? dead : connect(to),
  );
  type Done = (error: Error | null, addresses?: object[]) => void;
  const found =
    (...all: string[]) =>
    (done: Done) =>
      done(
        null,
        all.map((address) => ({ address, family: 4 })),
      );
  const answers = [
    found("127.0.0.2", "127.0.0.1"),
    found("127.0.0.1"),
    (done: Done) => done(new Error("EAI_AGAIN")),
  ];
  const lookup = t.mock.method(dns, "lookup", (_: string, __: object, done: Done) =>
    answers.shift()?.(done),
  );
  for (let n = 0; n < 5; n++) assert.equal((await cache.get("k"))?.text, "v");
  assert.deepEqual([dead.destroyed, lookup.mock.callCount()], [true, 4]); // the last two share one
});

test("a transfer that makes progress does not time out", async (t) => {
  let timeoutMs = 2000; // each of 30 steps takes a twentieth of it
  const slowly = async (r: ServerResponse) => {
    let read = 0;
    let steps = 0;
    for await (const chunk of r.req) {
      read += chunk.length;
      if (read >> 20 > steps && steps++ < 30) await sleep(timeoutMs / 20);
    }
    r.setHeader("Margay-Version", read);
    for (; steps < 30; steps++) await sleep(timeoutMs / 20, r.write("x"));
    r.end();
  };
  const url = await serve(t, (r) => slowly(r).catch(() => r.destroy()));
  const own: typeof fetch = (...args) => fetch(...args);
  const body = new Uint8Array(64 << 20);
  const transfers = () =>
    [undefined, own].flatMap((fetch) => {
      const cache = new Client({ url, token: "t", timeoutMs, retryForMs: 0, fetch }).cache("c");
      return [cache.put("k", body), cache.get("k").then((e) => e?.text.length)];
    });
  // A busy machine can stall a transfer. A limit on its total time fails at the slower pace too.
  const sizes = await Promise.all(transfers()).catch(() => {
    timeoutMs *= 10;
    return Promise.all(transfers());
  });
  assert.deepEqual(sizes, [body.length, 30, body.length, 30]);
});

test("a dispatcher that the program has set is used", async (t) => {
  const url = await serve(t, value("v"));
  const { Agent, getGlobalDispatcher, setGlobalDispatcher } = await import("undici");
  const before = getGlobalDispatcher();
  t.after(() => setGlobalDispatcher(before));
  let connections = 0;
  setGlobalDispatcher(new Agent({ connections: 1 }).on("connect", () => connections++));
  await cacheAt(url).get("k");
  assert.equal(connections, 1);
});
