// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { indentJSON } from "../src/text/bytes";
import { bytes, latency, rate } from "../src/text/format";
import { formatGrant, parseGrant } from "../src/text/grants";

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

test("figures round into the next unit", () => {
  assert.deepEqual(
    [bytes(0), bytes(999_999), latency(0.9999), rate(12_345), rate(null)],
    ["0 B", "1 MB", "1 s", "12.3K/s", "–"],
  );
});
