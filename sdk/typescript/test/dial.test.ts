// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import dns from "node:dns";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { connector } from "../src/dial.js";
import { Client } from "../src/node.js";

/** One dial of the cases that the Go and Python dialers run too. The file explains its fields. */
interface Step {
  port?: number;
  resolver: string | string[];
  after_ms?: number;
  tried: string[];
  want: string;
  at_ms?: number;
}

const file = new URL("../../../wire/netdial/testdata/cases.json", import.meta.url);
const table: { addresses: Record<string, string>; cases: Record<string, Step[]> } = JSON.parse(
  readFileSync(file, "utf8"),
);
const names = new Map(Object.entries(table.addresses).map(([name, ip]) => [ip, name]));
const results: Record<string, string> = {
  ECONNREFUSED: "refused",
  ETIMEDOUT: "timeout",
  ENOTFOUND: "not_found",
  EAI_AGAIN: "no_answer",
};
const tickMs = 50;

const failure = (code: string) => Object.assign(new Error(code), { code });

/** A socket whose address decides how it connects. */
class FakeSocket extends EventEmitter {
  #timer?: NodeJS.Timeout;

  constructor(readonly name: string) {
    super();
    if (name === "closed") queueMicrotask(() => this.destroy(failure("ECONNREFUSED")));
    else if (name === "slow") setTimeout(() => this.emit("connect"), 600);
    else if (name !== "silent") queueMicrotask(() => this.emit("connect"));
  }

  setTimeout(ms: number, expired?: () => void) {
    clearTimeout(this.#timer);
    this.#timer = expired && setTimeout(expired, ms);
  }

  destroy(error?: Error) {
    this.setTimeout(0);
    if (error) this.emit("error", error);
    this.removeAllListeners("connect");
  }
}

/** Answers as Node does with glibc. Even a silent resolver's lookup ends at some time. */
function lookUp({ resolver, after_ms = 0 }: Step, done: CallableFunction) {
  const answer = () => {
    if (typeof resolver === "string") {
      return done(failure(/^(not_found|no_address)$/.test(resolver) ? "ENOTFOUND" : "EAI_AGAIN"));
    }
    const ips = resolver.map((name) => String(table.addresses[name]));
    const found = ips.map((address) => ({ address, family: net.isIP(address) }));
    done(null, found);
  };
  const delay = resolver === "silent" ? 45_000 : after_ms;
  if (delay) setTimeout(answer, delay);
  else answer();
}

async function checkDial(t: TestContext, hostname: string, step: Step) {
  const port = step.port ?? 443;
  const tried: string[] = [];
  const lookup = t.mock.method(dns, "lookup", (_: string, __: object, done: CallableFunction) =>
    lookUp(step, done),
  );
  const connect = t.mock.method(net, "connect", (to: net.TcpNetConnectOpts) => {
    const name = String(names.get(String(to.host)));
    tried.push(to.port === port ? name : `${name} at another port`);
    return new FakeSocket(name);
  });
  let now = 0;
  let got: object | undefined;
  connector()({ protocol: "http:", hostname, port: String(port) }, (error, socket) => {
    const code = String((error as NodeJS.ErrnoException | null)?.code);
    const want = error ? results[code] : (socket as unknown as FakeSocket).name;
    got = { want, tried, at_ms: step.at_ms === undefined ? undefined : now };
  });
  while (now < 60_000) {
    await settle();
    now += tickMs;
    t.mock.timers.tick(tickMs);
  }
  lookup.mock.restore();
  connect.mock.restore();
  assert.deepEqual(got, { want: step.want, tried: step.tried, at_ms: step.at_ms });
}

for (const [i, [name, steps]] of Object.entries(table.cases).entries()) {
  test(`shared case: ${name}`, async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    for (const step of steps) await checkDial(t, `host${i}.invalid`, step);
  });
}

test("the dialer is used with Node's own dispatcher, unless that has options", async (t) => {
  const server = createServer((_, r) => {
    r.writeHead(200, { "Margay-Version": 1, Connection: "close" }).end("v");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const url = `http://gateway.localhost:${(server.address() as net.AddressInfo).port}`;
  const cache = new Client({ url, token: "t", allowPlain: true, retryForMs: 0 }).cache("c");

  new Headers(); // makes Node load its fetch
  const key = Symbol.for("undici.globalDispatcher.2");
  const original = Reflect.get(globalThis, key);
  const use = (agent: unknown) => Reflect.set(globalThis, key, agent);
  t.after(() => use(original));
  const Agent = original.constructor;

  let failing = false;
  t.mock.method(dns, "lookup", (_: string, __: object, done: CallableFunction) =>
    lookUp({ resolver: failing ? "failure" : ["live"], tried: [], want: "" }, done),
  );
  use(new Agent());
  assert.equal((await cache.get("k"))?.text, "v");
  failing = true;
  assert.equal((await cache.get("k"))?.text, "v");
  use(new Agent({ connections: 1 }));
  await assert.rejects(cache.get("k"), /EAI_AGAIN/);
});
