// SPDX-License-Identifier: Apache-2.0

// Measures the CPU time that each record takes through each interface, on one node. The values are
// generated JSON in several scripts, small and large. It needs Linux and kcat.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { connect } from "margay"; // as it is shipped: tsx slows each closure down to name it
import { readContext } from "../src/context.js";
import { binary, newName, Server } from "../test/harness.js";

const { values: flags } = parseArgs({
  options: {
    python: { type: "string", default: "python3" },
    only: { type: "string", default: "" }, // a regular expression for "SIZE FEATURE INTERFACE"
    shards: { type: "string", default: "1" },
    scale: { type: "string", default: "1" }, // multiplies the numbers of records
  },
});
const scale = Number(flags.scale);
const inputs = [
  { size: "small", bytes: 90, records: 100_000 * scale, keys: 5000 * scale, batch: 1000 },
  { size: "large", bytes: 200_000, records: 100 * scale, keys: 100 * scale, batch: 10 },
];
type Input = (typeof inputs)[number];
const width = 64; // gets or puts in flight

const words = "order shipped größe Привет заказ 注文を 発送しました 配送 شحنة 배송 🙂".split(" ");
let seed = 1;
function random(below: number): number {
  seed = (seed * 48271) % 0x7fffffff;
  return seed % below;
}

function valueOfAbout(bytes: number): string {
  const text = Array.from({ length: (bytes - 20) / 10 }, () => words[random(words.length)]);
  return JSON.stringify({ id: random(1e6), text: text.join(" ") });
}

/** Returns the CPU seconds in two fields of a process's status. */
function statSeconds(pid: number | string | undefined, first: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[first]) + Number(fields[first + 1])) / 100;
}

const unused = createServer().listen(0, "127.0.0.1");
await once(unused, "listening");
const kafka = `127.0.0.1:${(unused.address() as AddressInfo).port}`;
await once(unused.close(), "close");
const server = await new Server().start("--set", `kafka.listen=${kafka}`);
const { api_key } = readContext(server.context);
writeFileSync(
  join(server.home, "kcat.conf"),
  `bootstrap.servers=${kafka}
security.protocol=SASL_SSL
ssl.ca.location=data/control/identity/ca.pem
sasl.mechanism=PLAIN
sasl.username=default/default
sasl.password=${api_key}
`,
);
const client = await connect({ context: server.context });
const serverSeconds = () => statSeconds(server.pid, 11);

/** Runs a program, and returns its output and its CPU seconds. */
async function execute(program: string, args: string[], input = "/dev/null") {
  const [output, before] = [join(server.home, "output"), statSeconds("self", 13)];
  const stdio = [openSync(input, "r"), openSync(output, "w"), 2];
  const [status] = await once(spawn(program, args, { ...server.options, stdio }), "exit");
  assert.equal(status, 0, args.join(" "));
  return { text: readFileSync(output, "utf8"), seconds: statSeconds("self", 13) - before };
}

/** Runs work in this process, and returns its CPU seconds. */
async function here(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1e6;
}

