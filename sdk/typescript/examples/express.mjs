// SPDX-License-Identifier: Apache-2.0

// An Express application that pushes a job for each order, and adds up the orders in a worker.

import express from "express";
import { connect } from "margay";

const client = await connect();
const orders = client.queue("shop-orders");
const totals = client.cache("shop-totals");
await orders.create({ shards: 1 });
await orders.createGroup("billing");
await totals.create({ shards: 1 });

const app = express().use(express.json());

app.post("/orders", async (request, response) => {
  const cents = request.body?.cents;
  if (!Number.isSafeInteger(cents)) return response.status(400).json({ error: "want cents" });
  const left = new AbortController();
  response.on("close", () => left.abort()); // ends the retries if the caller disconnects
  const { id } = await orders.push({ cents }, { signal: left.signal });
  return response.status(202).json({ id });
});

app.get("/total", async (_, response) => {
  response.json((await totals.get("cents"))?.json() ?? 0);
});

/** @param {import("margay").Message} message */
async function bill({ id, text, signal }) {
  // A job can run twice. The key makes it count once.
  await totals.increment("cents", JSON.parse(text).cents, { idempotencyKey: id, signal });
}

const server = app.listen(Number(process.env.PORT ?? 8080), "127.0.0.1", (error) => {
  if (error) throw error;
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  console.log(`http://127.0.0.1:${port}`);
});
const worker = orders.worker("billing", bill, { concurrency: 16, timeLimitMs: 60_000 });
process.once("SIGTERM", () => worker.stop());
await worker.run();
server.close();
