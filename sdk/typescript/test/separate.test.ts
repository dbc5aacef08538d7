// SPDX-License-Identifier: Apache-2.0

// A cluster with a separate control plane, whose contexts list no gateway.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { eventually, Server } from "./harness.js";

test("a context alone leads to the gateway", async (t) => {
  const [site, plane] = [new Server(), new Server()];
  plane.options.cwd = site.home;
  t.after(() => plane.close().then(() => site.close()));
  const run = (args: string) => site.run(...args.split(" "));
  const start = (owner: Server, args: string) => owner.spawn(...args.split(/\s+/));

  await run("cert cp1 b1 web");
  const free = "127.0.0.1:0";
  const instance = "controlplane --data catalog --write-context admin.yaml --listen";
  const { http } = await start(plane, `${instance} ${free}`);
  const { address } = await start(
    site,
    `broker --name b1 --certs certs --data b1 --controlplane ${http}
      --listen ${free} --http ${free} --peer-listen ${free}`,
  );
  const gateway = await start(
    site,
    `gateway --brokers ${address} --controlplane ${http} --ca certs/ca.crt
      --listen ${free} --tls-cert certs/web.crt --tls-key certs/web.key`,
  );
  await eventually(() => run("--context admin.yaml cache create c").catch(() => false));
  await run("--context admin.yaml key create app --grant *:* --context-out app.yaml");
  await run("--context admin.yaml queue create q");
  const client = await site.connect({ context: join(site.home, "app.yaml") });
  const cache = client.cache("c");
  await client.queue("q").purge(); // the control plane serves this itself, but is no gateway
  await assert.rejects(cache.get("k"), /--gateways/);

  await plane.kill("SIGTERM");
  const broken = createServer((socket) => socket.destroy());
  await once(broken.listen(0, "127.0.0.1"), "listening");
  t.after(() => broken.close());
  const dead = `https://127.0.0.1:${(broken.address() as AddressInfo).port}`;
  await start(plane, `${instance} ${new URL(http).host} --gateways ${dead},${gateway.http}`);
  // The second call is refused after the first has replaced the addresses.
  await Promise.all([cache.put("k", "v"), cache.get("other")]);
  assert.equal((await cache.get("k"))?.text, "v");
});
