// SPDX-License-Identifier: Apache-2.0

import type { Grant } from "../api/types";

/** Splits a list, dropping blank items. */
export const splitList = (text: string, separator = ",") =>
  text
    .split(separator)
    .map((item) => item.trim())
    .filter(Boolean);

/** Parses ACTIONS:RESOURCE[:PATTERNS], as `margay key create --grant` does. */
export function parseGrant(text: string): Grant {
  const [actions = "", resource = "", ...rest] = text.trim().split(":");
  const patterns = splitList(rest.join(":"));
  const needsResource = !["admin", "metrics", "backup"].includes(actions);
  // An empty list of patterns would grant every key.
  if ((needsResource && !resource.trim()) || (rest.length > 0 && patterns.length === 0)) {
    throw new Error(
      `grant "${text}": want ACTIONS:RESOURCE[:PATTERNS], such as publish:prod/orders`,
    );
  }
  const grant = { actions: splitList(actions), resource: resource.trim() || "*" };
  if (patterns.length === 0) return grant;
  return {
    ...grant,
    keys: patterns.filter((p) => !p.startsWith("!")),
    except: patterns.filter((p) => p.startsWith("!")).map((p) => p.slice(1)),
  };
}

export function formatGrant(grant: Grant): string {
  const { actions, kafka_name, keys = [], except = [] } = grant;
  const resource = kafka_name ? grant.resource.replace(/[^/]*$/, kafka_name) : grant.resource;
  const patterns = [...keys, ...except.map((p) => `!${p}`)];
  return [actions.join(","), resource, patterns.join(",")].filter(Boolean).join(":");
}
