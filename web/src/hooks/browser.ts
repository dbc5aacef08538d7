// SPDX-License-Identifier: Apache-2.0

import { Store } from "./store";

// Names of tenants, namespaces and logs need no escaping.
const parse = () => location.hash.slice(1).split("/").filter(Boolean);

/** The segments of the page's address, such as ["streams", "acme", "prod", "orders"]. */
export const route = new Store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** Hidden tabs stop polling and tailing: all tabs share six HTTP/1.1 connections. */
export const visible = new Store(!document.hidden);
document.addEventListener("visibilitychange", () => visible.set(!document.hidden));
