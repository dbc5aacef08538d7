// SPDX-License-Identifier: Apache-2.0

// These servers only pretend to be gateways.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { Client } from "../src/node.js";

type Respond = (response: ServerResponse) => unknown;

async function serve(t: TestContext, respond: Respond) {
  const server = createServer((_, response) => respond(response));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const value = (text: string) => (r: ServerResponse) => r.setHeader("Margay-Version", 1).end(text);

const problem =
  (status: number, code: string, kind: string, detail: string) => (r: ServerResponse) =>
    r
      .writeHead(status, { "Retry-After": 3600 })
      .end(JSON.stringify({ status, code, class: kind, detail }));

const noGateway = problem(404, "not_found", "fatal", "no such path");
const cacheAt = (...urls: string[]) => new Client({ url: urls.join(), token: "t" }).cache("c");

test("the response to another request is not returned", async (t) => {
  let asked = 0;
  const url = await serve(t, (r) =>
    asked++ === 0 ? value("wrong")(r.setHeader("Margay-Echo", "other")) : value("right")(r),
  );
  assert.equal((await cacheAt(url).get("k"))?.text, "right");
});

for (const [name, refuse] of Object.entries<Respond>({
  "is stopping": problem(503, "shutting_down", "refused", "the gateway is shutting down"),
  "is cut off": problem(503, "unavailable", "refused", "no broker responds"),
  "is a control plane": noGateway,
  "is a proxy without a gateway": (r) => r.writeHead(502).end(),
})) {
  test(`a client leaves an address that ${name}`, async (t) => {
    let asked = 0;
    const cache = cacheAt(await serve(t, (r) => ++asked && refuse(r)), await serve(t, value("v")));
    const got = [await cache.get("k"), await cache.get("k")];
    assert.deepEqual([got[0]?.text, got[1]?.text, asked], ["v", "v", 1]);
  });
}

test("another server's page is not a key's value", async (t) => {
  const cache = cacheAt(await serve(t, (response) => response.end("<html>")));
  await assert.rejects(cache.get("k"), { code: "protocol" });
});

test("control planes alone fail at once", async (t) => {
  const cache = cacheAt(await serve(t, noGateway), await serve(t, noGateway));
  await assert.rejects(cache.get("k"), { code: "not_found", retryable: false });
});
