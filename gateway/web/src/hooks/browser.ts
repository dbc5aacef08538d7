// SPDX-License-Identifier: Apache-2.0

import { Store, useStore } from "./store";

function parse() {
  const [path = "", ...query] = location.hash.slice(1).split("?");
  // Names of tenants, namespaces and logs need no escaping.
  return { path: path.split("/").filter(Boolean), query: new URLSearchParams(query.join("?")) };
}

/** The segments of the page's address, such as ["streams", "acme", "prod", "orders"]. */
export const route = new Store(parse().path);
const query = new Store(parse().query);
addEventListener("hashchange", () => {
  route.set(parse().path);
  query.set(parse().query);
});

/** Returns the parameters in the page's address. An absent one is "". */
export function useParams() {
  const params = useStore(query);
  return (name: string) => params.get(name) ?? "";
}

/** Changes parameters in the page's address. With "push", the Back button undoes the change. */
export function setParams(changes: Record<string, string>, mode?: "push") {
  const { path, query: params } = parse();
  for (const [name, value] of Object.entries(changes)) {
    if (value) params.set(name, value);
    else params.delete(name);
  }
  const address = `#/${path.join("/")}${params.size > 0 ? `?${params}` : ""}`;
  if (address === location.hash) return;
  history[mode ? "pushState" : "replaceState"](null, "", address);
  query.set(params);
}

/** Hidden tabs stop polling and tailing: all tabs share six HTTP/1.1 connections. */
export const visible = new Store(!document.hidden);
document.addEventListener("visibilitychange", () => visible.set(!document.hidden));
