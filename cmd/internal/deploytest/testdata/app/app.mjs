// SPDX-License-Identifier: Apache-2.0

// Passes its argument through a queue to the stream "orders", with nothing but MARGAY_CONTEXT.

import { connect } from "../../../../../sdk/typescript/dist/node.js";

const client = await connect();
const jobs = client.queue(process.argv[2]);
await jobs.create();
await jobs.push(process.argv[2]);

async function forward(message) {
  await client.stream("orders").publish(message.text);
  worker.stop();
}

const worker = jobs.worker("forwarders", forward, { createGroup: true });
await worker.run();
