// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { CallError, type Handler, type Queue, Reject, type WorkerOptions } from "../src/node.js";
import { eventually, LossyProxy, newName, patienceMs, sharedServer } from "./harness.js";

const server = await sharedServer();
const client = await server.connect();
const patient = { timeoutMs: patienceMs };

async function create() {
  const queue = client.queue(newName());
  await queue.create({ shards: 2 });
  await queue.createGroup("g", { maxAttempts: 1, ackWaitMs: 3_600_000 });
  return queue;
}

function work(t: TestContext, queue: Queue, handler: Handler, options: WorkerOptions = {}) {
  const worker = queue.worker("g", handler, { replyWithResult: true, ...options });
  void worker.run();
  t.after(() => worker.stop());
}

test("a call returns what the handler does", async (t) => {
  const queue = await create();
  const results: Record<string, unknown> = {
    binary: Uint8Array.of(255, 0),
    json: { a: [1] },
    empty: "",
  };
  work(t, queue, (message) => results[message.text]);
  assert.deepEqual((await queue.call("binary", patient)).value, Uint8Array.of(255, 0));
  assert.deepEqual((await queue.call("json", patient)).json(), { a: [1] });
  assert.equal((await queue.call("empty", patient)).state, "replied");
  assert.equal((await queue.call("none", { timeoutMs: Infinity })).state, "acked");
});

test("a handler's result is ignored by default, and replyFrom makes a call", async (t) => {
  const queue = await create();
  work(t, queue, () => new Map(), { replyWithResult: undefined });
  assert.equal((await queue.call("v", patient)).state, "acked");
  const { ticket } = await queue.push("v", { replyFrom: "g" });
  assert.equal((await queue.reply(ticket, patient)).state, "acked");
  const { id } = await queue.push("plain");
  await assert.rejects(queue.reply(`${id}@any`, patient), {
    code: "not_found",
    details: { ticket: "no outcome is kept" },
  });
});

test("a failed call has its reason", async (t) => {
  const queue = await create();
  work(t, queue, ({ text }) => {
    if (text === "reject") throw new Reject("no such image");
    return text === "large" ? new Uint8Array(2 ** 20 + 1) : new Map();
  });
  await assert.rejects(queue.call("reject", patient), {
    state: "rejected",
    reason: "no such image",
  });
  const reason = "the reply of 1048577 bytes exceeds the limit of 1048576";
  await assert.rejects(queue.call("large", patient), { state: "rejected", reason });
  await assert.rejects(queue.call("map", patient), { state: "failed", reason: /TypeError/ });
});

test("an outcome is read by its ticket", async (t) => {
  const queue = await create();
  const { id, ticket } = await queue.push("a", { keepReplyMs: 3_600_000 });
  const batch = await queue.pushBatch(["b"], { keepReplyMs: 3_600_000 });
  for (const wrong of [id, `0${ticket}`, undefined])
    await assert.rejects(queue.reply(wrong), TypeError);
  for (const timeoutMs of [0, 10]) {
    await assert.rejects(queue.reply(ticket, { timeoutMs }), {
      id,
      ticket,
      state: "pending",
      code: "timeout",
    });
  }
  await queue.cancel(batch.ids[0] ?? "");
  await assert.rejects(queue.reply(batch.tickets?.[0], patient), { state: "cancelled" });
  work(t, queue, ({ text }) => text.toUpperCase());
  assert.equal((await queue.reply(ticket, patient)).text, "A");
  assert.equal((await queue.reply(ticket, { timeoutMs: 0 })).text, "A");
});

test("the timeout is the default TTL", async () => {
  const queue = await create();
  let error: unknown;
  // The timeout may end during the push.
  for (let timeoutMs = 100; !(error instanceof CallError); timeoutMs *= 2) {
    error = await queue.call("v", { timeoutMs, keepReplyMs: 3_600_000 }).catch((e) => e);
    assert.equal((error as CallError).code, "timeout");
  }
  await assert.rejects(queue.reply(error.ticket, patient), { state: "expired" });
});

test("an aborted call has its id", async () => {
  const queue = await create();
  const stop = new AbortController();
  const aborting: typeof fetch = (url, init) => {
    if (String(url).includes("/replies")) stop.abort("left");
    return fetch(url, init);
  };
  const caller = (await server.connect({ fetch: aborting })).queue(queue.name);
  const expected = { code: "cancelled", state: "pending", id: /^\d\/0$/, cause: "left" };
  await assert.rejects(caller.call("v", { ...patient, signal: stop.signal }), expected);
});

