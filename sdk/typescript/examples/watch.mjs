// SPDX-License-Identifier: Apache-2.0

import { connect } from "margay";

const cache = (await connect()).cache("flags");
await cache.create();
await cache.put("checkout/new", "on");

const flags = new Map();
for await (const change of await cache.watch({ prefix: "checkout/" })) {
  if (change.kind === "put") flags.set(change.key, change.text);
  else if (change.kind === "reset") flags.clear();
  else flags.delete(change.key);
  console.log(change.kind, Object.fromEntries(flags));
}
