// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createConnection, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { readContext } from "../src/context.js";
import { type ConnectOptions, connect } from "../src/node.js";

export const binary =
  process.env.MARGAY_TEST_BINARY || join(import.meta.dirname, "../../../bin/margay");
const joined = Boolean(process.env.MARGAY_TEST_JOINED);
export const patienceMs = 120_000; // only a failing test waits this long

for (const name of Object.keys(process.env)) {
  if (/^(MARGAY|XDG)_/.test(name)) delete process.env[name];
}

export async function eventually(condition: () => unknown, everyMs = 50) {
  for (const end = Date.now() + patienceMs; !(await condition()); await sleep(everyMs)) {
    assert.ok(Date.now() < end, `timed out: ${condition}`);
  }
}

export const newName = () => `t${crypto.randomUUID().slice(0, 8)}`;

/** Takes items without closing the iterator. */
export async function take<T>(items: AsyncIterator<T>, count = Infinity): Promise<T[]> {
  const taken: T[] = [];
  while (taken.length < count) {
    const next = await items.next();
    if (next.done) break;
    taken.push(next.value);
  }
  return taken;
}

/** A real `margay serve` with its own home directory. It keeps its ports across restarts. */
export class Server {
  readonly home = mkdtempSync(join(tmpdir(), "margay-sdk-"));
  context = join(this.home, "data/context.yaml");
  readonly options = { cwd: this.home, env: { HOME: this.home } };
  url = "";
  #ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
  #children: ChildProcess[] = [];

  async start(...flags: string[]) {
    // By default, these ports of a joined node would follow from the one that is now fixed.
    for (const port of ["control", "peer"])
      flags.push("--set", `cluster.${port}_listen=127.0.0.1:0`);
    const ready = await this.spawn("serve", "--data", "data", ...this.#ports, ...flags);
    this.url = ready.http;
    this.#ports = ["--listen", new URL(ready.address).host, "--http", new URL(ready.http).host];
    return this;
  }

  get pid() {
    return this.#children[0]?.pid;
  }

  /** Starts a server and returns what it prints once it is ready. */
  async spawn(...args: string[]): Promise<{ address: string; http: string }> {
    for (const end = Date.now() + patienceMs; ; await sleep(500)) {
      const child = spawn(binary, [...args, "--output", "json"], this.options);
      const closed = once(child, "close");
      this.#children.push(child);
      let log = "";
      child.stderr.on("data", (text) => {
        log += text;
      });
      for await (const line of createInterface(child.stdout)) return JSON.parse(line);
      await closed;
      this.#children = this.#children.filter((other) => other !== child);
      // While the server was down, the system may have given its port to a client's socket.
      assert.ok(log.includes("address already in use") && Date.now() < end, log);
    }
  }

  async kill(signal: NodeJS.Signals = "SIGKILL") {
    for (const child of this.#children.splice(0)) {
      if (child.kill(signal)) await once(child, "exit");
    }
  }

  async close() {
    await this.kill();
    rmSync(this.home, { recursive: true });
  }

  connect = (options: ConnectOptions = {}) => {
    const plain = options.fetch && { url: this.url }; // a test's own fetch lacks the context's CA
    return connect({ context: this.context, onWarning: () => {}, ...plain, ...options });
  };

  async run(...args: string[]): Promise<string> {
    const all = ["--timeout", "60s", ...args];
    return (await promisify(execFile)(binary, all, this.options)).stdout.trim();
  }

  /** Returns a group's counts and totals. */
  async group(queue: string, group = "g"): Promise<Record<string, number>> {
    const url = `${this.url}/v1/tenants/default/namespaces/default/queues/${queue}/groups/${group}`;
    const { api_key } = readContext(join(this.home, "data/context.yaml"));
    let info: { totals?: object } = {};
    // After a restart, the shard may not have a leader yet.
    await eventually(async () => {
      const response = await fetch(url, { headers: { Authorization: `Bearer ${api_key}` } });
      info = await response.json();
      return info.totals;
    });
    return { ...info, ...info.totals } as Record<string, number>;
  }
}

/** Three joined nodes, of which this is the first. Its context is one for another host. */
export class Cluster extends Server {
  readonly nodes: Server[] = [this];
  /** On another host, the node's loopback port belongs to some other program. */
  readonly #other = createServer();
  #leaks = 0;