test("a push that the gateway cancels is not the call's timeout", async () => {
  const problem = { status: 499, code: "cancelled", class: "unknown", detail: "the gateway stops" };
  const cancelling: typeof fetch = async () => Response.json(problem, { status: 499 });
  const queue = (await server.connect({ fetch: cancelling, retryForMs: 0 })).queue("q");
  await assert.rejects(queue.call("v", patient), { code: "cancelled", message: /gateway stops/ });
});

test("a call needs one group", async (t) => {
  const queue = client.queue(newName());
  await queue.create();
  await assert.rejects(queue.call("v", patient), {
    code: "not_found",
    details: { group: "no group would reply" },
  });
  await queue.createGroup("g");
  await queue.createGroup("audit");
  await assert.rejects(queue.call("v", patient), /audit|several|groups/);
  work(t, queue, () => "r");
  assert.equal((await queue.call("v", { ...patient, replyFrom: "g" })).text, "r");
  await assert.rejects(queue.call("v", { timeout: 1 } as object), /use "timeoutMs"/);
});

test("a retried call is stored once", async (t) => {
  const queue = await create();
  const proxy = await new LossyProxy().start(server.url);
  t.after(() => proxy.close());
  proxy.lose = ["/messages", "/replies"];
  const seen: string[] = [];
  work(t, queue, ({ id }) => seen.push(id));
  const { id } = await (await server.connect({ url: proxy.url }))
    .queue(queue.name)
    .call("v", patient);
  await eventually(async () => (await queue.depth("g")).ready === 0);
  assert.deepEqual([seen, proxy.lose], [[id], []]);
});

test("a wait outlasts its token", async () => {
  let token = "old";
  const expiring: typeof fetch = async (_, init) => {
    if (new Headers(init?.headers).get("Authorization") === "Bearer new") {
      return Response.json({ items: [{ id: "0/1", ticket: "0/1@any", state: "acked" }] });
    }
    token = "new";
    const problem = { status: 401, code: "unauthenticated", class: "fatal", detail: "expired" };
    return Response.json(problem, { status: 401 });
  };
  const queue = (await server.connect({ fetch: expiring, token: () => token })).queue("q");
  assert.equal((await queue.reply("0/1@any", patient)).state, "acked");
});

test("large replies are settled apart", async (t) => {
  const queue = await create();
  const digits = [..."01234567"];
  const { tickets = [] } = await queue.pushBatch(digits, { keepReplyMs: 3_600_000 });
  work(t, queue, ({ text }) => text.repeat(1e6), { concurrency: 8 });
  const replies = await Promise.all(tickets.map((ticket) => queue.reply(ticket, patient)));
  assert.equal(replies.length, digits.length);
  assert.ok(replies.every(({ text }, n) => text === String(n).repeat(1e6)));
});

test("10,000 calls wait on four requests", async (t) => {
  const queue = await create();
  const polls = { open: 0, most: 0 };
  const counting: typeof fetch = (url, init) => {
    if (!String(url).includes("/replies")) return fetch(url, init);
    polls.most = Math.max(polls.most, ++polls.open);
    return fetch(url, init).finally(() => polls.open--);
  };
  const caller = (await server.connect({ fetch: counting, retryForMs: 110_000 })).queue(queue.name);
  const numbers = Array.from({ length: 10_000 }, (_, n) => n);
  const replies = new Map<number, number>();
  const calls = Promise.all(
    numbers.map(async (n) => {
      replies.set(n, (await caller.call(n, { timeoutMs: 3_600_000 })).json<number>());
    }),
  );
  // On a busy machine all calls together can outlast the patience, so only a stall is a failure.
  const countsUp = async (count: () => number | Promise<number>) => {
    for (let want = 500; want <= numbers.length; want += 500) {
      await eventually(async () => (await count()) >= want);
    }
  };
  await countsUp(async () => (await queue.depth("g")).ready);
  work(t, queue, (message) => message.json<number>() * 2, { concurrency: 100 });
  await Promise.all([calls, countsUp(() => replies.size)]);
  assert.deepEqual(replies, new Map(numbers.map((n) => [n, n * 2])));
  assert.ok(polls.most <= 4, `${polls.most} polls at once`);
});
