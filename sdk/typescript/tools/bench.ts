// SPDX-License-Identifier: Apache-2.0

// Measures how fast a worker with the default settings settles a backlog, on its own node. The
// argument is the number of messages.

import assert from "node:assert/strict";
import { Server } from "../test/harness.js";

const total = Number(process.argv[2] ?? 200_000);
const server = await new Server().start();
try {
  const queue = (await server.connect()).queue("bench");
  await queue.create();
  await queue.createGroup("g");
  for (let sent = 0; sent < total; sent += 1000) {
    await queue.pushBatch(Array(Math.min(1000, total - sent)).fill("x".repeat(128)));
  }
  let left = total;
  const worker = queue.worker("g", (message) => {
    if (message.value.length > 0 && --left === 0) void worker.stop();
  });
  const [began, before] = [performance.now(), process.cpuUsage()];
  await worker.run();
  const rate = Math.round((total / (performance.now() - began)) * 1000);
  const { user, system } = process.cpuUsage(before);
  assert.equal((await server.group("bench")).acked, total);
  console.log(
    `typescript: ${rate} messages/s, ${Math.round((user + system) / total)} µs of CPU each`,
  );
} finally {
  await server.close();
}
