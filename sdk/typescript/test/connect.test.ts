// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import dns from "node:dns";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { basename, delimiter, join } from "node:path";
import { after, test } from "node:test";
import tls from "node:tls";
import { promisify } from "node:util";
import { chromium } from "playwright-core";
import { readContext } from "../src/context.js";
import { connect } from "../src/node.js";
import { newName, Server } from "./harness.js";

const server = await new Server().start("--set", "gateway.origins=*");
after(() => server.close());

function save(data: string | Buffer) {
  const path = join(server.home, `${newName()}.yaml`);
  writeFileSync(path, data);
  return path;
}

const context = "addresses: [a:1]\nhttp: http://127.0.0.1:1\napi_key: mgk_secret\ntenant: 007\n";

test("a context is read as editors save it", () => {
  const fields = { http: "http://127.0.0.1:1", api_key: "mgk_secret", tenant: "007" };
  for (const data of [
    context,
    `\ufeff${context.replaceAll("\n", "\r\n")}`,
    Buffer.from(`\ufeff${context}`, "utf16le"),
    context.replaceAll(": ", ":\u00a0"),
    JSON.stringify(fields, null, "\t"),
  ]) {
    assert.deepEqual(readContext(save(data)), fields);
  }
});

test("a bad context names its fault but not the key", async () => {
  for (const [text, cause] of [
    ["", /key: value/],
    [`${context}tennant: a`, /line 5.*tennant/],
    [`${context}tenant: a`, /line 5/],
    ["api_key: [mgk_secret]", /single value/],
    ["api_key: 'mgk_secret", /line 1/],
    ["api_key mgk_secret: x", /line 1/],
  ] as const) {
    const named = (error: Error) => cause.test(error.message) && !/secret/.test(error.message);
    await assert.rejects(connect({ context: save(text) }), named);
  }
});

test("options override the environment, which overrides the context", async (t) => {
  const { env } = process;
  t.after(() => {
    process.env = env;
  });
  process.env = { XDG_CONFIG_HOME: server.home };
  await assert.rejects(connect(), /no gateway/);
  process.env = { XDG_CONFIG_HOME: join(server.home, ".config") };
  await (await connect()).stream("s").create();
  await (await connect({ context: "local" })).stream("s").publish("v");
  process.env = {
    MARGAY_CONTEXT: save(context),
    MARGAY_ADDRESS: `margay://b:7420,${server.url}/`,
    MARGAY_TOKEN: `${await server.run("token", "--output", "raw")}\n`,
  };
  await assert.rejects((await connect()).stream("s").publish("v"), { code: "not_found" });
  await (await connect({ tenant: "default" })).stream("s").publish("v");
  await assert.rejects(connect({ url: "http://gateway.example" }), /expose/);
  await connect({ url: "http://gateway.example", allowPlain: true });
});

test("https trusts the context's CA", async (t) => {
  await server.run("cert", "--dir", "certs", "--role", "gateway", "--host", "127.0.0.1", "web");
  const files = ["--tls-cert", "certs/web.crt", "--tls-key", "certs/web.key"];
  const { http } = await server.spawn("gateway", "--listen", "127.0.0.1:0", ...files);
  const { api_key } = readContext(server.context);
  const ca = readFileSync(join(server.home, "certs/ca.crt"), "utf8");
  const cache = (await connect({ context: save(JSON.stringify({ http, api_key, ca })) })).cache(
    "c",
  );
  const parsed = t.mock.method(tls, "createSecureContext");
  await cache.create();
  await cache.put("k", "v");
  for await (const change of await cache.watch()) if (change.text === "v") break;
  assert.equal(parsed.mock.callCount(), 0, "a connection parses the certificates again");
  const misnamed = {
    url: http.replace("127.0.0.1", "other.localhost"),
    token: api_key,
    ca: save(ca),
  };
  const loopback = [{ address: "127.0.0.1", family: 4 }];
  const lookup = t.mock.method(dns, "lookup", (_: string, __: object, done: CallableFunction) =>
    done(null, loopback),
  );
  await assert.rejects((await connect(misnamed)).cache("c").get("k"), /ALTNAME_INVALID/);
  lookup.mock.restore();
  const untrusting = await connect({ url: http, token: api_key });
  const refused = { code: "unavailable", retryable: false, mayHaveHappened: false };
  await assert.rejects(untrusting.cache("c").put("k", "v"), refused);
  const closed = createServer().listen(0, "127.0.0.1");
  await once(closed, "listening");
  const dead = `https://127.0.0.1:${(closed.address() as AddressInfo).port}`;
  await once(closed.close(), "close");
  const halfDown = await connect({ url: `${http},${dead}`, token: api_key });
  await assert.rejects(halfDown.cache("c").put("k", "v"), /ECONNREFUSED.*also.*(CERT|VERIFY)/);

  // The context has another cluster's CA, and the variable has this gateway's.
  await server.run("cert", "--dir", "foreign", "--role", "gateway", "web");
  const foreign = readFileSync(join(server.home, "foreign/ca.crt"), "utf8");
  const env = {
    MARGAY_CONTEXT: save(JSON.stringify({ http, api_key, ca: foreign })),
    NODE_EXTRA_CA_CERTS: join(server.home, "certs/ca.crt"),
  };
  const program = 'import("margay").then((m) => m.connect()).then((c) => c.cache("c").get("k"))';
  const options = { env, cwd: join(import.meta.dirname, "..") };
  await promisify(execFile)(process.execPath, ["-e", program], options);

  // The system has this gateway's CA. OpenSSL takes the system's certificates from SSL_CERT_FILE.
  const system = {
    MARGAY_CONTEXT: env.MARGAY_CONTEXT,
    MARGAY_ADDRESS: http,
    SSL_CERT_FILE: env.NODE_EXTRA_CA_CERTS,
  };
  await promisify(execFile)(process.execPath, ["--use-system-ca", "-e", program], {
    ...options,
    env: system,
  });
});

