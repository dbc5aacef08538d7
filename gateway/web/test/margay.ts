// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { parseGrant } from "../src/text/grants";

const binary = process.env.MARGAY_TEST_BINARY || join(import.meta.dirname, "../../../bin/margay");

/** Runs the binary in a home directory of its own. Commands are split at spaces; args are not. */
export class Margay {
  readonly home = mkdtempSync(join(tmpdir(), "margay-console-"));
  private readonly options = { cwd: this.home, env: { HOME: this.home, PATH: process.env.PATH } };
  private readonly children: ChildProcess[] = [];
  private endpoint?: { origin: string; token: string };

  async run(command: string, ...args: string[]): Promise<string> {
    const all = ["--timeout", "60s", ...command.split(" "), ...args];
    const { stdout } = await promisify(execFile)(binary, all, {
      ...this.options,
      timeout: 180_000,
    });
    return stdout.trim();
  }

  start(command: string) {
    const child = spawn(binary, command.split(" "), {
      ...this.options,
      stdio: ["pipe", "pipe", "ignore"],
    });
    child.stdout.resume();
    this.children.push(child);
    return child;
  }

  /** Starts a server, and returns what it prints once it is ready. */
  async serve(command: string, timeoutMs = 90_000): Promise<string> {
    const ready = once(this.start(command).stdout, "data", {
      signal: AbortSignal.timeout(timeoutMs),
    });
    return String(await ready).trim();
  }

  link = () => this.run("console --output raw");

  /** Calls the API as an operator, at the console's address. */
  async api(method: string, path: string, body?: BodyInit, type = "application/json") {
    this.endpoint ??= {
      origin: new URL(await this.link()).origin,
      token: await this.run("token --output raw"),
    };
    const headers = { Authorization: `Bearer ${this.endpoint.token}`, "Content-Type": type };
    const response = await fetch(this.endpoint.origin + path, { method, body, headers });
    const content = Buffer.from(await response.arrayBuffer());
    assert.ok(response.ok, `${method} ${path}: ${content}`);
    return content;
  }

  /** Pushes count messages to a queue, given by its path, and rejects them in its group g. */
  async fail(queue: string, count: number, reason: string) {
    const maxReceive = 1000;
    for (let left = count; left > 0; left -= maxReceive) {
      const lines = '{"value":"job"}\n'.repeat(Math.min(left, maxReceive));
      await this.api("POST", `${queue}/messages`, lines, "application/x-ndjson");
    }
    for (let left = count; left > 0;) {
      const received = await this.api("POST", `${queue}/groups/g/receive?max=${maxReceive}`);
      const items = JSON.parse(String(received)).items.map(({ receipt }: { receipt: string }) => ({
        receipt,
        action: "reject",
        reason,
      }));
      await this.api("POST", `${queue}/groups/g/settle`, JSON.stringify({ items }));
      left -= items.length;
    }
  }

  /** Creates an API key in the tenant default, and returns its secret. */
  async key(name: string, ...grants: string[]): Promise<string> {
    const spec = JSON.stringify({ name, grants: grants.map(parseGrant) });
    return JSON.parse(String(await this.api("POST", "/v1/tenants/default/keys", spec))).secret;
  }

  /** Gets a JSON document as an operator. */
  read = async (path: string) => JSON.parse(String(await this.api("GET", path)));

  async close() {
    for (const child of this.children) {
      if (child.kill("SIGKILL")) await once(child, "exit");
    }
    await this.run("cluster down");
    rmSync(this.home, { recursive: true });
  }
}
