// SPDX-License-Identifier: Apache-2.0

// The arguments and results of the operations on a queue's groups and on single messages.

import { duration, MargayError } from "./errors.js";
import { checkStrictly } from "./options.js";
import type { Query } from "./request.js";
import type { CallOptions } from "./signals.js";

/** A message's state in a group. */
export interface MessageState {
  id: string;
  /** "settled" means acked, cancelled, discarded, expired or deleted. */
  state: "ready" | "delayed" | "in_flight" | "dead" | "settled";
  /** The failed attempts so far, or 0 once the message is settled. */
  attempts: number;
  /** When a delayed message is due. */
  due?: Date;
  /** The name of the worker that holds a message in flight. */
  worker?: string;
  /** Why the last attempt failed, unless the message is in flight. */
  error?: string;
}

/** A group's unsettled messages. */
export interface Depth {
  ready: number;
  delayed: number;
  inFlight: number;
  dead: number;
  /** If false, some delayed messages may count as ready. */
  exact: boolean;
  paused: boolean;
}

/** A queue's messages that no group has selected. */
export interface Unmatched {
  /** Those that wait for a group that selects them. */
  kept: number;
  /** Those that the setting `unmatched: "drop"` has ever dropped. */
  dropped: number;
  /** False while a broker is still counting, or if one has not reported. */
  exact: boolean;
}

/** The control plane's list of the logs that have one name. */
export interface UsageList {
  items: {
    usage?: { state: string; unmatched?: number; dropped?: number; unmatched_is_estimate?: true };
  }[];
}

export function unmatchedOf(name: string, { items: [log] }: UsageList): Unmatched {
  const what = `count the messages of ${name}`;
  if (!log) throw new MargayError("not_found", `${what}: no such queue`);
  const { usage } = log;
  if (!usage) {
    throw new MargayError("permission_denied", `${what}: the credential may not read them all`);
  }
  const exact = usage.state === "current" && !usage.unmatched_is_estimate;
  return { kept: usage.unmatched ?? 0, dropped: usage.dropped ?? 0, exact };
}

export interface CancelOptions extends CallOptions {
  /** Changes the message only for this group. The default is every group. */
  group?: string;
}

export type RescheduleOptions = CancelOptions & ({ delayMs: number } | { at: Date });

/** The ids of dead letters, or all of them. */
export type DeadLetterSelection = readonly string[] | "all";

export function checkedId(id: string): string {
  if (typeof id === "string" && /^\d+\/\d+$/.test(id)) return id;
  throw new TypeError(`message id ${id}: want SHARD/OFFSET, such as the id of a push's result`);
}

export function rescheduleQuery(options: CancelOptions & { delayMs?: number; at?: Date }): Query {
  checkStrictly("reschedule", options, { delayMs: true, at: true, group: true, signal: true });
  const { delayMs, at, group } = options;
  if (delayMs === undefined ? !(at instanceof Date) : at !== undefined) {
    throw new TypeError("reschedule: want either delayMs, or at as a Date");
  }
  return [
    ["delay", duration(delayMs, "delayMs")],
    ["at", at?.toISOString()],
    ["group", group],
  ];
}

export function encodeSelection(ids: DeadLetterSelection): { all?: true; ids?: string[] } {
  if (ids === "all") return { all: true };
  if (!Array.isArray(ids)) throw new TypeError('want an array of message ids, or "all"');
  return { ids: ids.map(checkedId) };
}
