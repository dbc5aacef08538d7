// SPDX-License-Identifier: Apache-2.0

// Error replies, deadlines, unmatched messages and temporary groups.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type CallError,
  ErrorReply,
  type GroupSettings,
  type Handler,
  type Queue,
  Retry,
  type WorkerOptions,
} from "../src/node.js";
import { eventually, newName, patienceMs, sharedServer } from "./harness.js";

const server = await sharedServer();
const client = await server.connect();
const patient = { timeoutMs: patienceMs };

async function create(settings: GroupSettings = {}, by = client) {
  const queue = by.queue(newName());
  await queue.create({ shards: 2 });
  await queue.createGroup("g", settings);
  return queue;
}

function work(t: TestContext, queue: Queue, handler: Handler, options?: WorkerOptions) {
  const worker = queue.worker("g", handler, options);
  void worker.run();
  t.after(() => worker.stop());
  return worker;
}

const failure = (call: Promise<unknown>) =>
  call.then(
    () => assert.fail("no error"),
    (error: CallError) => error,
  );

const replyWithError: Handler = (message) => {
  throw new ErrorReply(...message.json<[string, string]>());
};

test("an error reply", async (t) => {
  const queue = await create();
  work(t, queue, replyWithError);
  const want = { state: "error", errorType: "not_found", reason: "no größe" };
  const { ticket } = await failure(queue.call(["not_found", "no größe"], patient));
  await assert.rejects(queue.reply(ticket), { ...want, message: /failed: not_found: no größe$/ });
  const long = { errorType: "error", reason: "ö".repeat(2048) };
  await assert.rejects(queue.call(["", "ö".repeat(5000)], patient), long);
  assert.equal((await queue.depth("g")).dead, 0);
  const invalid = { state: "rejected", errorType: "", reason: /control characters: text$/ };
  await assert.rejects(queue.call(["a\nb", "text"], patient), invalid);
});

for (const idempotencyKey of [undefined, "alone"]) {
  test(`each attempt sends the rest of a deadline, with the key ${idempotencyKey}`, async (t) => {
    const sent: number[] = [];
    const outageMs = 100;
    const retrying = await server.connect({
      url: server.url,
      fetch: async (url, init) => {
        const request = `${url} ${typeof init?.body === "string" ? init.body : ""}`;
        const within = /reply_within\W+([\d.]+)ms/.exec(request);
        if (!within || sent.push(Number(within[1])) > 1) return fetch(url, init);
        await sleep(outageMs);
        const problem = { status: 503, code: "unavailable", class: "refused", detail: "" };
        const headers = { "Content-Type": "application/problem+json" };
        return Response.json(problem, { status: 503, headers });
      },
    });
    const queue = await create({}, retrying);
    work(t, queue, () => "done");
    await queue.call("job", { ...patient, idempotencyKey });
    assert.ok(sent.length > 1 && Number(sent[1]) < patienceMs - outageMs, `${sent}`);
  });
}

test("a timeout has the last error", async (t) => {
  const queue = await create();
  const { id, ticket } = await queue.push("v", { keepReplyMs: 60_000 });
  work(t, queue, () => Promise.reject(new Retry(3_600_000, "no disk")));
  await eventually(async () => (await queue.state("g", id)).attempts);
  // On a busy machine, the request for that error can take longer than the rest of the wait.
  await eventually(async () => (await failure(queue.reply(ticket, { timeoutMs: 1000 }))).reason);
  await assert.rejects(queue.reply(ticket, { timeoutMs: 0 }), /its last attempt failed: no disk$/);
});

test("a deadline binds only the replying group", async () => {
  const queue = await create();
  await queue.createGroup("audit");
  const { id, ticket } = await failure(queue.call("v", { timeoutMs: 2000, replyFrom: "g" }));
  await assert.rejects(queue.reply(ticket, patient), { state: "expired" });
  assert.equal((await queue.state("audit", id)).state, "ready");
});

test("unmatched messages", async () => {
  const [strict, lossy] = [client.queue(newName()), client.queue(newName())];
  await strict.create({ unmatched: "refuse" });
  await assert.rejects(strict.push("v", { key: "us/1" }), {
    code: "not_found",
    message: /us\/1/,
    mayHaveHappened: false,
    details: { group: "no group selects the message" },
  });
  await lossy.create({ unmatched: "drop" });
  await lossy.push("v");
  await eventually(async () => (await lossy.unmatched()).dropped);
  await eventually(async () => (await lossy.unmatched()).exact);
  assert.deepEqual(await lossy.unmatched(), { kept: 0, dropped: 1, exact: true });
  await assert.rejects(client.queue("missing").unmatched(), { code: "not_found" });
});

test("a worker keeps a temporary group", async (t) => {
  const queue = await create({ deleteAfterMs: 3000 });
  await queue.push("job");
  const worker = work(t, queue, () => {}, { rate: 1 / 3600 });
  await eventually(async () => (await server.group(queue.name)).acked);
  await sleep(7000); // it receives nothing meanwhile
  assert.equal((await queue.depth("g")).ready, 0);
  await worker.stop();
  const depthOrCode = () => queue.depth("g").catch(({ code }) => code);
  await eventually(async () => (await depthOrCode()) === "not_found", 500);
});

test("a worker and a caller use added shards", async (t) => {
  const queue = await create();
  work(t, queue, (message) => [message.shard], { replyWithResult: true });
  await queue.call("before", patient);
  await server.run("queue", "update", queue.name, "--shards", "4", "--move-keys");
  const calls = Array.from({ length: 20 }, (_, n) => queue.call("v", { ...patient, key: `k${n}` }));
  const shards = (await Promise.all(calls)).flatMap((reply) => reply.json<number[]>());
  assert.deepEqual(new Set(shards), new Set([0, 1, 2, 3]));
});
