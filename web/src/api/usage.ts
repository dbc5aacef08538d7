// SPDX-License-Identifier: Apache-2.0

import { readJson } from "../hooks/query";
import { refusesParameter } from "./http";
import type { Page } from "./types";

/**
 * Reads a listing of logs or consumers. A control plane of release 0.12 refuses the parameters
 * history and name, and sort=stuck. Its listing then has no histories, and its default order.
 */
export async function readUsage<T extends Page<object>>(path: string, signal: AbortSignal) {
  try {
    return await readJson<T>(path, signal);
  } catch (error) {
    if (!refusesParameter(error, "history", "name")) throw error;
  }
  const { pathname, searchParams: query } = new URL(path, location.origin);
  const name = query.get("name");
  query.delete("history");
  query.delete("name");
  if (query.get("sort") === "stuck") query.delete("sort");
  if (name) query.set("limit", "1000");
  const page = await readJson<T>(`${pathname}?${query}`, signal);
  if (!name) return page;
  return { ...page, items: page.items?.filter((item) => "name" in item && item.name === name) };
}
