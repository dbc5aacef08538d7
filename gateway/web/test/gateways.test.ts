// SPDX-License-Identifier: Apache-2.0

// The console of separate gateways, in front of a cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import { after, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const margay = new Margay();
let ui: Browser;
let gateway: string;

const startGateway = () => margay.serve("gateway --listen 127.0.0.1:0 --output raw");
const linkAt = (url: string) => margay.run("console --output raw --gateway", url);

/** Starts a load balancer without affinity, which sends each request to the next of its targets. */
async function startBalancer(targets: string[]) {
  let requests = 0;
  const server = createServer((incoming, outgoing) => {
    const { method, headers, url } = incoming;
    const target = targets[requests++ % targets.length];
    const forwarded = request(`${target}${url}`, { method, headers }, (response) => {
      // The browser has left, and pipeline would throw.
      if (outgoing.destroyed) return void response.destroy();
      outgoing.writeHead(response.statusCode ?? 502, response.headers);
      pipeline(response, outgoing, () => {});
    });
    forwarded.on("error", () => outgoing.destroy());
    incoming.pipe(forwarded);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const close = () => server.close().closeAllConnections();
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, close };
}

before(async () => {
  ui = await Browser.launch();
  await margay.run("cluster up");
  gateway = await startGateway();
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("keeps a session at two gateways behind one address, until its own is gone", async (t) => {
  const targets = [gateway, await startGateway()];
  const balancer = await startBalancer(targets);
  t.after(balancer.close);
  await margay.run("cache create flags");
  await ui.page.goto(await linkAt(gateway).then((link) => link.replace(gateway, balancer.url)));
  await ui.see("Shards serving");
  await ui.go("caches/default/default/flags");
  for (let i = 0; i < 4; i++) {
    targets.reverse(); // a page may make an even number of requests
    await ui.page.reload();
    await ui.act("Add key", { Key: `k${i}`, Value: "v" });
  }
  assert.equal((await margay.read(`${base}/caches/flags/keys`)).items.length, 4);

  targets.splice(targets.indexOf(gateway), 1);
  await ui.page.reload();
  await ui.see("The session has ended: its gateway has restarted");
  ui.expectClean(/status of 421/);
});

test("ends a session whose key expires, and returns to its page after a sign-in", async () => {
  const createKey = async (name: string, expires_in: string) => {
    const spec = { name, expires_in, grants: [{ actions: ["*"], resource: "*" }] };
    const key = await margay.api("POST", "/v1/tenants/default/keys", JSON.stringify(spec));
    return JSON.parse(String(key)).secret;
  };
  await margay.run("cache create drafts");
  await ui.page.goto(`${gateway}/#/caches/default/default/drafts`);
  await ui.see("to the Margay console");
  await ui.submit({ "API key or token": await createKey("brief", "15s") });
  await ui.button("Add key").click();
  await ui.see("The session has ended");
  assert.equal(await ui.page.locator("dialog").count(), 0);
  await ui.submit({ "API key or token": await createKey("lasting", "1h") });
  await ui.see("No keys yet");
  ui.expectClean(/status of 401/);
});

test("ends a session whose cookie has expired", async (t) => {
  await ui.page.goto("about:blank");
  await ui.page.goto(await linkAt(gateway));
  await ui.see("Shards serving");
  const [cookie] = await ui.page.context().cookies(`${gateway}/console/session`);
  assert.equal(Math.round(((cookie?.expires ?? 0) - Date.now() / 1000) / 3600), 12);
  // The browser expires cookies by the machine's clock, and not by the page's.
  await ui.page.context().clearCookies();
  await ui.page.clock.setSystemTime(Date.now() + 12 * 3600_000);
  t.after(() => ui.page.clock.setSystemTime(Date.now()));
  await ui.see("The session has ended");
  ui.expectClean(/status of 401/);
});

test("changes no dead letter while a shard is unavailable, and says what is missing", async () => {
  const queue = `${base}/queues/mail`;
  await margay.run("queue create mail --shards 3 --replicas 1");
  await margay.run("group create mail g");
  for (let i = 0; i < 6; i++) await margay.fail(queue, 5, "bad deploy");
  const dead = async () => (await margay.read(`${base}/logs/mail/groups/g`)).dead;
  const { items } = await margay.read(`${base}/logs/mail/shards`);
  const { leader } = items[2];
  await ui.page.goto("about:blank");
  await ui.page.goto(await linkAt(gateway));
  await ui.see("Shards serving");
  await ui.go("queues/default/default/mail/dead-letters");
  await ui.button("Discard all").click();
  await margay.run("cluster kill", leader);
  await ui.submit();
  assert.match(await ui.page.locator("dialog [role=alert]").innerText(), /shard \d/);
  await ui.shoot("unavailable-count");
  await ui.button("Close").click();
  await ui.follow("Browse");
  await ui.see(/some shards are unavailable: .*shard 2/);

  await margay.run("cluster start", leader);
  await ui.follow("Dead letters");
  await ui.button("Discard all").click();
  assert.equal(await dead(), 30);
  await ui.submit();
  await ui.confirm("30 dead letters of g");
  assert.equal(await dead(), 0);
  ui.expectClean(/status of 50[34]/);
});

test("names the shard that a live tail lacks, and shows the records of the others", async () => {
  await margay.run("stream create halved --shards 2 --replicas 1");
  const { items } = await margay.read(`${base}/logs/halved/shards`);
  assert.notEqual(items[0].leader, items[1].leader);
  const keys: string[] = []; // by shard
  for (let i = 0; !keys[0] || !keys[1]; i++)
    keys[JSON.parse(await margay.run(`pub halved earlier --key k${i} -o json`)).shard] = `k${i}`;
  await ui.page.goto("about:blank");
  await ui.page.goto(await linkAt(gateway));
  await ui.see("Shards serving");
  await margay.run("cluster kill", items[1].leader);
  await ui.go("streams/default/default/halved/live-tail");
  await ui.see(/some shards are unavailable: shard 1/);
  await ui.see(/^live$/);
  await margay.run(`pub halved still-here --key ${keys[0]}`);
  await ui.cell(ui.rows("Newest records"), "still-here");

  await margay.run("cluster start", items[1].leader);
  await ui.page.getByText("some shards are unavailable").waitFor({ state: "detached" });
  await margay.run(`pub halved back-again --key ${keys[1]}`);
  await ui.cell(ui.rows("Newest records"), "back-again");
  ui.expectClean(/status of 50[34]/);
});
