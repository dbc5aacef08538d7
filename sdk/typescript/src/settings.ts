// SPDX-License-Identifier: Apache-2.0

import { duration } from "./errors.js";
import { checkObject, checkSignalOption, intended, type Names, unknownOption } from "./options.js";
import type { CallOptions } from "./signals.js";

/** Settings as the REST API names them, such as `{ max_keys: 1000 }` or `{ ack_wait: "2m" }`. */
export type Settings = Record<string, unknown>;

/** Admits settings whose names the compiler does not know, such as a {@link Settings} variable. */
export type Untyped<S> = S & (string extends keyof S ? unknown : never);

/** The settings of a log. docs/reference/logs.md has their meanings and defaults. */
export interface LogSettings extends CallOptions {
  /**
   * Replaces the settings of an existing log, so that omitted ones return to their defaults. The log
   * keeps its omitted shards, replicas, storage, keep, partitioner, tiered, unmatched and Kafka settings.
   */
  update?: boolean;
  shards?: number;
  replicas?: number;
  ack?: OneOf<"leader" | "quorum">;
  minAck?: OneOf<"none" | "leader" | "quorum">;
  fsync?: OneOf<"always" | "interval" | "never">;
  fsyncIntervalMs?: number;
  storage?: OneOf<"disk" | "memory">;
  keep?: OneOf<"all" | "newest" | "unsettled">;
  maxKeys?: number;
  ttlMs?: number;
  maxAgeMs?: number;
  maxBytes?: number;
  onFull?: OneOf<"refuse" | "drop-oldest">;
  dedupWindowMs?: number;
  maxDedupIds?: number;
  segmentBytes?: number;
  segmentAgeMs?: number;
  partitioner?: OneOf<"xxh64" | "murmur2">;
  kafkaName?: string;
  tombstoneRetentionMs?: number;
  compactionLagMs?: number;
  maxCompactionLagMs?: number;
  appendTimestamps?: boolean;
  kafkaConfigs?: string;
  importSource?: string;
  tiered?: boolean;
  localMaxAgeMs?: number;
  localMaxBytes?: number;
  /** What a queue does with a new message that no group selects. The default is "keep". */
  unmatched?: OneOf<"keep" | "refuse" | "drop">;
}

/**
 * Selects the messages whose key matches any part. `{}` selects every message.
 *
 * A filter has at most 64 parts, with 4 KiB of text in all. No part may be empty. A message without a
 * key matches no part.
 */
export interface KeyFilter {
  /** Whole keys. */
  keys?: readonly string[];
  /** Beginnings of keys. */
  prefixes?: readonly string[];
  /** Topic patterns such as "orders/eu/#", in which + is one level and # the rest. */
  patterns?: readonly string[];
}

/** The limits of a group, over all of its workers. One that is omitted limits nothing. */
export interface Throttle {
  /**
   * The messages that the workers may hold at once. It is divided among the shards, so it must be at
   * least their number.
   */
  maxRunning?: number;
  /**
   * The deliveries in a period, such as "100/1m" or "20/s". They are evenly spaced, and divided among
   * the shards.
   */
  rate?: string;
  /** The deliveries at once after a pause. It needs `rate`. The default is 1. */
  burst?: number;
  /** Like `maxRunning`, for each key. */
  keyMaxRunning?: number;
  /** Like `rate`, for each key. */
  keyRate?: string;
  /** Like `burst`, for each key. */
  keyBurst?: number;
}

export interface GroupSettings extends CallOptions {
  /** "earliest" (the default), "latest" or an RFC 3339 time. */
  start?: string;
  /**
   * Replaces the settings of an existing group, so that omitted ones return to their defaults. The
   * group keeps its position, and stays paused if it is. It also keeps its filter, its
   * `deleteAfterMs` and its throttle, unless they are given.
   */
  update?: boolean;
  /** The time to settle a message or extend its claim. The default is 30 s. */
  ackWaitMs?: number;
  /** The failed attempts that make a dead letter. The default is 10, and 0 is no limit. */
  maxAttempts?: number;
  /** The delay before a redelivery, or one for each. The last repeats. */
  backoffMs?: number | readonly number[];
  /** With "key", the messages of a key are delivered one at a time. */
  order?: OneOf<"none" | "key">;
  /** Serves keys round-robin. */
  fairKeys?: boolean;
  /** The wait after which lower priorities share a quarter of the deliveries. Default: a minute. */
  priorityAgeMs?: number;
  /** Turns expired messages into dead letters. */
  deadLetterExpired?: boolean;
  /** The dead letters at which a shard stops delivering. The default is 10,000. */
  maxDeadLetters?: number;
  /**
   * Selects the group's messages by key. If it is omitted, a new group gets every message, and an
   * existing one keeps its filter. With `update`, `{}` removes the filter. A change applies from the
   * group's position on.
   */
  filter?: KeyFilter;
  /**
   * Makes the group temporary: it is deleted after this time without a worker, from 1 s to 365 days. If
   * it is omitted, a new group is permanent, and an existing one keeps its setting. With `update`, 0 makes
   * the group permanent.
   */
  deleteAfterMs?: number;
  /**
   * Limits how many jobs all workers run at once, and how fast those start. If it is omitted, a new group
   * has none, and an existing one keeps its throttle. With `update`, `{}` removes the throttle.
   */
  throttle?: Throttle;
}

