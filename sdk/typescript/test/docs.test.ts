// SPDX-License-Identifier: Apache-2.0

// Runs the JavaScript blocks of the repository's pages.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { binary, eventually, Server } from "./harness.js";

const server = await new Server().start();
after(() => server.close());

const sdk = join(import.meta.dirname, "..");
const root = join(sdk, "../..");
const read = (path: string) => readFileSync(path, "utf8");
const list = (dir: string, recursive: boolean) =>
  readdirSync(dir, { recursive, encoding: "utf8" }).map((name) => join(dir, name));
const examples = list(join(sdk, "examples"), false).map((file) => read(file).replace(/.*\n\n/, ""));
const pages = [...list(root, false), ...list(join(root, "docs"), true), join(sdk, "README.md")];
const consolePage = join(root, "docs/contributing/rigs.md"); // its script drives the console

for (const page of pages.filter((path) => path.endsWith(".md") && path !== consolePage)) {
  const blocks = [...read(page).matchAll(/^```(?:js|ts|javascript|typescript)\n(.*?)^```/gms)];
  for (const [index, [, block = ""]] of blocks.entries()) {
    if (examples.includes(block)) continue; // the tests below run those
    test(`block ${index} of ${basename(page)} runs to its end`, async () => {
      const env = { ...server.options.env, PATH: dirname(binary) };
      const options = { env, cwd: sdk }; // where "margay" is the package itself
      await promisify(execFile)(process.execPath, ["--input-type=module", "-e", block], options);
    });
  }
}

for (const [name, output, exit] of [
  ["worker", "resizing { image: 42 }", [0, null]],
  ["watch", "put { 'checkout/new': 'on' }", [null, "SIGTERM"]],
] as const) {
  test(`the README's ${name} runs`, async () => {
    const file = join(import.meta.dirname, `../examples/${name}.mjs`);
    const readme = readFileSync(join(import.meta.dirname, "../README.md"), "utf8");
    assert.ok(readme.includes(readFileSync(file, "utf8").replace(/.*\n\n/, "")));
    const child = spawn(process.execPath, [file], server.options);
    const exited = once(child, "exit");
    child.stderr.pipe(process.stderr);
    for await (const line of createInterface(child.stdout)) if (line === output) child.kill();
    assert.deepEqual(await exited, exit);
    if (name === "worker") assert.equal((await server.group("jobs", "resizers")).acked, 1);
  });
}

test("in the reports example, a job from the web and one from the schedule leave results", async (t) => {
  const env = { ...server.options.env, PORT: "0" };
  const file = join(sdk, "examples/reports.mjs");
  const child = spawn(process.execPath, [file], { ...server.options, env });
  t.after(() => child.kill("SIGKILL"));
  const exited = once(child, "exit");
  child.stderr.pipe(process.stderr);
  const [url] = await Promise.race([once(createInterface(child.stdout), "line"), exited]);
  const lastLine = async (path: string, init?: RequestInit) =>
    (await (await fetch(`${url}/${path}`, init)).text()).trim().split("\n").at(-1) ?? "";

  const job = await lastLine("", { method: "POST", body: "cats" });
  assert.equal(await lastLine(job), '{"state":"done","report":"all about cats"}');
  assert.equal((await fetch(`${url}/nightly-typo`)).status, 404);
  assert.match(await server.run("schedule", "list", "reports"), /0 3 \* \* \* in Europe\/Berlin/);
  await server.run("schedule", "run", "reports", "nightly");
  await eventually(async () => (await lastLine("nightly")).includes("all about sales"));
  child.kill();
  assert.deepEqual(await exited, [0, null]);
});

test("the Express example counts each order once through a restart of its node", async (t) => {
  const env = { ...server.options.env, PORT: "0" };
  const child = spawn(process.execPath, [join(sdk, "examples/express.mjs")], { env });
  t.after(() => child.kill("SIGKILL"));
  const exited = once(child, "exit");
  child.stderr.pipe(process.stderr);
  const [url] = await Promise.race([once(createInterface(child.stdout), "line"), exited]);
  const orders = 200;
  const ids = new Set<string>();
  let sent = 0;
  async function order() {
    while (sent < orders) {
      const body = JSON.stringify({ cents: ++sent });
      const headers = { "Content-Type": "application/json" };
      const response = await fetch(`${url}/orders`, { method: "POST", headers, body });
      assert.equal(response.status, 202);
      ids.add((await response.json()).id);
      if (ids.size === orders / 2) await server.kill().then(() => server.start());
    }
  }
  await Promise.all(Array.from({ length: 16 }, order));
  assert.deepEqual(ids, new Set(Array.from({ length: orders }, (_, n) => `0/${n}`)));
  await eventually(async () => (await server.group("shop-orders", "billing")).acked === orders);
  assert.equal(await (await fetch(`${url}/total`)).json(), (orders * (orders + 1)) / 2);
  child.kill();
  assert.deepEqual(await exited, [0, null]);
});
