// SPDX-License-Identifier: Apache-2.0

// How a worker keeps its temporary group, and reports that its group is gone. The gateways are stand-ins.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeepAlive } from "../src/keep-alive.js";
import { Client } from "../src/node.js";
import { Session } from "../src/session.js";
import { eventually, patienceMs } from "./harness.js";

const [first, second] = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
const options = { url: `${first},${second}`, token: "t", onWarning: () => {} };

const respond = (body: object, status = 200) =>
  Response.json(body, { status, headers: { "Margay-Time": String(Date.now()) } });

const notFound = () =>
  respond({ status: 404, code: "not_found", class: "fatal", detail: "missing" }, 404);

for (const during of ["receive", "job", "settlement"]) {
  test(`a keep-alive moves on from a gateway that froze during a ${during}`, async (t) => {
    let thaw = () => {};
    const thawed = new Promise<void>((resolve) => {
      thaw = resolve;
    });
    const message = { shard: 0, offset: 0, id: "0/0", attempt: 1, receipt: "r", value: "" };
    const list = { items: [], expires_in_ms: 3_600_000, ack_wait_ms: 3_600_000 };
    const beforeFreeze = new Set(during === "receive" ? ["keep-alive"] : ["keep-alive", "receive"]);
    let kept = 0;
    const gateway: typeof fetch = async (url, init) => {
      const { origin, pathname } = new URL(String(url));
      const route = pathname.replace(/.*\//, "");
      const early = beforeFreeze.delete(route);
      if (!early && (origin === first || route !== "keep-alive")) {
        await new Promise((resolve, reject) => {
          void thawed.then(resolve);
          init?.signal?.addEventListener("abort", () => reject(init.signal?.reason));
        });
      }
      if (route !== "keep-alive") return respond({ ...list, items: early ? [message] : [] });
      if (origin === second) kept++;
      return respond({ delete_after_ms: 1000 });
    };
    const client = new Client({ ...options, fetch: gateway, timeoutMs: 10 * patienceMs });
    const worker = client.queue("q").worker("g", () => (during === "job" ? thawed : undefined));
    void worker.run();
    t.after(() => {
      thaw();
      return worker.stop();
    });
    await eventually(() => kept >= 2);
  });
}

test("when a keep-alive is due", async () => {
  let next = notFound;
  const session = new Session({ ...options, fetch: async () => next() });
  const keepAlive = new KeepAlive(session, "/g");
  const dueAfter = async (now: number, response: () => Response) => {
    next = response;
    await keepAlive.send(now);
    return keepAlive.due;
  };
  const dueAfterReceive = (sent: number) => {
    keepAlive.received(sent);
    return keepAlive.due;
  };
  const failing = () => new Response("bad gateway", { status: 502 });

  assert.equal(await dueAfter(0, notFound), 60_000);
  assert.equal(session.gateways.url, first);
  assert.equal(dueAfterReceive(1000), 60_000);
  assert.equal(await dueAfter(2000, failing), 3000);
  assert.equal(await dueAfter(3000, failing), 5000);

  assert.equal(await dueAfter(5000, () => respond({ delete_after_ms: 0 })), 65_000);
  assert.equal(dueAfterReceive(6000), 65_000);

  assert.equal(await dueAfter(65_000, () => respond({ delete_after_ms: 16_000 })), 69_000);
  assert.equal(dueAfterReceive(68_000), 72_000);
  assert.equal(dueAfterReceive(124_000), 125_000, "the setting may have changed");
  const used = session.gateways.url;
  assert.equal(await dueAfter(125_000, failing), 126_000);
  assert.notEqual(session.gateways.url, used);
});

test("a deleted group is reported", async () => {
  const run = (receives: number) => {
    const gateway: typeof fetch = async (url) =>
      String(url).includes("/receive") && receives-- > 0 ? respond({ items: [] }) : notFound();
    const queue = new Client({ ...options, fetch: gateway }).queue("q");
    return queue.worker("g", () => {}).run();
  };
  await assert.rejects(run(0), { code: "not_found", message: "not_found: missing" });
  const message = /was deleted while this worker ran, so messages may have been missed/;
  await assert.rejects(run(1), { code: "not_found", message });
});
