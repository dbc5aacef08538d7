// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { fromBase64, portable, toBase64 } from "../src/base64.js";

test("each codec agrees with Buffer", () => {
  for (const { encode, decode } of [portable, { encode: toBase64, decode: fromBase64 }]) {
    for (const size of [0, 1, 2, 3, 4, 5, 255, 100_000]) {
      const part = randomBytes(size + 2).subarray(1, -1);
      const text = part.toString("base64");
      assert.equal(encode(part), text);
      assert.deepEqual(decode(text), new Uint8Array(part));
      assert.equal(decode(text).buffer.byteLength, size);
    }
  }
});
