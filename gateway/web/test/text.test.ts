// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyFilter } from "../src/api/types";
import { indentJSON } from "../src/text/bytes";
import { elapsed } from "../src/text/elapsed";
import { formatParts, hasParts, parseParts } from "../src/text/filters";
import { bytes, latency, rate } from "../src/text/format";
import { formatGrant, parseGrant } from "../src/text/grants";
import { latestGrowth } from "../src/text/history";
import { resetEffect } from "../src/text/offsets";
import { exactBytes, parseBytes, parseCount, parseTime, seconds } from "../src/text/units";
import { wildcardWarnings } from "../src/text/wildcards";

test("indenting JSON changes only white space", () => {
  assert.equal(indentJSON('{"a, \\"{":[1.10,{}]}'), '{\n  "a, \\"{": [\n    1.10,\n    {}\n  ]\n}');
  assert.equal(indentJSON("not {json, }"), "not {json, }");
});

test("grants round-trip, and incomplete ones are not widened", () => {
  const grant = "publish:prod/t:a:b/{id}/#,!a:b/{id}/command";
  assert.equal(formatGrant(parseGrant(` ${grant}\r`)), grant);
  assert.equal(formatGrant(parseGrant("admin")), "admin:*");
  for (const text of ["publish", "publish: ", "publish:prod/t:"])
    assert.throws(() => parseGrant(text), /want ACTIONS/);
});

test("the parts of a filter round-trip, one per line", () => {
  const parts = ["eu/#", "a, b", " padded ", "two\nlines", '"quoted"', "back\\n", "\u202eflipped"];
  assert.equal(formatParts(parts).split("\n").length, parts.length);
  assert.doesNotMatch(formatParts(parts), /\u202e/);
  assert.deepEqual(parseParts(formatParts(parts)), parts);
  assert.deepEqual(parseParts(" a \r\n\r\nb"), ["a", "b"]);
  assert.throws(() => parseParts('"open'), /JSON string/);
  assert.deepEqual([undefined, { keys: [] }, { keys: ["k"] }].map(hasParts), [false, false, true]);
});

test("the wildcards of other systems get advice", () => {
  for (const [filter, advice] of [
    [{ patterns: ["orders.eu.*"] }, /\* is not a wildcard. Did you mean the prefix "orders.eu."/],
    [{ patterns: ["orders/>"] }, /the pattern "orders\/#"\?/],
    [{ patterns: ["orders.#"] }, /the prefix "orders."\?/],
    [{ patterns: ["*.eu.*"] }, /separates levels/],
    [{ prefixes: ["orders/#"] }, /the pattern "orders\/#"\?/],
  ] as [KeyFilter, RegExp][])
    assert.match(wildcardWarnings(filter).join(), advice);
  const plain = { keys: ["c++", "a->b"], prefixes: ["#general"], patterns: ["a/+/#", "v1.2/+"] };
  assert.deepEqual(wildcardWarnings(plain), []);
});

test("figures round into the next unit", () => {
  assert.deepEqual(
    [bytes(0), bytes(999_999), latency(0.9999), rate(12_345), rate(null)],
    ["0 B", "1 MB", "1 s", "12.3K/s", "–"],
  );
});

test("sizes round-trip, and a mistyped limit never becomes no limit", () => {
  for (const size of [0, 1, 1000, 1024, 1_500_000, 5 * 2 ** 30, 2 ** 40 + 1])
    assert.equal(parseBytes(exactBytes(size)), size);
  assert.deepEqual(["1.5 gb", "64MiB", "2k"].map(parseBytes), [1.5e9, 64 << 20, 2000]);
  for (const text of ["0.4", "0.0001kB", "-1", "1,5GB", "GB", "9999999TB"])
    assert.throws(() => parseBytes(text), /want a number of bytes/);
  assert.equal(parseCount("12,000"), 12_000);
  for (const text of ["1,5", "-1", "1e3"]) assert.throws(() => parseCount(text), /whole number/);
});

test("times and durations are read exactly or refused", () => {
  assert.deepEqual(["1d12h", "500ms", "7 days", "1M"].map(seconds), [
    129_600,
    0.5,
    Number.NaN,
    Number.NaN,
  ]);
  assert.equal(parseTime("-1h", 7_200_000), "1970-01-01T01:00:00.000Z");
  assert.equal(parseTime("2026-01-31 12:00"), new Date(2026, 0, 31, 12).toISOString());
  assert.equal(parseTime("2026-01-31T12:00:00.000001Z"), "2026-01-31T12:00:00.000001Z");
  const noon = new Date(2026, 0, 31, 12, 0, 5, 250);
  assert.equal(parseTime("12:00:05.250", noon.getTime()), noon.toISOString());
  assert.equal(parseTime("Jan 31 2026 12:00:05"), new Date(2026, 0, 31, 12, 0, 5).toISOString());
  for (const text of [
    "Jam 31 2026 12:00:05",
    "25:00",
    "2026-02-30",
    "42",
    "15m",
    "-soon",
    "01/02/2026",
  ])
    assert.throws(() => parseTime(text), /want an age/);
});

test("finds the latest period of growth", () => {
  const growth = (...dead: (number | null)[]) =>
    latestGrowth({ end: new Date(1e6).toISOString(), step_seconds: 20, series: { dead } }, "dead");
  assert.equal(growth(5, null, 5, 0), undefined);
  // One dead letter 80 s before a burst is not the start of that burst.
  assert.deepEqual(growth(0, 1, 1, 1, 1, 2, null, 9, 9), { from: 940, to: 980, added: 8 });
});

test("formats a running time in its two largest units", () => {
  const after = (seconds: number) =>
    elapsed(new Date(0).toISOString(), new Date(seconds * 1000).toISOString());
  const texts = [-1, 59.9, 60, 3599, 3600, 90_000].map(after);
  assert.deepEqual(texts, ["0s", "59s", "1m 0s", "59m 59s", "1h 0m", "1d 1h"]);
});

test("the preview of a reset counts no skipped offsets", () => {
  const at = (offset: number, skipped_offsets?: number) => [
    { log: "t", topic: "t", shard: 0, offset, skipped_offsets },
  ];
  const skip = 1.8e15;
  assert.deepEqual(resetEffect(at(1), at(skip + 5, skip)), { skipped: 4, repeated: 0 });
  assert.deepEqual(resetEffect(at(1000, 997), at(0)), { skipped: 0, repeated: 3 });
  assert.deepEqual(resetEffect([], at(skip, skip)), { skipped: 0, repeated: 0 });
});

test("the preview of a reset counts no deleted records", () => {
  // The partition stores offsets 63 to 69, and the group has committed 40.
  const at = (offset: number, lag: number, latest = 70) => [
    { log: "t", topic: "t", shard: 0, offset, latest, lag },
  ];
  assert.deepEqual(resetEffect(at(40, 7), at(70, 0)), { skipped: 7, repeated: 0 });
  assert.deepEqual(resetEffect(at(40, 7), at(63, 7)), { skipped: 0, repeated: 0 });
  // Two records arrive between the two requests of the preview.
  assert.deepEqual(resetEffect(at(68, 2), at(63, 9, 72)), { skipped: 0, repeated: 5 });
});
