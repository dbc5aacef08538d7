// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { startNode } from "../src/testing.js";
import { binary, eventually } from "./harness.js";

const refuses = (url: string) =>
  fetch(url).then(
    () => false,
    () => true,
  );

test("a stopped node is gone", async () => {
  const node = await startNode({ binary });
  await (await node.connect()).cache("c").create();
  await node.stop();
  await node.stop();
  assert.ok(await refuses(node.url));
  assert.ok(!existsSync(String(node.env.MARGAY_CONTEXT)));
});

test("a forgotten node ends with its process, and ignores the user's cluster", async (t) => {
  const home = mkdtempSync(join(tmpdir(), "margay-sdk-"));
  t.after(() => rmSync(home, { recursive: true }));
  const script = `
    import { connect } from "margay";
    import { startNode } from "margay/testing";
    const node = await startNode({ binary: process.argv[1] });
    await (await node.connect()).cache("c").create();
    Object.assign(process.env, node.env);
    await (await connect()).cache("c").put("k", "v");
    console.log(node.url);`;
  const env = { HOME: home, TMPDIR: home, MARGAY_ADDRESS: "not a URL", MARGAY_TOKEN: "other" };
  const args = ["--input-type=module", "-e", script, binary];
  const options = { env, cwd: join(import.meta.dirname, "..") };
  const { stdout } = await promisify(execFile)(process.execPath, args, options);
  await eventually(() => refuses(stdout.trim()));
  assert.deepEqual(readdirSync(home), []);
});

test("a node reports why it cannot start", async () => {
  await assert.rejects(startNode({ binary: "/no/margay" }), /ENOENT; install/);
  await assert.rejects(startNode({ binary: process.execPath }), /did not become ready.*serve/s);
});
