// SPDX-License-Identifier: Apache-2.0

// Measures pushes of 128 bytes to one shard with the default settings, and compares them with BullMQ's
// on a Redis that flushes each write. Each round runs every case, and the medians are reported. It needs
// Linux, and what ../../bench-tools.sh installs.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { parseArgs, promisify } from "node:util";
import { connect } from "margay"; // as it is shipped: tsx slows each closure down to name it
import { newName, Server } from "../test/harness.js";

const { values: flags } = parseArgs({
  options: {
    python: { type: "string", default: "python3" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "3" }, // duration of each case with single pushes
    jobs: { type: "string", default: "1000000" }, // jobs in each case with batches
  },
});
const [rounds = 0, seconds = 0, jobs = 0] = [flags.rounds, flags.seconds, flags.jobs].map(Number);
assert.ok(
  rounds >= 1 && seconds > 0 && jobs > 0 && jobs % 1000 === 0,
  "want whole thousands of jobs",
);
const root = join(import.meta.dirname, "../../..");
const warmupSeconds = seconds / 2; // at the case's own concurrency, so that its code is compiled
const job = "x".repeat(128);

interface Run {
  jobs: number;
  seconds: number;
  cpuSeconds: number; // CPU time of the client
}

async function timed(work: () => Promise<number>): Promise<Run> {
  const [began, before] = [performance.now(), process.cpuUsage()];
  const jobs = await work();
  const { user, system } = process.cpuUsage(before);
  return { jobs, seconds: (performance.now() - began) / 1000, cpuSeconds: (user + system) / 1e6 };
}

async function singly(push: () => Promise<unknown>, inFlight: number, forSeconds: number) {
  const end = performance.now() + forSeconds * 1000;
  let pushed = 0;
  const loop = async () => {
    for (; performance.now() < end; pushed++) await push();
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  return pushed;
}

function cpuSecondsOf(pid: number | undefined): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[11]) + Number(fields[12])) / 100;
}