/** Editors offer the listed values. A variable of type string is accepted too. */
type OneOf<T> = T | (string & {});

/** The REST API's spelling, in which durations are texts such as "2m". */
export type RestSpelling = { [name: `${string}_${string}`]: unknown };

export const logNames: Names<LogSettings> = {
  update: true,
  signal: true,
  shards: true,
  replicas: true,
  ack: true,
  minAck: true,
  fsync: true,
  fsyncIntervalMs: true,
  storage: true,
  keep: true,
  maxKeys: true,
  ttlMs: true,
  maxAgeMs: true,
  maxBytes: true,
  onFull: true,
  dedupWindowMs: true,
  maxDedupIds: true,
  segmentBytes: true,
  segmentAgeMs: true,
  partitioner: true,
  kafkaName: true,
  tombstoneRetentionMs: true,
  compactionLagMs: true,
  maxCompactionLagMs: true,
  appendTimestamps: true,
  kafkaConfigs: true,
  importSource: true,
  tiered: true,
  localMaxAgeMs: true,
  localMaxBytes: true,
  unmatched: true,
};

export const groupNames: Names<GroupSettings> = {
  signal: true,
  start: true,
  update: true,
  ackWaitMs: true,
  maxAttempts: true,
  backoffMs: true,
  order: true,
  fairKeys: true,
  priorityAgeMs: true,
  deadLetterExpired: true,
  maxDeadLetters: true,
  filter: true,
  deleteAfterMs: true,
  throttle: true,
};

const throttleNames: Names<Throttle> = {
  maxRunning: true,
  rate: true,
  burst: true,
  keyMaxRunning: true,
  keyRate: true,
  keyBurst: true,
};

const filterLists: string[] = ["keys", "prefixes", "patterns"] satisfies (keyof KeyFilter)[];

// JSON would turn a Set, a Map or a RegExp into {}, which selects every message.
const isRecord = (value: unknown): value is object =>
  Object.prototype.toString.call(value) === "[object Object]";

function checkFilter(filter: unknown) {
  if (!isRecord(filter)) {
    throw new TypeError('filter: want an object such as { patterns: ["eu/#"] }');
  }
  const lists = Object.entries(filter);
  for (const [name, parts] of lists) {
    if (!filterLists.includes(name)) throw unknownOption("filter", name, filterLists);
    if (parts === undefined) continue;
    if (!Array.isArray(parts) || parts.some((part) => typeof part !== "string")) {
      throw new TypeError(`filter: ${name}: want an array of strings`);
    }
  }
  // The server takes empty lists for no filter, but a caller who computed them expects no message.
  if (lists.length > 0 && lists.every(([, parts]) => !parts?.length)) {
    throw new RangeError("filter: its lists are empty: to select every message, pass {}");
  }
}

export const restName = (name: string) =>
  name.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);

/** Returns a throttle of either spelling as the REST API wants it. The server checks the bounds. */
export function encodeThrottle(throttle: unknown): Settings {
  if (!isRecord(throttle)) {
    throw new TypeError("throttle: want an object such as { maxRunning: 4 }");
  }
  const known = Object.keys(throttleNames);
  const encoded: Settings = {};
  for (const [name, value] of Object.entries(throttle)) {
    const rest = known.map(restName).find((right, i) => name === right || name === known[i]);
    if (!rest) throw unknownOption("throttle", name, known);
    if (value === undefined) continue;
    if (Object.hasOwn(encoded, rest)) throw new TypeError(`throttle: "${name}" is given twice`);
    // JSON would turn NaN and Infinity into null, which limits nothing.
    const isRate = rest.endsWith("rate");
    if (isRate ? typeof value !== "string" : !Number.isInteger(value)) {
      const want = isRate ? 'a text such as "20/s"' : "a whole number";
      throw new TypeError(`throttle: ${name} ${String(value)}: want ${want}`);
    }
    encoded[rest] = value;
  }
  return encoded;
}

/** Returns settings of either spelling as the REST API wants them. */
export function encodeSettings(what: string, settings: object, names: Record<string, true>) {
  checkObject(what, settings);
  checkSignalOption(what, settings);
  const known = Object.keys(names);
  const encoded: Settings & CallOptions = {};
  for (const [name, value] of Object.entries(settings)) {
    if (value === undefined) continue;
    const rest = restName(name);
    const typed = known.find((right) => restName(right) === rest);
    if (Object.hasOwn(encoded, rest)) throw new TypeError(`${what}: "${typed}" is given twice`);
    if (name === typed) {
      if (name === "filter") checkFilter(value);
      if (name === "throttle") encoded[rest] = encodeThrottle(value);
      else encoded[rest] = name.endsWith("Ms") ? encodeMs(name, value) : value;
      continue;
    }
    // A newer server may have more settings, so it decides on a REST name that resembles none.
    const misspelt = name !== rest || (!typed && intended(name, known));
    const lacksUnit = typed?.endsWith("Ms") && [value].flat().some((v) => typeof v === "number");
    if (misspelt || lacksUnit) throw unknownOption(what, name, known);
    encoded[rest] = name === "backoff" && typeof value === "string" ? [value] : value;
  }
  return encoded;
}

function encodeMs(name: string, value: number | number[]) {
  if (name !== "backoffMs") return duration(value as number, name);
  return [value].flat().map((ms) => duration(ms, name));
}