  async form() {
    await this.start();
    const invitation = await this.run("node", "invite", "--count", "2", "--output", "raw");
    for (const node of [new Server(), new Server()]) {
      this.nodes.push(node);
      await node.start("--join", invitation);
    }
    await this.healthy();
    this.#other.on("connection", (socket) => socket.destroy() && this.#leaks++);
    await once(this.#other.listen(0, "127.0.0.1"), "listening");
    const other = `http://127.0.0.1:${(this.#other.address() as AddressInfo).port}`;
    const context = await this.run("key", "create", "app", "--grant", "*:*", "--context-out", "-");
    assert.match(context, /http: (,?https:[^,\s]+){3}/);
    this.context = join(this.home, "remote.yaml");
    // A stored context may list that port first.
    writeFileSync(this.context, context.replace("http: ", `http: ${other},`));
    return this;
  }

  healthy() {
    return eventually(async () => {
      const output = await this.run("status", "--output", "json").catch(() => "{}");
      const status: { verdict?: string; nodes?: { voter: boolean; state: string }[] } =
        JSON.parse(output);
      const voters = status.nodes?.filter((node) => node.voter && node.state === "up");
      return status.verdict === "healthy" && voters?.length === 3;
    }, 200);
  }

  override async close() {
    await Promise.all([super.close(), ...this.nodes.slice(1).map((node) => node.close())]);
    this.#other.close();
    assert.equal(this.#leaks, 0, "another program got the key");
  }
}

let shared: Promise<Server> | undefined;

/** Returns the node of this process's tests, or a Cluster if they run with MARGAY_TEST_JOINED=1. */
export function sharedServer(): Promise<Server> {
  if (!shared) {
    shared = joined ? new Cluster().form() : new Server().start();
    after(async () => (await shared)?.close());
  }
  return shared;
}

/** Passes connections to a server, and breaks the responses to chosen requests. */
export class LossyProxy {
  /** The next request that contains the first text loses its response. */
  lose: string[] = [];
  /** Whether a lost response leaves its connection open. */
  hang = false;
  /** The rate of all responses together. */
  bytesPerMs = Infinity;
  #busyUntil = 0;
  url = "";
  readonly #sockets: Socket[] = [];
  readonly #listener = createServer();

  async start(target: string) {
    this.#listener.on("connection", (near) => {
      const far = createConnection(Number(new URL(target).port), "127.0.0.1");
      this.#sockets.push(near, far);
      const end = () => near.destroy() && far.destroy();
      let doomed = false;
      near.on("data", (data) => {
        if (this.lose[0] && data.includes(this.lose[0])) doomed = Boolean(this.lose.shift());
        far.write(data);
      });
      far.on("data", (data: Buffer) => (doomed ? this.hang || end() : this.#pass(data, far, near)));
      for (const socket of [near, far]) socket.on("error", end).on("close", end);
    });
    await once(this.#listener.listen(0, "127.0.0.1"), "listening");
    this.url = `http://127.0.0.1:${(this.#listener.address() as AddressInfo).port}`;
    return this;
  }

  async #pass(data: Buffer, from: Socket, to: Socket) {
    if (this.bytesPerMs < Infinity) {
      from.pause();
      this.#busyUntil = Math.max(this.#busyUntil, Date.now()) + data.length / this.bytesPerMs;
      await sleep(this.#busyUntil - Date.now());
      from.resume();
    }
    to.write(data);
  }

  disconnect() {
    for (const socket of this.#sockets.splice(0)) socket.destroy();
  }

  close() {
    this.#listener.close();
    this.disconnect();
  }
}
