// SPDX-License-Identifier: Apache-2.0

// A worker starts a prefetched message only after its extension has succeeded.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Client, type WorkerOptions } from "../src/node.js";
import { eventually } from "./harness.js";

const prefetched = { prefetched: true };
const onDemand = { prefetched: true, on_demand: true };

/**
 * Runs a worker that receives messages "0", "1" and so on. It returns the starts of its handler, and its
 * settlements in the order of their responses. The gateway refuses the extension of a cancelled message.
 */
async function events(messages: object[], options: WorkerOptions & { cancelled?: string } = {}) {
  const { cancelled, ...workerOptions } = options;
  const seen: string[] = [];
  const items = messages.map((fields, i) => ({ receipt: `${i}`, value: `${i}`, ...fields }));
  const gateway: typeof fetch = async (url, init) => {
    if (String(url).includes("/keep-alive")) return Response.json({ delete_after_ms: 0 });
    await sleep(5);
    if (String(url).includes("/receive")) {
      return Response.json({ items: items.splice(0), expires_in_ms: 60_000, ack_wait_ms: 60_000 });
    }
    const sent: { action: string; receipt: string }[] = JSON.parse(String(init?.body)).items;
    seen.push(sent.map(({ action, receipt }) => `${action} ${receipt}`).join(", "));
    const index = sent.findIndex(({ receipt }) => receipt === cancelled);
    if (index < 0) return Response.json({});
    const errors = [{ path: `items[${index}]`, message: "no_longer_owner" }];
    const headers = { "Content-Type": "application/problem+json" };
    return Response.json({ code: "no_longer_owner", errors }, { status: 409, headers });
  };
  const queue = new Client({ url: "http://127.0.0.1:1", token: "t", fetch: gateway }).queue("q");
  const worker = queue.worker("g", ({ text }) => seen.push(`run ${text}`), workerOptions);
  void worker.run();
  await eventually(() => seen.includes(`run ${messages.length - 1}`));
  await worker.stop();
  return seen;
}

for (const rate of [undefined, 1000]) {
  test(`a message on demand is extended for a free handler, with rate ${rate}`, async () => {
    assert.deepEqual(await events([onDemand, onDemand], { rate }), [
      "extend 0",
      "run 0",
      "ack 0, extend 1",
      "run 1",
      "ack 1",
    ]);
  });
}

test("a last attempt is settled before its handler starts another message", async () => {
  assert.deepEqual(await events([onDemand, {}]), ["extend 0", "run 0", "ack 0", "run 1", "ack 1"]);
});

test("a message whose extension is refused never starts", async () => {
  const seen = await events([prefetched, prefetched], { cancelled: "0" });
  assert.deepEqual(seen, ["extend 0", "extend 1", "run 1", "ack 1"]);
});

const roundTripMs = 50;

/** A worker in virtual time. Its gateway is `roundTripMs` away, and has an endless backlog. */
function distant(t: TestContext, concurrency: number, durationMs: number, fields?: object) {
  const state = { now: 0, durationMs, finished: 0, released: 0 };
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const realNow = performance.now;
  performance.now = () => state.now; // a mock would record each call
  const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
  let receipts = 0;
  const gateway: typeof fetch = async (url, init) => {
    const { pathname, searchParams } = new URL(String(url));
    await pause(roundTripMs);
    if (pathname.endsWith("/keep-alive")) return Response.json({ delete_after_ms: 0 });
    if (pathname.endsWith("/settle")) {
      state.released += String(init?.body).split('"release"').length - 1;
      return Response.json({});
    }
    const items = Array.from({ length: Number(searchParams.get("max")) }, (_, i) => ({
      receipt: `${receipts++}`,
      prefetched: i >= Number(searchParams.get("start_window")),
      ...fields,
    }));
    return Response.json({ items, expires_in_ms: 30_000, ack_wait_ms: 30_000 });
  };
  let starts = 0;
  const handler = async () => {
    const spread = 0.5 + ((starts++ * 7) % 11) / 10;
    if (state.durationMs > 0) await pause(Math.round(state.durationMs * spread));
    state.finished++;
  };
  const queue = new Client({ url: "http://127.0.0.1:1", token: "t", fetch: gateway }).queue("q");
  const worker = queue.worker("g", handler, { concurrency });
  void worker.run();

  const until = async (done: () => boolean) => {
    while (!done()) {
      await setImmediate();
      state.now++;
      t.mock.timers.tick(1);
    }
  };
  t.after(async () => {
    let stopped = false;
    void worker.stop().then(() => {
      stopped = true;
    });
    await until(() => stopped);
    performance.now = realNow;
  });
  return {
    state,
    /** Finishes so many more jobs, and returns the milliseconds that they took. */
    async run(jobs: number) {
      const began = state.now;
      const goal = state.finished + jobs;
      await until(() => state.finished >= goal);
      return state.now - began;
    },
  };
}

for (const concurrency of [1, 8]) {
  for (const durationMs of [2, 200]) {
    test(`a start on demand costs ${concurrency} handlers of ${durationMs} ms one round trip`, async (t) => {
      const worker = distant(t, concurrency, durationMs, onDemand);
      await worker.run(5 * concurrency);
      const turns = 44;
      const roundTrips =
        ((await worker.run(turns * concurrency)) / turns - durationMs) / roundTripMs;
      assert.equal(worker.state.released, 0);
      assert.ok(roundTrips < 1.35, `${roundTrips} round trips`);
    });
  }
}

test("long jobs leave their successors to other workers", async (t) => {
  const worker = distant(t, 1, 200, onDemand);
  await worker.run(5);
  worker.state.durationMs = 10_000;
  await worker.run(2);
  assert.ok(worker.state.released <= 4, `${worker.state.released} messages were released`);
});

test("quick jobs are not limited to 256 for each round trip", async (t) => {
  const worker = distant(t, 1, 0);
  await worker.run(10_000);
  const roundTrips = (await worker.run(10_000)) / roundTripMs;
  assert.ok(roundTrips < 15, `${roundTrips} round trips`);
});
