// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { session, signIn, signOut } from "../src/api/session";

Object.defineProperty(globalThis, "localStorage", {
  value: { getItem: () => "proof", setItem() {}, removeItem() {} },
});

test("a late response to a sign-out does not clear the next session's cookie", async (t) => {
  let cookie = "old";
  let respond = () => {};
  t.mock.method(globalThis, "fetch", async (_: string, { method }: RequestInit) => {
    if (method === "DELETE")
      await new Promise<void>((resolve) => {
        respond = resolve;
      });
    cookie = method === "DELETE" ? "" : "new";
    return Response.json({ token: "t", proof: "p", caller: { name: "ada" } });
  });
  const both = Promise.all([signOut(), signIn({ code: "c" })]);
  await setImmediate();
  respond();
  await both;
  assert.deepEqual([cookie, session.value.caller?.name], ["new", "ada"]);
});
