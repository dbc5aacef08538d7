// SPDX-License-Identifier: Apache-2.0

// A producer, a counter, locks, a durable reader and a worker, for `margay cluster chaos`. See
// ../../chaos.sh. The run checks the history; the program fails if a message or record is wrong.

import { openSync, writeSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Entry, type MargayError, type Message, Retry } from "../src/node.js";

const drainMs = 45_000; // the run allows 60 s
const log = "typescript";
const history = openSync(process.env.CHAOS_HISTORY ?? "", "a");
const record = (type: string, id: string, fields = {}) =>
  writeSync(history, `${JSON.stringify({ type, id, ...fields })}\n`);

let stopping = false;
process.on("SIGTERM", () => {
  stopping = true;
});
const pushed: string[] = []; // acknowledged values
const handled = new Map<string, string>(); // the id of each value
const read = new Set<string>();
const faults: string[] = [];

const onWarning = (message: string) => console.warn(log, new Date().toISOString(), message);
const client = await connect({ url: process.env.CHAOS_GATEWAY, onWarning });
const queue = client.queue(log);
const cache = client.cache(`${log}-counter`);
await queue.create({ shards: 3, dedup_window: "10m" }); // it must outlast retries if a clock jumps
const locks = client.cache("locks");
const registers = client.cache("registers");
for (const each of [cache, locks, registers]) await each.create({ dedup_window: "10m" });
await queue.createGroup("workers", { ack_wait: "5s", max_attempts: 0, backoff: ["100ms"] });
await queue.createGroup("audit"); // never consumes, so the final check finds every message

async function track(values: string[], write: () => Promise<unknown>) {
  for (const value of values) record("invoke", value, { op: "push", log, key: value, value });
  const result = await write().then(
    () => "ok",
    (error: MargayError) => (error.mayHaveHappened ? "unknown" : "fail"),
  );
  for (const value of values) record(result, value);
  if (result === "ok") pushed.push(...values);
}

/** Alternates between a lone push, a batch, and concurrent pushes that share a request. */
async function produce() {
  const push = (value: string) => track([value], () => queue.push(value, { key: value }));
  for (let n = 0; !stopping; n++, await sleep(50)) {
    const values = Array.from({ length: n % 3 === 0 ? 1 : 4 }, (_, i) => `ts-${n}-${i}`);
    const batch = () => queue.pushBatch(values.map((value) => ({ key: value, value })));
    await (n % 3 === 1 ? track(values, batch) : Promise.all(values.map(push)));
  }
}

/** Increments alone, so each sum must follow the last unless an outcome was unknown. */
async function count() {
  for (let expected: number | undefined = 1; !stopping; await sleep(100)) {
    try {
      const sum = await cache.increment("n");
      if (sum !== (expected ?? sum)) faults.push(`an increment returned ${sum}, not ${expected}`);
      expected = sum + 1;
    } catch (error) {
      if ((error as MargayError).mayHaveHappened) expected = undefined;
    }
  }
}

let numbers = 0;
type Result = Entry | number | boolean | undefined;

/** Records a read or a conditional write. Returns its result, or undefined after an error. */
async function perform<T extends Result>(op: string, fields: object, call: () => Promise<T>) {
  const id = `ts-${op}-${numbers++}`;
  record("invoke", id, { op, ...fields });
  try {
    const got = await call();
    if (typeof got === "object") record("ok", id, { version: got.version, value: got.text });
    else if (op === "get" || op === "holder") record("ok", id, { version: 0 });
    else record(got ? "ok" : "fail", id, op === "put" ? { version: got } : {});
    return got;
  } catch (error) {
    record((error as MargayError).mayHaveHappened ? "unknown" : "fail", id);
    return undefined;
  }
}

/** Takes and releases a lock that the Python program wants too. */
async function contend(me: string) {
  const lock = { log: "locks", key: "lock" };
  for (; !stopping; await sleep(50 + 250 * Math.random())) {
    const value = `${me}-${numbers++}`;
    const take = () => locks.compareAndSet(lock.key, value, { version: 0 });
    if (await perform("lock", { ...lock, value }, take)) await sleep(100);
    // An earlier attempt whose outcome was unknown may have taken the lock too.
    const entry = await perform("holder", lock, () => locks.get(lock.key));
    if (!entry?.text.startsWith(me)) continue;
    const release = () => locks.delete(lock.key, { version: entry.version });
    await perform("unlock", { ...lock, value: entry.text }, release);
  }
}

/** Replaces the version that it has read, of a key that the Python program changes too. */
async function swap() {
  for (; !stopping; await sleep(100)) {
    const key = String(Math.floor(Date.now() / 30_000)); // short histories are quick to check
    const entry = await perform("get", { log: "registers", key }, () => registers.get(key));
    const version = entry?.version ?? 0;
    const value = `ts-${numbers++}`;
    const write = () => registers.compareAndSet(key, value, { version });
    await perform("put", { log: "registers", key, value, if_version: version }, write);
  }
}

async function handle({ text: value, id }: Message) {
  await sleep(Math.random() < 0.002 ? 6000 : 10); // a few outlast their claims
  if (Math.random() < 0.02) throw new Retry(100);
  const earlier = handled.get(value);
  if (earlier && earlier !== id) faults.push(`${value} is stored at ${earlier} and at ${id}`);
  if (earlier) return; // delivery is at least once, so only the first counts as the side effect
  handled.set(value, id);
  record("invoke", `do-${value}`, { op: "process", log, key: value, value });
  record("ok", `do-${value}`);
}

const records = await client.stream(log).subscribe({ durable: "reader", start: "earliest" });
async function follow() {
  for await (const { text } of records) {
    if (read.has(text)) faults.push(`the subscription repeated ${text}`);
    read.add(text);
  }
}

const worker = queue.worker("workers", handle, { concurrency: 16 });
const readers = Promise.all([worker.run(), follow()]); // a failure ends the process
await Promise.all([produce(), count(), contend("ts-a"), contend("ts-b"), swap()]);
const missed = () => pushed.filter((value) => !handled.has(value) || !read.has(value));
for (const end = Date.now() + drainMs; missed().length > 0 && Date.now() < end;) await sleep(100);
await Promise.all([worker.stop({ graceMs: 1000 }), records.close(), readers]);
if (missed()[0]) {
  faults.push(`${missed().length} messages were not handled or not read, such as ${missed()[0]}`);
}
console.log(`${log}: ${pushed.length} acknowledged, ${handled.size} handled, ${read.size} read`);
for (const fault of faults.slice(0, 10)) console.error(fault);
process.exit(faults.length > 0 ? 1 : 0);
