// SPDX-License-Identifier: Apache-2.0

import { connect } from "margay";

const jobs = (await connect()).queue("jobs");
await jobs.create();
await jobs.push({ image: 42 });

/** @param {import("margay").Message} message */
async function resize(message) {
  console.log("resizing", message.json()); // an exception makes it retry
}

const worker = jobs.worker("resizers", resize, { concurrency: 8, createGroup: true });
process.once("SIGTERM", () => worker.stop());
await worker.run();
