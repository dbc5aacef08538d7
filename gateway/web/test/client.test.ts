// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { request } from "../src/api/client";

Object.defineProperty(globalThis, "localStorage", { value: { getItem: () => "proof" } });

test("repeats a request after a 401 only if it was not applied", async (t) => {
  for (const [errorClass, attempts] of Object.entries({ fatal: 2, unknown: 1 })) {
    let sent = 0;
    t.mock.method(globalThis, "fetch", async (path: string) => {
      if (path.startsWith("/console/session")) return Response.json({ token: "t", caller: {} });
      sent++;
      return Response.json({ class: errorClass, detail: "the token has expired" }, { status: 401 });
    });
    await assert.rejects(request("/records", { method: "POST" }), /expired/);
    assert.equal(sent, attempts, errorClass);
  }
});
