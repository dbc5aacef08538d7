// SPDX-License-Identifier: Apache-2.0

import { ApiError, hasStatus, http } from "./http";
import { getToken } from "./session";
import type { Action, Log } from "./types";

/** Sends an API request. After a 401 it retries with a new token, unless it may have been applied. */
export async function request(path: string, init: RequestInit = {}): Promise<Response> {
  // The browser would resolve such a name, and send the request to another resource.
  if (/^[^?]*\/\.\.?([/?]|$)/.test(path))
    throw new ApiError({ status: 400, detail: "a browser cannot address this name; use the CLI" });
  const attempt = (token: string) =>
    http(path, { ...init, headers: { ...init.headers, Authorization: `Bearer ${token}` } });
  const token = await getToken();
  try {
    return await attempt(token);
  } catch (error) {
    if (!hasStatus(error, 401) || error.problem.class === "unknown") throw error;
    return attempt(await getToken(token));
  }
}

/** Sends JSON. With an ETag, the request fails if the resource has changed since it was read. */
export async function send<T>(
  method: string,
  path: string,
  body?: object,
  etag?: string | null,
): Promise<T> {
  const headers = {
    ...(body && { "Content-Type": "application/json" }),
    ...(etag && { "If-Match": etag }),
  };
  const response = await request(path, { method, headers, body: JSON.stringify(body) });
  return JSON.parse((await response.text()) || "null");
}

export const get = async <T>(path: string): Promise<T> => (await request(path)).json();

type Spec = { name: string } & Record<string, unknown>;

/** Adds a resource to a collection, and fails if it exists. The API would accept the repeat. */
export async function create<T>(kind: string, collection: string, spec: Spec) {
  try {
    await get(`${collection}/${encodeURIComponent(spec.name)}`);
  } catch (error) {
    if (hasStatus(error, 404)) return send<T>("POST", collection, spec);
    throw error;
  }
  throw new Error(`${kind} ${spec.name} already exists`);
}

export type Params = Record<string, string | number | boolean | string[] | undefined>;

/** Appends query parameters, leaving out empty ones. */
export function withQuery(path: string, params: Params): string {
  const query = new URLSearchParams();
  for (const [name, values] of Object.entries(params)) {
    for (const value of [values ?? ""].flat()) {
      if (value !== "") query.append(name, String(value));
    }
  }
  if (query.size === 0) return path;
  return `${path}${path.includes("?") ? "&" : "?"}${query}`;
}

export const tenantPath = (tenant: string) => `/v1/tenants/${encodeURIComponent(tenant)}`;

export const namespacePath = (tenant: string, namespace: string) =>
  `${tenantPath(tenant)}/namespaces/${encodeURIComponent(namespace)}`;

/** Returns the path of a log in a collection such as "streams" or "logs". */
export function logPath({ log }: { log: string }, collection: string): string {
  const [tenant = "", namespace = "", name = ""] = log.split("/");
  return `${namespacePath(tenant, namespace)}/${collection}/${name}`;
}

/** Returns the address of a log's page. */
export const logAddress = ({ log, preset }: Pick<Log, "log" | "preset">) => `#/${preset}s/${log}`;

/** Reports whether the caller has any of the actions, so that pages offer only what will work. */
export const may = (log: Log, ...actions: Action[]) => actions.some((a) => log.actions.includes(a));

/** Reports whether the caller may read every record, and not only those of some keys. */
export const mayReadAll = (log: Log) => may(log, "subscribe") && !log.patterns;
