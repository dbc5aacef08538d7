// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Message, Reject, Retry, type Settings, type Worker } from "../src/node.js";
import { eventually, LossyProxy, newName, patienceMs, Server, take } from "./harness.js";

const server = await new Server().start();
after(() => server.close());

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
  const { acked, delayed } = await server.group(queue.name);
  assert.deepEqual([acked, delayed], [2, 2]);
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

test("a worker survives a crash, and reports the lost claim", async () => {
  const queue = await create(1, { ack_wait: "3s", max_attempts: 0 });
  const seen: Message[] = [];
  const worker = queue.worker("g", (m) => seen.push(m) === 1 && once(m.signal, "abort"));
  void worker.run();
  await eventually(() => seen.length > 0);
  await server.kill();
  await server.start();
  await runUntil(worker, async () => (await counts(queue)).acked === 1);
  assert.deepEqual([seen[0]?.signal.aborted, seen[1]?.id], [true, seen[0]?.id]);
});

for (const [name, output, exit] of [
  ["worker", "resizing { image: 42 }", [0, null]],
  ["watch", "put { 'checkout/new': 'on' }", [null, "SIGTERM"]],
] as const) {
  test(`the README's ${name} runs`, async () => {
    const file = join(import.meta.dirname, `../examples/${name}.mjs`);
    const readme = readFileSync(join(import.meta.dirname, "../README.md"), "utf8");
    assert.ok(readme.includes(readFileSync(file, "utf8").replace(/.*\n\n/, "")));
    const child = spawn(process.execPath, [file], server.options);
    const exited = once(child, "exit");
    child.stderr.pipe(process.stderr);
    for await (const line of createInterface(child.stdout)) if (line === output) child.kill();
    assert.deepEqual(await exited, exit);
    if (name === "worker") assert.equal((await server.group("jobs", "resizers")).acked, 1);
  });
}
