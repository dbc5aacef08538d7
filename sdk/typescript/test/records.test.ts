// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Message } from "../src/records.js";

const delivery = {
  id: "0/7",
  shard: 0,
  offset: 7,
  attempt: 1,
  receipt: "r",
  append_time: "2027-01-02T00:00:00Z",
  value: "job",
};

test("a message's dedup id is the gateway's", () => {
  const message = new Message({ ...delivery, dedup_id: "q1.0.7.g2.t3" }, new AbortController());
  assert.equal(message.dedupId, "q1.0.7.g2.t3");
});