async function measure({ size, bytes, records, keys, batch }: Input) {
  const values = Array.from({ length: batch }, () => valueOfAbout(bytes));
  const valueAt = (i: number) => values[i % batch] as string;
  const save = (name: string, count: number, line: (i: number) => string) => {
    const path = join(server.home, name);
    writeFileSync(path, Array.from({ length: count }, (_, i) => line(i)).join("\n"));
    return path;
  };
  const sample = save("sample", batch, valueAt);
  const lines = save("lines", records, valueAt);
  const pairs = save("pairs", keys, (i) => `user/${i}\t${valueAt(i)}`);
  // The cases that read use the first stream and cache, and those that write use the others.
  const [stream, sink] = [client.stream(newName()), client.stream(newName())];
  const [cache, target] = [client.cache(newName()), client.cache(newName())];
  const queue = client.queue(newName());
  const shards = Number(flags.shards);
  for (const log of [stream, sink, cache, target, queue]) await log.create({ shards });
  const jobs = Math.min(records, 4 * keys);
  for (let sent = 0; sent < jobs; sent += batch) await queue.pushBatch(values);
  await execute(binary, ["pub", stream.name, "--lines"], lines);
  await execute(binary, ["put", cache.name, "--lines"], pairs);

  const cli = (args: string, input?: string) => async () =>
    (await execute(binary, args.split(" "), input)).seconds;
  const kcat = (args: string, input?: string) => async () =>
    (await execute("kcat", `-q -F kcat.conf ${args}`.split(" "), input)).seconds;
  const python = (feature: string, name: string, count: number) => async () => {
    const script = join(import.meta.dirname, "../../python/tools/bench_interfaces.py");
    const args = [script, server.context, feature, name, sample, count, batch, width];
    return Number((await execute(flags.python, args.map(String))).text);
  };
  const eachKey = (access: (key: string, i: number) => Promise<unknown>) => () => {
    let next = 0;
    const loop = async () => {
      for (let i = next++; i < keys; i = next++) assert.ok(await access(`user/${i}`, i));
    };
    return here(() => Promise.all(Array.from({ length: width }, loop)));
  };
  const drain = async (items: AsyncIterable<{ value: Uint8Array }>, count: number) => {
    let left = count;
    for await (const { value } of items) if (value.length > 0 && --left === 0) return;
    assert.fail(`${left} values are missing`);
  };
  const http = (query: string, Accept: string) => {
    const url = `${server.url}/v1/tenants/default/namespaces/default/streams/${stream.name}`;
    const Authorization = `Bearer ${api_key}`;
    return fetch(`${url}/records?${query}`, { headers: { Authorization, Accept } });
  };
  const tail = async () => {
    let left = 4 + 3 * records; // the lines of the ready event and of the records
    for await (const chunk of (await http("from=earliest", "text/event-stream")).body ?? []) {
      const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
      for (let at = bytes.indexOf(10); at >= 0; at = bytes.indexOf(10, at + 1)) left--;
      if (left <= 0) return;
    }
    assert.fail("the tail has ended");
  };
  const pages = (limit: number) => async () => {
    for (let page = { position: "earliest", more: true }; page.more;) {
      page = await (await http(`from=${page.position}&limit=${limit}`, "*/*")).json();
    }
  };
  const publish = async () => {
    for (let sent = 0; sent < records; sent += batch) await sink.publishBatch(values);
  };
  const subscribe = async () => drain(await stream.subscribe({ start: "earliest" }), records);
  const newGroup = async () => {
    const group = newName();
    await queue.createGroup(group);
    return group;
  };
  const work = async () => {
    let left = jobs;
    const worker = queue.worker(await newGroup(), ({ value }) => {
      if (value.length > 0 && --left === 0) void worker.stop();
    });
    await worker.run();
  };
  const consume = async () =>
    cli(`consume ${queue.name} --group ${await newGroup()} --count ${jobs} --ack -o raw`)();

  const sub = `sub ${stream.name} --from earliest --end -o`;
  const cases: [name: string, count: number, run: () => Promise<number>][] = [
    ["publish CLI", records, cli(`pub ${sink.name} --lines`, lines)],
    ["publish Kafka, kcat", records, kcat(`-P -t ${sink.name}`, lines)],
    ["publish TypeScript", records, () => here(publish)],
    ["publish Python", records, python("publish", sink.name, records)],
    ["replay CLI, raw", records, cli(`${sub} raw`)],
    ["replay CLI, text", records, cli(`${sub} text`)],
    ["replay CLI, JSON", records, cli(`${sub} json`)],
    ["replay HTTP, tail", records, () => here(tail)],
    ["replay HTTP, pages of 1,000", records, () => here(pages(1000))],
    ["replay HTTP, pages of 100", records, () => here(pages(100))],
    ["replay Kafka, kcat", records, kcat(`-C -t ${stream.name} -c ${records}`)],
    ["replay TypeScript", records, () => here(subscribe)],
    ["replay Python", records, python("replay", stream.name, records)],
    ["put CLI", keys, cli(`put ${target.name} --lines`, pairs)],
    ["put TypeScript", keys, eachKey((key, i) => target.put(key, valueAt(i)))],
    ["put Python", keys, python("put", target.name, keys)],
    ["get TypeScript", keys, eachKey(async (key) => (await cache.get(key))?.value.length)],
    ["get Python", keys, python("get", cache.name, keys)],
    ["list TypeScript", keys, () => here(() => drain(cache.list(), keys))],
    ["list Python", keys, python("list", cache.name, keys)],
    ["work CLI", jobs, consume],
    ["work TypeScript", jobs, () => here(work)],
    ["work Python", jobs, python("work", queue.name, jobs)],
  ];
  const report = (name: string, count: number, ...seconds: number[]) => {
    const cells = seconds.map((s) =>
      ((s / count) * 1e6).toLocaleString("en", { maximumSignificantDigits: 2 }),
    );
    console.log(`| ${size} | ${name.replace(" ", " | ")} | ${cells.join(" | ")} |`);
  };
  const selected = (name: string) => new RegExp(flags.only).test(`${size} ${name}`);
  for (const [name, count, run] of cases.filter(([name]) => selected(name))) {
    if (name.endsWith("TypeScript")) await run(); // until its code is compiled
    const before = serverSeconds();
    const seconds = await run();
    report(name, count, seconds, serverSeconds() - before);
  }
  // margay bench drives the Go client, on a node and with values of its own.
  const go = [
    ["publish", `pub --warmup 0s --in-flight ${batch}`, records],
    ["replay", "sub", records],
    ["put", `put --warmup 0s --keys ${keys}`, keys],
    ["get", `get --warmup 0s --keys ${keys}`, keys],
    ["work", "work --consumers 1", jobs],
  ] as const;
  for (const [feature, args, count] of go.filter(([feature]) => selected(`${feature} Go`))) {
    const load = `--messages ${count} --size ${bytes} --shards ${shards} --json`;
    const result = JSON.parse(await server.run(...`bench ${args} ${load}`.split(" ")));
    report(`${feature} Go`, result.messages, result.client_cpu_seconds, result.server.cpu_seconds);
  }
}

console.log("| Values | Feature | Interface | Client's CPU, µs each | Server's CPU, µs each |");
console.log("| --- | --- | --- | ---: | ---: |");
try {
  for (const input of inputs) await measure(input);
} finally {
  await server.close();
}
