// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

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

  async close() {
    for (const child of this.children) {
      if (child.kill("SIGKILL")) await once(child, "exit");
    }
    await this.run("cluster down");
    rmSync(this.home, { recursive: true });
  }
}
