// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { format, inspect } from "node:util";
import { readContext } from "../src/context.js";
import { type Message, Postpone, Reject, Retry, type Settings, type Worker } from "../src/node.js";
import { eventually, LossyProxy, newName, patienceMs, sharedServer, take } from "./harness.js";

const server = await sharedServer();

async function create(messages: number, settings: Settings = {}, url?: string) {
  const queue = (await server.connect({ url })).queue(newName());
  await queue.create({ shards: 1 });
  await queue.createGroup("g", { ack_wait: "1h", backoff: ["1ms"], ...settings });
  await queue.pushBatch(Array.from({ length: messages }, (_, i) => String(i)));
  return queue;
}

async function runUntil(worker: Worker, condition: () => unknown) {
  await Promise.all([worker.run(), eventually(condition).finally(() => worker.stop())]);
}

async function counts(queue: { name: string }) {
  const { acked, in_flight, failed_attempts } = await server.group(queue.name);
  return { acked, in_flight, failed_attempts };
}

test("a worker survives a crash, and reports the lost claim", async () => {
  const { name } = await create(1, { ack_wait: "3s", max_attempts: 0 });
  const lines: string[] = [];
  const queue = (await server.connect({ onWarning: (text) => lines.push(text) })).queue(name);
  const seen: Message[] = [];
  const worker = queue.worker("g", (m) => seen.push(m) === 1 && once(m.signal, "abort"));
  void worker.run();
  await eventually(() => seen.length > 0);
  await server.kill();
  await server.start();
  await runUntil(worker, async () => (await counts(queue)).acked === 1);
  assert.deepEqual([seen[0]?.signal.aborted, seen[1]?.id], [true, seen[0]?.id]);
  assert.equal(seen[1]?.dedupId, seen[0]?.dedupId);
  assert.ok(lines.includes(`queue ${name}, group g: lost the claim of message 0/0`));
});

test("the console shows an error once, and shortens a long one", async (t) => {
  const lines: string[] = [];
  t.mock.method(console, "warn", (...args: unknown[]) => lines.push(format(...args)));
  const { name } = await create(2, { backoff: ["1h"] });
  const failures = [
    new Error("smtp down"),
    new Error("no disk", { cause: Error("x".repeat(1e6)) }),
  ];
  const queue = (await server.connect({ onWarning: undefined })).queue(name);
  const worker = queue.worker("g", ({ offset }) => Promise.reject(failures[offset]));
  await runUntil(worker, () => lines.length >= 2);
  assert.match(lines[0] ?? "", /attempt 1 of 0\/0 failed: Error: smtp down\n +at /);
  assert.match(lines[1] ?? "", /attempt 1 of 0\/1 failed: Error: no disk\n +at /);
  assert.ok(lines.join().length < 10_000);
});