async function startRedis(dir: string) {
  const listener = createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const { port } = listener.address() as AddressInfo;
  await once(listener.close(), "close");
  const args = ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", dir, "--save", ""];
  args.push("--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0");
  const env = { PATH: `${process.env.PATH}:${join(root, "bin/redis/bin")}` };
  const child = spawn("redis-server", args, { env, stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface(child.stdout)) {
    if (line.includes("Ready to accept")) return { child, port };
  }
  return assert.fail("Redis did not start");
}

const server = await new Server().start();
const redis = await startRedis(server.home).catch(async (error) => {
  await server.close();
  throw error;
});
const client = await connect({ context: server.context });

/** Runs a case on a new queue, and checks that it holds every job once. */
async function onMargay(run: (name: string) => Promise<Run>, warmupInFlight = 0): Promise<Run> {
  const queue = client.queue(newName());
  await queue.create({ shards: 1 });
  const extra = await singly(() => queue.push(job), warmupInFlight, warmupSeconds);
  const result = await counting(server.pid, () => run(queue.name));
  assert.equal((await queue.push(job)).offset, extra + result.jobs);
  await server.run("queue", "delete", queue.name, "--yes");
  return result;
}

let serverSeconds = 0; // the server's CPU time in the latest run
async function counting(pid: number | undefined, run: () => Promise<Run>): Promise<Run> {
  const before = cpuSecondsOf(pid);
  const result = await run();
  serverSeconds = cpuSecondsOf(pid) - before;
  return result;
}

async function bullmq(inFlight: number): Promise<Run> {
  const { Queue } = createRequire(join(root, "bin/bullmq/"))("bullmq");
  const queue = new Queue(newName(), { connection: { host: "127.0.0.1", port: redis.port } });
  const push = () => queue.add("job", job);
  await singly(push, inFlight, warmupSeconds);
  const run = await counting(redis.child.pid, () => timed(() => singly(push, inFlight, seconds)));
  await queue.obliterate({ force: true });
  await queue.close();
  return run;
}

const typescript = (inFlight: number) => (name: string) => {
  const queue = client.queue(name);
  return timed(() => singly(() => queue.push(job), inFlight, seconds));
};

const typescriptBatches = (name: string) =>
  timed(async () => {
    for (let n = 0; n < jobs; n += 1000) await client.queue(name).pushBatch(Array(1000).fill(job));
    return jobs;
  });

const python = (flag: string, value: number) => async (name: string) => {
  const args = [
    join(root, "sdk/python/tools/bench_push.py"),
    server.context,
    name,
    flag,
    `${value}`,
  ];
  return JSON.parse((await promisify(execFile)(flags.python, args)).stdout) as Run;
};

async function go(name: string): Promise<Run> {
  const load = ["--in-flight", "1000", "--messages", `${jobs}`, "--warmup", "0s", "--json"];
  const report = JSON.parse(await server.run("bench", "pub", name, ...load));
  return { jobs: report.messages, seconds: report.seconds, cpuSeconds: report.client_cpu_seconds };
}

const cases = {
  "BullMQ, 64 in flight": () => bullmq(64),
  "TypeScript, 64 in flight": () => onMargay(typescript(64), 64),
  "Python asyncio, 64 tasks": () => onMargay(python("--seconds", seconds)),
  "BullMQ, one at a time": () => bullmq(1),
  "TypeScript, one at a time": () => onMargay(typescript(1), 1),
  "Go, 1,000 in flight": () => onMargay(go),
  "TypeScript, batches of 1,000": () => onMargay(typescriptBatches),
  "Python, batches of 1,000": () => onMargay(python("--jobs", jobs)),
};
type Case = keyof typeof cases;

const ratios: [Case, over: Case, target?: number][] = [
  ["TypeScript, 64 in flight", "BullMQ, 64 in flight", 2],
  ["TypeScript, one at a time", "BullMQ, one at a time", 0.9],
  ["Python asyncio, 64 tasks", "TypeScript, 64 in flight"],
  ["TypeScript, batches of 1,000", "Go, 1,000 in flight"],
  ["Python, batches of 1,000", "Go, 1,000 in flight"],
];

const samples = new Map<Case, { rate: number; client: number; server: number }[]>();
try {
  for (let round = 0; round < rounds; round++) {
    for (const name of Object.keys(cases) as Case[]) {
      const run = await cases[name]();
      const [client = 0, server = 0] = [run.cpuSeconds, serverSeconds].map(
        (s) => (s / run.jobs) * 1e6,
      );
      samples.set(name, [
        ...(samples.get(name) ?? []),
        { rate: run.jobs / run.seconds, client, server },
      ]);
    }
  }
} finally {
  if (redis.child.kill("SIGKILL")) await once(redis.child, "exit");
  await server.close();
}

const median = (values: number[]) => values.sort((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
const cell = (value: number, digits: number) =>
  value.toLocaleString("en", { maximumSignificantDigits: digits });

console.log("| Pushes | Per second | Client's CPU, µs each | Server's CPU, µs each |");
console.log("| --- | ---: | ---: | ---: |");
for (const [name, runs] of samples) {
  const fields = ["rate", "client", "server"] as const;
  const cells = fields.map((field) => cell(median(runs.map((run) => run[field])), 3));
  console.log(`| ${name} | ${cells.join(" | ")} |`);
}
console.log("\n| Rate of | Over that of | Ratio | Target |\n| --- | --- | ---: | ---: |");
for (const [name, over, target = ""] of ratios) {
  const rateOf = (of: Case, round: number) => samples.get(of)?.[round]?.rate ?? Number.NaN;
  const each = Array.from({ length: rounds }, (_, i) => rateOf(name, i) / rateOf(over, i));
  console.log(`| ${name} | ${over} | ${cell(median(each), 2)} | ${target} |`);
}
