// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { Entry, encodeLine } from "../src/records.js";

/** Returns the least CPU time of a few calls, in microseconds. Other processes do not add to it. */
function costOf(work: () => unknown): number {
  const costs = Array.from({ length: 5 }, () => {
    const before = process.cpuUsage();
    work();
    const { user, system } = process.cpuUsage(before);
    return user + system;
  });
  return Math.min(...costs);
}

const bytes = randomBytes(4 << 20);
const value = bytes.toString("base64");

test("decoding a binary value costs about as much as parsing its JSON", () => {
  const json = JSON.stringify({ value, encoding: "base64" });
  const entry = new Entry(JSON.parse(json));
  assert.ok(bytes.equals(entry.value));
  const ratio = costOf(() => entry.value) / costOf(() => JSON.parse(json));
  assert.ok(ratio < 10, `${ratio} times as much`);
});

test("encoding a binary value costs about as much as writing its JSON", () => {
  assert.equal(JSON.parse(encodeLine(bytes)).value, value);
  const ratio = costOf(() => encodeLine(bytes)) / costOf(() => JSON.stringify({ value }));
  assert.ok(ratio < 4, `${ratio} times as much`);
});
