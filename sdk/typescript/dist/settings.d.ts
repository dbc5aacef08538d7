import { type Names } from "./options.js";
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
export type RestSpelling = {
    [name: `${string}_${string}`]: unknown;
};
export declare const logNames: Names<LogSettings>;
export declare const groupNames: Names<GroupSettings>;
export declare const restName: (name: string) => string;
/** Returns a throttle of either spelling as the REST API wants it. The server checks the bounds. */
export declare function encodeThrottle(throttle: unknown): Settings;
/** Returns settings of either spelling as the REST API wants them. */
export declare function encodeSettings(what: string, settings: object, names: Record<string, true>): Settings & CallOptions;
export {};