test("a dispatcher that the program has set uses HTTP/1.1, though it could use HTTP/2", async (t) => {
  await server.run("cert", "--dir", "h2", "--role", "gateway", "--host", "127.0.0.1", "web");
  const files = ["--tls-cert", "h2/web.crt", "--tls-key", "h2/web.key"];
  const { http } = await server.spawn("gateway", "--listen", "127.0.0.1:0", ...files);
  const { Agent, getGlobalDispatcher, setGlobalDispatcher } = await import("undici");
  const before = getGlobalDispatcher();
  t.after(() => setGlobalDispatcher(before));
  setGlobalDispatcher(new Agent({ connect: { ca: readFileSync(join(server.home, "h2/ca.crt")) } }));
  const dials = t.mock.method(tls, "connect");
  const protocols = () => new Set(dials.mock.calls.map(({ result }) => result?.alpnProtocol));

  const client = await connect({ url: http, token: readContext(server.context).api_key });
  const cache = client.cache(newName());
  await cache.create();
  await cache.put("k", "v");
  for await (const change of await cache.watch()) if (change.text === "v") break;
  assert.deepEqual(protocols(), new Set(["http/1.1"]));
  await (await fetch(http)).arrayBuffer();
  assert.ok(protocols().has("h2"), "the gateway must offer HTTP/2 for this test to show anything");
});

test("the built package works in a browser, from another origin", async (t) => {
  const client = await server.connect();
  await client.cache("flags").create();
  await client.queue("jobs").create();
  const site = createServer((request, response) => {
    const file = join(import.meta.dirname, "../dist", basename(request.url ?? ""));
    const script = file.endsWith(".js");
    response.setHeader("Content-Type", script ? "text/javascript" : "text/html");
    response.end(script ? readFileSync(file) : "<!doctype html>");
  });
  await once(site.listen(0, "127.0.0.1"), "listening");
  t.after(() => site.close());
  const installed = process.env.PATH?.split(delimiter).map((dir) => join(dir, "chromium"));
  const executablePath = process.env.CHROMIUM ?? installed?.find(existsSync);
  const browser = await chromium.launch({
    executablePath,
    args: ["--disable-gpu", "--disable-quic"],
  });
  t.after(() => browser.close());
  const page = await browser.newPage();
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
  const options = { url: server.url, token: await server.run("token", "--output", "raw") };
  const seen = await page.evaluate(`(async () => {
    const client = new (await import("/index.js")).Client(${JSON.stringify(options)});
    const flags = client.cache("flags"), jobs = client.queue("jobs");
    const changes = await flags.watch({ snapshot: false });
    const seen = [await flags.get("../größe"), await flags.compareAndSet("../größe", "on", { version: 0 })];
    for await (const change of changes) if (seen.push(change.key)) break;
    await jobs.push(Uint8Array.of(255));
    const fresh = new client.constructor(${JSON.stringify(options)}); // it knows no gateway's clock yet
    seen.push(...(await fresh.queue("jobs").pushBatch([{ value: "later", delayMs: 1e7 }])).ids);
    const handle = (message) => { seen.push(message.value[0]); worker.stop(); };
    const worker = jobs.worker("g", handle, { createGroup: true });
    await worker.run();
    return seen;
  })()`);
  assert.deepEqual(seen, [undefined, 1, "../größe", "0/1", 255]);
  assert.equal((await server.group("jobs")).acked, 1);

  const outcomes = await page.evaluate(`(async () => {
    const flags = new (await import("/index.js")).Client(${JSON.stringify({ ...options, retryForMs: 0 })}).cache("flags");
    const put = () => flags.put("k", "v").then(() => "stored", (error) => error.message);
    const watches = await Promise.all(Array.from({ length: 6 }, () => flags.watch()));
    const refusal = await put();
    await watches[0].close();
    return [refusal, await put()];
  })()`);
  assert.match(String(outcomes), /^too_many: .* HTTP\/2.*,stored$/);
});
