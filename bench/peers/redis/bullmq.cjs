// SPDX-License-Identifier: Apache-2.0

// Measures calls through BullMQ: Queue.add, then Job.waitUntilFinished. The worker echoes each job,
// and the caller checks the reply. bullmq.go embeds this file and defines its argument.

const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");
const { Worker: Thread } = require("node:worker_threads");

const run = JSON.parse(process.argv[1]);
const name = `calls-${Date.now()}`;
const connection = { host: run.host, port: Number(run.port) };
const installed = createRequire(`${run.install}/`);

function fail(error) {
  console.error(error);
  process.exit(1);
}

// A thread receives this function as text, so it must use only its arguments.
async function startWorkers({ run, name, connection }) {
  const { Worker } = require("node:module").createRequire(`${run.install}/`)("bullmq");
  const options = { connection, concurrency: run.concurrency };
  for (let i = 0; i < run.workers; i++) {
    const worker = new Worker(name, async (job) => job.data, options);
    worker.on("error", (error) => {
      console.error(error);
      process.exit(1);
    });
    await worker.waitUntilReady();
  }
}

async function startWorkerThread(workerData) {
  const source = `const { workerData, parentPort } = require("node:worker_threads");
    (${startWorkers})(workerData).then(() => parentPort.postMessage("ready"));`;
  const thread = new Thread(source, { eval: true, execArgv: [], workerData });
  thread.on("error", fail).on("exit", () => fail("the worker ended early"));
  await once(thread, "message");
}

// Returns zero if the server's process is unknown or the system has no /proc.
function serverSeconds() {
  try {
    const fields = readFileSync(`/proc/${run.pid}/stat`, "utf8").split(") ").at(-1).split(" ");
    return (Number(fields[11]) + Number(fields[12])) / 100;
  } catch {
    return 0;
  }
}

// Keeps calls in flight for the given time, and returns their latencies in microseconds.
async function phase(call, nanoseconds) {
  const latencies = [];
  const end = performance.now() + nanoseconds / 1e6;
  const loop = async () => {
    do {
      const sent = performance.now();
      await call();
      latencies.push((performance.now() - sent) * 1000);
    } while (performance.now() < end);
  };
  await Promise.all(Array.from({ length: run.inFlight }, loop));
  return latencies;
}

async function main() {
  const { Queue, QueueEvents } = installed("bullmq");
  // Each waiting call adds a listener to the queue.
  const queue = new Queue(name, { connection }).setMaxListeners(0).on("error", fail);
  // Reading from the first event prevents missing one while the reader starts.
  const events = new QueueEvents(name, { connection, lastEventId: "0" }).on("error", fail);
  await Promise.all([queue.waitUntilReady(), events.waitUntilReady()]);
  await (run.thread ? startWorkerThread : startWorkers)({ run, name, connection });

  let numbers = 0;
  const call = async () => {
    const request = `${++numbers}`.padEnd(run.size, "x"); // unique, which exposes swapped replies
    const job = await queue.add("call", request);
    if ((await job.waitUntilFinished(events)) !== request) {
      throw new Error(`the reply to job ${job.id} differs from its request`);
    }
  };
  await phase(call, run.warmupNs);
  const [serverBefore, clientBefore, begin] = [serverSeconds(), process.cpuUsage(), performance.now()];
  const latencies = await phase(call, run.durationNs);
  const seconds = (performance.now() - begin) / 1000;
  const { user, system } = process.cpuUsage(clientBefore);
  const server = serverSeconds() - serverBefore;

  const messages = latencies.length;
  latencies.sort((a, b) => a - b);
  const quantile = (q) => latencies[Math.ceil(q * messages) - 1];
  const result = {
    system: `bullmq ${installed("bullmq/package.json").version} on Node.js ${process.versions.node}`,
    messages,
    bytes: messages * run.size,
    seconds,
    rate: messages / seconds,
    latency: {
      of: "ack from sent",
      p50_us: quantile(0.5),
      p90_us: quantile(0.9),
      p99_us: quantile(0.99),
      p999_us: quantile(0.999),
      max_us: quantile(1),
    },
    client_cpu_seconds: (user + system) / 1e6,
    client_cpu_us_per_message: (user + system) / messages,
    server: { pid: run.pid, cpu_seconds: server, cpu_us_per_message: (server * 1e6) / messages },
  };
  process.stdout.write(`${JSON.stringify(result)}\n`, () => process.exit(0));
}

main().catch(fail);
