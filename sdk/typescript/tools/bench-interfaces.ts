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
    go: { type: "string", default: join(binary, "../interfaces") }, // built from bench/interfaces
    only: { type: "string", default: "" }, // a regular expression for "SIZE FEATURE INTERFACE"
    shards: { type: "string", default: "1" },
    width: { type: "string", default: "64" }, // operations in flight, if a feature has no batches
    scale: { type: "string", default: "1" }, // multiplies the numbers of records
  },
});
const scale = Number(flags.scale);
const inputs = [
  { size: "small", bytes: 90, records: 100_000 * scale, keys: 5000 * scale, batch: 1000 },
  { size: "large", bytes: 200_000, records: 100 * scale, keys: 100 * scale, batch: 10 },
];
type Input = (typeof inputs)[number];
type Work = () => Promise<unknown>;
type Case = [name: string, count: number, run: () => Promise<number>];
const commands = 20; // runs of a command that performs one operation
const withoutLargeValues = /^(increment|lock|schedule) /;
const pythonDriver = join(import.meta.dirname, "../../python/tools/bench_interfaces.py");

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
async function here(work: Work): Promise<number> {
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
  const oneValue = save("value", 1, valueAt);
  const lines = save("lines", records, valueAt);
  const pairs = save("pairs", keys, (i) => `user/${i}\t${valueAt(i)}`);
  // The cases that read use the first stream and cache, and those that write use the others.
  const [stream, sink] = [client.stream(newName()), client.stream(newName())];
  const [cache, target] = [client.cache(newName()), client.cache(newName())];
  const [queue, service] = [client.queue(newName()), client.queue(newName())];
  const shards = Number(flags.shards);
  for (const log of [stream, sink, cache, target, queue, service]) await log.create({ shards });
  // The idle group keeps the messages that the others have settled, for the groups of later cases.
  for (const group of ["idle", "go"]) await queue.createGroup(group);
  const jobs = Math.min(records, 4 * keys);
  for (let sent = 0; sent < jobs; sent += batch) await queue.pushBatch(values);
  await execute(binary, ["pub", stream.name, "--lines"], lines);
  await execute(binary, ["put", cache.name, "--lines"], pairs);

  const cli = (args: string, input?: string) => async () =>
    (await execute(binary, args.split(" "), input)).seconds;
  const kcat = (args: string, input?: string) => async () =>
    (await execute("kcat", `-q -F kcat.conf ${args}`.split(" "), input)).seconds;
  const repeated = (args: (i: number) => string, input?: string) => async () => {
    let seconds = 0;
    for (let i = 0; i < commands; i++) seconds += await cli(args(i), input)();
    return seconds;
  };
  /** Returns the cases of the drivers in Go and Python, which print their own CPU seconds. */
  const drivers = (feature: string, { name }: { name: string }, count: number): [Case, Case] => {
    const given = { feature, log: name, values: sample, count, width: flags.width };
    const args = Object.entries(given).map(([flag, value]) => `--${flag}=${value}`);
    const run = async (program: string, ...first: string[]) =>
      Number((await execute(program, [...first, ...args])).text);
    return [
      [`${feature} Go`, count, () => run(flags.go, `--context=${server.context}`)],
      [`${feature} Python`, count, () => run(flags.python, pythonDriver)],
    ];
  };
  /** Returns a feature's cases in Go, Python and TypeScript. */
  const clients = (feature: string, log: { name: string }, count: number, work: Work): Case[] => [
    ...drivers(feature, log, count),
    [`${feature} TypeScript`, count, () => here(work)],
  ];
  const eachKey = (operate: (i: number) => Promise<unknown>) => () => {
    let next = 0;
    const loop = async () => {
      for (let i = next++; i < keys; i = next++) assert.ok(await operate(i));
    };
    return Promise.all(Array.from({ length: Number(flags.width) }, loop));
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

  const put = eachKey((i) => target.put(`user/${i}`, valueAt(i)));
  const get = eachKey(async (i) => (await cache.get(`user/${i}`))?.value.length);
  const increment = eachKey((i) => target.increment(`count/${i}`));
  const call = eachKey((i) => service.call(valueAt(i)));
  const schedule = eachKey((i) => queue.createSchedule(newName(), valueAt(i), { cron: "@yearly" }));
  const scheduleArgs = () => `schedule create ${queue.name} ${newName()} v --cron @yearly`;

  const sub = `sub ${stream.name} --from earliest --end -o`;
  const cases: Case[] = [
    ...clients("publish", sink, records, publish),
    ["publish CLI", records, cli(`pub ${sink.name} --lines`, lines)],
    ["publish Kafka, kcat", records, kcat(`-P -t ${sink.name}`, lines)],
    ...clients("replay", stream, records, subscribe),
    ["replay CLI, raw", records, cli(`${sub} raw`)],
    ["replay CLI, text", records, cli(`${sub} text`)],
    ["replay CLI, JSON", records, cli(`${sub} json`)],
    ["replay HTTP, tail", records, () => here(tail)],
    ["replay HTTP, pages of 1,000", records, () => here(pages(1000))],
    ["replay HTTP, pages of 100", records, () => here(pages(100))],
    ["replay Kafka, kcat", records, kcat(`-C -t ${stream.name} -c ${records}`)],
    ...clients("put", target, keys, put),
    ["put CLI", keys, cli(`put ${target.name} --lines`, pairs)],
    ...clients("get", cache, keys, get),
    ...clients("list", cache, keys, () => drain(cache.list(), keys)),
    ...clients("watch", cache, keys, async () => drain(await cache.watch(), keys)),
    ["watch CLI", keys, cli(`watch ${cache.name} --snapshot --count ${keys} -o raw`)],
    ...clients("increment", target, keys, increment),
    ["increment CLI", commands, repeated((i) => `incr ${target.name} count/${i}`)],
    drivers("lock", target, keys)[0], // only Go and the CLI have locks
    ["lock CLI", commands, repeated((i) => `lock ${target.name} lock/${i} -- /bin/true`)],
    ...clients("work", queue, jobs, work),
    ["work CLI", jobs, consume],
    ...clients("call", service, keys, call),
    ["call CLI", commands, repeated(() => `call ${service.name}`, oneValue)],
    ...clients("schedule", queue, keys, schedule),
    ["schedule CLI", commands, repeated(scheduleArgs)],
  ];
  const selected = ([name]: Case) =>
    new RegExp(flags.only).test(`${size} ${name}`) &&
    (size === "small" || !withoutLargeValues.test(name));

  // One worker replies to the calls of every interface. Its CPU time is in neither column.
  await service.createGroup("g");
  const replying = ["consume", service.name, "--group", "g", "--reply", "done"];
  const replier = spawn(binary, replying, { ...server.options, stdio: "ignore" });
  const replierEnded = once(replier, "exit");
  try {
    for (const [name, count, run] of cases.filter(selected)) {
      if (name.endsWith("TypeScript")) await run(); // until its code is compiled
      const before = serverSeconds();
      const cells = [await run(), serverSeconds() - before].map((seconds) =>
        ((seconds / count) * 1e6).toLocaleString("en", { maximumSignificantDigits: 2 }),
      );
      console.log(`| ${size} | ${name.replace(" ", " | ")} | ${cells.join(" | ")} |`);
    }
  } finally {
    replier.kill();
    await replierEnded;
  }
}

console.log("| Values | Feature | Interface | Client's CPU, µs each | Server's CPU, µs each |");
console.log("| --- | --- | --- | ---: | ---: |");
try {
  for (const input of inputs) await measure(input);
} finally {
  await server.close();
}
