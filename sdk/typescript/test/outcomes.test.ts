// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { fromProblem } from "../src/errors.js";
import { outcomeOf } from "../src/outcomes.js";

test("a job whose increment has lost its sum is not repeated", () => {
  const action = (status: number, code: string) =>
    outcomeOf(fromProblem({ status, code, class: "unknown", detail: "" })).action;
  assert.equal(action(410, "conflict"), "reject");
  assert.equal(action(504, "timeout"), "nack");
});
