// SPDX-License-Identifier: Apache-2.0

import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { connect } from "margay";

const client = await connect();
const jobs = client.queue("reports");
const results = client.cache("report-results");

// Every instance declares these at its start. With the same settings, nothing changes.
await jobs.create();
await jobs.createGroup("writers", { maxAttempts: 3 });
await jobs.createSchedule(
  "nightly",
  { topic: "sales" },
  { cron: "0 3 * * *", zone: "Europe/Berlin" },
);
await results.create({ ttlMs: 2 * 86_400_000 });

/** @param {import("margay").Message} message */
async function writeReport(message) {
  const key = message.schedule ?? message.id; // a schedule's key holds its latest report
  await results.put(key, { state: "running" });
  const { topic } = /** @type {{ topic: string }} */ (message.json());
  const report = `all about ${topic}`; // an exception makes it retry
  await results.put(key, { state: "done", report });
}

/**
 * Pushes a job for a topic, and responds with its id.
 * @param {string} topic
 * @param {import("node:http").ServerResponse} response
 */
async function order(topic, response) {
  const job = await jobs.push({ topic });
  await results.compareAndSet(job.id, { state: "queued" }, { version: 0 }); // unless it has begun
  response.writeHead(202).write(`${job.id}\n`);
}

/**
 * Sends a job's state, and then each change, until the job is done.
 * @param {string} key
 * @param {import("node:http").ServerResponse} response
 */
async function follow(key, response) {
  if (!key || !(await results.get(key))) return void response.writeHead(404);
  const changes = await results.watch({ key });
  response.once("close", () => changes.close());
  for await (const change of changes) {
    if (change.kind === "expired" || change.kind === "deleted") return;
    if (change.kind !== "put") continue;
    response.write(`${change.text}\n`);
    if (JSON.parse(change.text).state === "done") return;
  }
}

const web = createServer(async (request, response) => {
  try {
    if (request.method === "POST") await order(await text(request), response);
    else await follow(request.url?.slice(1) ?? "", response);
  } catch (error) {
    console.error(error);
    response.statusCode = 503;
  }
  response.end();
});
await once(web.listen(Number(process.env.PORT ?? 8080), "127.0.0.1"), "listening");
const worker = jobs.worker("writers", writeReport, { concurrency: 4 });
process.once("SIGTERM", () => worker.stop());
console.log(
  `http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (web.address()).port}`,
);
await worker.run();
web.close();
web.closeAllConnections();