// Each test has its own queue, and mostly waits: a worker takes up to a second to stop.
describe("workers and jobs", { concurrency: 5 }, () => {
  test("outcomes", async () => {
    const queue = await create(0, { max_attempts: 3 });
    const binary = { key: "größe", value: Uint8Array.of(0xff), headers: { h: "日本" } };
    await queue.pushBatch(["ok", "flaky", "broken", "later", binary]);
    await queue.push("delayed", { delayMs: 3_600_000 });
    const seen: string[] = [];
    const handle = ({ text, key, attempt }: Message) => {
      seen.push(`${text} ${attempt}`);
      if (key) throw new Reject("not text");
      if (text === "later") throw new Retry(3_600_000);
      if (text === "broken" || (text === "flaky" && attempt === 1)) throw new Error("no disk");
    };
    await runUntil(queue.worker("g", handle, { concurrency: 2 }), () => seen.length === 8);
    assert.ok(seen.includes("flaky 2"));
    const dead = await take(queue.deadLetters("g"));
    assert.deepEqual(
      dead.map((d) => [d.key, d.value[0], d.header("h"), d.reason, d.error]),
      [
        ["", "b".charCodeAt(0), undefined, "attempts", "Error: no disk"],
        ["größe", 0xff, "日本", "rejected", "not text"],
      ],
    );
    const exact = JSON.parse(
      await server.run("group", "info", queue.name, "g", "--output", "json"),
    );
    assert.deepEqual([exact.totals.acked, exact.delayed], [2, 2]);
  });

  test("a fast worker fetches further ahead over a long round trip", async () => {
    const { name } = await create(100);
    let receives = 0;
    const distant = await server.connect({
      url: server.url,
      fetch: async (url, init) => {
        if (String(url).includes("/receive")) await sleep(300, receives++);
        return fetch(url, init);
      },
    });
    let seen = 0;
    await runUntil(
      distant.queue(name).worker("g", () => seen++),
      () => seen === 100,
    );
    assert.ok(receives < 30, `${receives} receives`);
  });

  test("a group is created only on request", async () => {
    const queue = await create(1);
    await assert.rejects(queue.worker("wrokers", () => {}).run(), /not_found.*wrokers/);
    assert.doesNotMatch(await server.run("group", "list", queue.name), /wrokers/);
    const seen: Message[] = [];
    const worker = queue.worker("new", (message) => seen.push(message), { createGroup: true });
    await runUntil(worker, () => seen.length > 0);
  });

  test("a handler may outlast its claim", async () => {
    const queue = await create(1, { ack_wait: "2s", max_attempts: 0 });
    // An overloaded machine may lose a claim. Without extensions, no attempt would ever be acked.
    const worker = queue.worker("g", () => sleep(3000));
    await runUntil(worker, async () => (await counts(queue)).acked === 1);
  });

  test("a stop finishes running messages and releases waiting ones", async () => {
    const queue = await create(1000);
    let seen = 0;
    const gate = new AbortController();
    // After the fast messages, the worker has fetched ahead.
    const worker = queue.worker("g", () => ++seen > 300 && once(gate.signal, "abort"));
    const done = worker.run();
    await eventually(() => seen === 301);
    void worker.stop({ graceMs: patienceMs });
    await eventually(async () => (await counts(queue)).in_flight === 1);
    gate.abort();
    await done;
    assert.deepEqual(await counts(queue), { acked: 301, in_flight: 0, failed_attempts: 0 });
  });

  test("no job starts after a handler has aborted the worker's signal", async () => {
    const queue = await create(100);
    const stop = new AbortController();
    let seen = 0;
    await queue.worker("g", () => ++seen === 10 && stop.abort(), { signal: stop.signal }).run();
    assert.equal(seen, 10);
  });

  test("the default grace ends before Kubernetes kills", async (t) => {
    const queue = await create(1);
    const seen: Message[] = [];
    const worker = queue.worker("g", (message) => seen.push(message) && new Promise(() => {}));
    const done = worker.run();
    await eventually(() => seen.length === 1);
    const earlier = performance.now() - 25_000;
    const clock = t.mock.method(performance, "now", () => earlier);
    const stopped = worker.stop();
    clock.mock.restore();
    await setImmediate();
    assert.equal(seen[0]?.signal.aborted, true);
    await Promise.all([stopped, done]);
  });

  test("a busy worker leaves messages to others", async () => {
    const queue = await create(1000);
    const seen: Message[] = [];
    const handle = (message: Message) => seen.push(message) > 300 && new Promise(() => {});
    const worker = queue.worker("g", handle, { concurrency: 2 });
    const done = worker.run();
    await eventually(async () => seen.length === 302 && (await counts(queue)).in_flight === 2);
    await Promise.all([worker.stop({ graceMs: 0 }), done]);
    assert.equal(seen.at(-1)?.signal.aborted, true);
    assert.deepEqual(await counts(queue), { acked: 300, in_flight: 0, failed_attempts: 0 });
  });

  test("lost responses lose no message", async (t) => {
    const proxy = await new LossyProxy().start(server.url);
    t.after(() => proxy.close());
    const queue = await create(50, { ack_wait: "1s", max_attempts: 0 }, proxy.url);
    proxy.lose = ["/receive", "/settle", "/receive", "/settle"];
    const seen = new Set<string>();
    const worker = queue.worker("g", (message) => seen.add(message.text), { concurrency: 4 });
    await runUntil(worker, async () => (await counts(queue)).acked === 50);
    assert.deepEqual([seen.size, proxy.lose], [50, []]);
  });

  async function logged(name: string, handler: (message: Message) => unknown, dead: number) {
    const lines: string[] = [];
    const onWarning = (text: string, cause?: unknown) => {
      assert.doesNotMatch(inspect(cause), /secret/);
      lines.push(text.replace(`queue ${name}, group g: `, ""));
    };
    const queue = (await server.connect({ onWarning })).queue(name);
    const worker = queue.worker("g", handler, { concurrency: 4 });
    await runUntil(worker, async () => (await queue.depth("g")).dead === dead);
    return lines.sort();
  }

  test("failures are logged without values", async () => {
    const queue = await create(0, { max_attempts: 2 });
    await queue.pushBatch(["1", "2", "3", "secret"]);
    const failures = [undefined, new Reject("no address"), new Retry(1, "busy")];
    const handler = (message: Message) => {
      message.json();
      if (failures[message.offset]) throw failures[message.offset];
    };
    assert.deepEqual(await logged(queue.name, handler, 3), [
      "attempt 1 of 0/2 failed: busy",
      "attempt 1 of 0/3 failed",
      "attempt 2 of 0/2 failed: busy",
      "attempt 2 of 0/3 failed",
      "message 0/1 is a dead letter after attempt 1: no address",
      "message 0/2 is a dead letter after attempt 2: busy",
      "message 0/3 is a dead letter after attempt 2: SyntaxError: the value is not valid JSON",
    ]);
  });

  test("a flood has a bounded log, which counts every dead letter", async () => {
    const { name } = await create(300, { max_attempts: 2 });
    const fail = ({ offset }: Message) => Promise.reject(offset < 100 ? new Reject() : Error());
    const lines = (await logged(name, fail, 300)).filter((line) => line.includes("dead letter"));
    const shown = lines.filter((line) => line.startsWith("message ")).length;
    const counts = lines.map((line) => Number(/^suppressed (\d+)/.exec(line)?.[1] ?? 0));
    assert.deepEqual([shown < 100, counts.reduce((a, b) => a + b, shown)], [true, 300]);
  });

  test("an outage is logged", async () => {
    const proxy = await new LossyProxy().start(server.url);
    const lines: string[] = [];
    const client = await server.connect({ url: proxy.url, onWarning: (text) => lines.push(text) });
    const queue = client.queue((await create(0)).name);
    await queue.depth("g").finally(() => proxy.close());
    const worker = queue.worker("g", () => {});
    await runUntil(worker, () => lines.some((line) => line.includes("receive failed; retrying")));
  });

  test("anything that a handler throws is a failed attempt", async () => {
    const unprintable = Object.assign(new Error(), { toString: () => assert.fail("no text") });
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const changed = Object.assign(new Retry(1), { delayMs: -1 });
    const failures = [unprintable, proxy, changed, Object.assign(new Reject(), { message: 7 })];
    const { name } = await create(5, { max_attempts: 1 });
    const queue = (await server.connect({ onWarning: () => assert.fail("no log") })).queue(name);
    const worker = queue.worker("g", ({ offset }) => {
      if (offset < failures.length) throw failures[offset];
    });
    await runUntil(worker, async () => (await counts(queue)).acked === 1);
    const reasons = (await take(queue.deadLetters("g"))).map((letter) => letter.reason);
    assert.deepEqual(reasons, ["attempts", "attempts", "attempts", "rejected"]);
    assert.throws(() => queue.worker("g", function* () {}), /yield/);
  });

  test("suspects run alone", async () => {
    const queue = await create(3, { max_attempts: 2 });
    // These claims time out, as they do if a worker crashes.
    const group = `${server.url}/v1/tenants/default/namespaces/default/queues/${queue.name}/groups/g`;
    const headers = { Authorization: `Bearer ${readContext(server.context).api_key}` };
    const post = async (path: string, body?: string) =>
      (await fetch(group + path, { method: "POST", headers, body })).json();
    const held: { receipt: string }[] = [];
    while (held.length < 3) held.push(...(await post("/receive?max=3")).items);
    await queue.pushBatch(["sound", "sound"]);
    const active = new Set<Message>();
    const overlaps: number[][] = [];
    const timedOut = new AbortController();
    const handle = async (message: Message) => {
      overlaps.push([...active.add(message)].map(({ attempt }) => attempt));
      if (!timedOut.signal.aborted) await once(timedOut.signal, "abort");
      await sleep(200); // for a wrong worker to start another
      active.delete(message);
    };
    const worker = queue.worker("g", handle, { concurrency: 4 });
    void worker.run();
    await eventually(() => active.size === 2);
    const items = held.map(({ receipt }) => ({ receipt, action: "extend", by: "1ms" }));
    await post("/settle", JSON.stringify({ items }));
    await eventually(async () => (await counts(queue)).failed_attempts === 3);
    await sleep(3000); // a wrong worker takes over half a second to start one beside these
    timedOut.abort();
    await runUntil(worker, async () => (await counts(queue)).acked === 5);
    assert.deepEqual(
      overlaps.filter((attempts) => attempts.includes(2)),
      [[2], [2], [2]],
    );
  });

  test("a settlement goes to the gateway of its receipt", async (t) => {
    const proxy = await new LossyProxy().start(server.url);
    t.after(() => proxy.close());
    const other = await server.spawn("gateway", "--listen", "127.0.0.1:0");
    const queue = await create(1, {}, `${proxy.url},${other.http}`);
    const worker = queue.worker("g", async () => {
      proxy.lose = ["/dead-letters"];
      await take(queue.deadLetters("g")); // the client moves to the other gateway
    });
    await runUntil(worker, async () => (await counts(queue)).acked === 1);
  });

  test("state, cancel and reschedule", async () => {
    const queue = await create(0);
    await queue.createGroup("other");
    const { id } = await queue.push("job", { delayMs: 3_600_000 });
    const unwanted = (await queue.push("unwanted")).id;
    const depth = { ready: 1, delayed: 1, inFlight: 0, dead: 0, exact: true, paused: false };
    assert.deepEqual(await queue.depth("g"), depth);
    assert.equal(await queue.cancel(unwanted), 2);
    assert.equal((await queue.state("g", unwanted)).state, "settled");
    await assert.rejects(queue.cancel(unwanted), /not_found/);
    await assert.rejects(queue.state("g", "0/99"), /not_found/);

    const at = new Date(Date.now() + 86_400_000);
    assert.equal(await queue.reschedule(id, { at }), 2);
    assert.equal(await queue.reschedule(id, { delayMs: 0, group: "g" }), 1);
    assert.deepEqual(await queue.state("other", id), {
      id,
      state: "delayed",
      attempts: 0,
      due: at,
    });
    let seen: string[] | undefined;
    const handle = async (message: Message) => {
      const refusal = await queue.cancel(id, { group: "g" }).catch((error) => error.code);
      seen = [message.id, (await queue.state("g", id)).state, refusal];
    };
    await runUntil(queue.worker("g", handle), () => seen);
    assert.deepEqual(seen, [id, "in_flight", "conflict"]);
  });

  test("pause, redrive and discard", async () => {
    const queue = await create(3, { max_attempts: 1 });
    const failing = queue.worker("g", () => assert.fail("no disk"));
    await runUntil(failing, async () => (await queue.depth("g")).dead === 3);
    assert.match(String((await queue.state("g", "0/0")).error), /no disk/);
    await queue.pause("g");
    assert.equal(await queue.discard("g", []), 0);
    assert.equal(await queue.discard("g", ["0/0"]), 1);
    assert.equal(await queue.redrive("g", "all"), 2);
    const { ready, dead, paused } = await queue.depth("g");
    assert.deepEqual([ready, dead, paused], [2, 0, true]);
    await queue.resume("g");
    const seen: string[] = [];
    await runUntil(
      queue.worker("g", ({ id }) => seen.push(id)),
      () => seen.length === 2,
    );
    assert.deepEqual(seen.sort(), ["0/1", "0/2"]);
  });

  test("a group is updated on request", async () => {
    const queue = await create(1);
    for (const group of ["g", "new"]) {
      await queue.createGroup(group, { maxAttempts: 3, update: true });
      await queue.createGroup(group, { maxAttempts: 3 }); // any other setting would be a conflict
      assert.equal((await queue.depth(group)).ready, 1);
    }
    await assert.rejects(queue.createGroup("g", { maxAttempts: 4 }), /conflict/);
    await assert.rejects(queue.createGroup("g", { ackWaitMs: 1, update: true }), /bad_request/);
  });

  test("JSON values", async () => {
    const queue = await create(0);
    const job = { größe: [1, null, true], large: "x".repeat(20_000) };
    await queue.push(job);
    await queue.push([new Date(0)]);
    await queue.pushBatch([{ value: job }, { value: 7, key: "k" }]);
    const seen: unknown[] = [];
    const worker = queue.worker("g", (message) => seen.push(message.json()));
    await runUntil(worker, () => seen.length === 4);
    assert.deepEqual(seen, [job, ["1970-01-01T00:00:00.000Z"], job, 7]);
    const cache = (await server.connect()).cache(newName());
    await cache.create();
    await cache.put("k", job);
    assert.deepEqual((await cache.get("k"))?.json(), job);
  });

  test("mistakes with jobs are refused", async () => {
    const queue = (await server.connect()).queue(newName());
    const lossy = [null, undefined, NaN, new Map(), new ArrayBuffer(1), { a: sleep(0) }, () => {}];
    for (const value of lossy) await assert.rejects(queue.push(value as never), TypeError);
    await assert.rejects(queue.cancel("../0"), /SHARD\/OFFSET/);
    await assert.rejects(queue.reschedule("0/0", {} as never), /either delayMs/);
    await assert.rejects(queue.discard("g", undefined as never), /"all"/);
    assert.throws(() => queue.worker("g", () => {}, { rate: 0 }), /positive/);
  });

  test("a rate spaces the handlers", async () => {
    const queue = await create(21);
    const starts: number[] = [];
    const began = performance.now();
    const handle = () => starts.push(performance.now() - began);
    await runUntil(
      queue.worker("g", handle, { concurrency: 8, rate: 40 }),
      () => starts.length === 21,
    );
    assert.ok(
      starts.every((at, n) => at >= n * 25),
      String(starts),
    );
  });

  test("a slow rate leaves messages to other workers", async () => {
    const queue = await create(5);
    const ready: number[] = [];
    const handle = async () => ready.push((await queue.depth("g")).ready);
    await runUntil(
      queue.worker("g", handle, { concurrency: 8, rate: 1 / 3600 }),
      () => ready.length,
    );
    assert.deepEqual(ready, [4]);
  });

  test("postponing uses no attempt", async () => {
    const queue = await create(1, { max_attempts: 1 });
    const seen: number[] = [];
    const handle = ({ attempt }: Message) => {
      throw new Postpone(seen.push(attempt) < 3 ? 1 : 3_600_000);
    };
    await runUntil(queue.worker("g", handle), () => seen.length === 3);
    const { state, attempts } = await queue.state("g", "0/0");
    assert.deepEqual([seen, state, attempts], [[1, 1, 1], "delayed", 0]);
    assert.throws(() => new Postpone(undefined as never), RangeError);
  });

  test("workers have their own names", async () => {
    const queue = await create(0);
    for (const name of ["größe & 1", undefined]) {
      await queue.push("job");
      let listing = "";
      const handle = async () => {
        listing = await server.run("group", "info", queue.name, "g");
      };
      await runUntil(queue.worker("g", handle, { name }), () => listing);
      assert.ok(listing.includes(name ?? `/${process.pid}`), listing);
    }
    assert.throws(() => queue.worker("g", () => {}, { name: "ö".repeat(33) }), /64 bytes/);
  });

  test("a handler that exceeds its time limit fails its attempt", async () => {
    const queue = await create(2, { max_attempts: 2 });
    const reasons: string[] = [];
    const handle = async ({ offset, signal }: Message) => {
      if (offset === 0) await once(signal, "abort");
      else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30); // blocks the timer
      if (signal.aborted) reasons.push(signal.reason.name);
    };
    const worker = queue.worker("g", handle, { timeLimitMs: 20 });
    await runUntil(worker, async () => (await queue.depth("g")).dead === 2);
    const dead = (await take(queue.deadLetters("g"))).map((d) => `${d.attempts}: ${d.error}`);
    assert.deepEqual(dead, Array(2).fill("2: the handler exceeded its time limit of 20ms"));
    assert.deepEqual(reasons, ["TimeoutError", "TimeoutError"]);
    assert.throws(() => queue.worker("g", handle, { timeLimitMs: "5s" as never }), /milliseconds/);
  });

  test("pushes for a time, the ids of a batch, and a purge", async () => {
    const queue = await create(0);
    const at = new Date(Date.now() + 86_400_000);
    await queue.pushAt(at, "shared");
    await queue.pushAt(at, "alone", { idempotencyKey: "k" });
    const batch = queue.pushBatch(["later", "now", { value: "past" }], {
      at: (_, index) => [at, undefined, new Date(0)][index],
    });
    assert.deepEqual((await batch).ids, ["0/2", "0/3", "0/4"]);
    await (batch satisfies Promise<void>); // programs may return it as that
    for (const id of ["0/0", "0/1", "0/2"]) {
      const late = Number((await queue.state("g", id)).due) - Number(at);
      assert.ok(late >= 0 && late < patienceMs, `${id} is due ${late} ms late`);
    }
    assert.equal((await queue.state("g", "0/4")).state, "ready");
    await assert.rejects(queue.pushAt(at, "v", { delayMs: 1 }), { code: "bad_request" });
    await assert.rejects(queue.pushAt(new Date("soon"), "v"), /valid Date/);
    await assert.rejects(queue.purge({ group: "g" } as never), /unknown option/);
    assert.equal(await queue.purge(), 5);
    await queue.push("after");
    const { ready, delayed } = await queue.depth("g");
    assert.deepEqual([ready, delayed], [1, 0]);
  });
});
