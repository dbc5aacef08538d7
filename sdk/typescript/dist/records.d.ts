import { type Names } from "./options.js";
/** A key, a value or a header's value. Text is stored as UTF-8. */
export type Data = string | Uint8Array;
/** A value. Text and bytes are stored as they are, and anything else as JSON. */
export type Value = Data | number | boolean | object;
export declare const toText: (bytes: Uint8Array) => string;
/** Returns a copy, so that a retry sends the same bytes even if the caller reuses its buffer. */
export declare function toBytes(data: Data): Uint8Array<ArrayBuffer>;
/** Returns a value as text or bytes. */
export declare function toData(value: Value): Data;
export interface RecordOptions {
    /** Selects the shard. Records with one key keep their order. */
    key?: Data;
    headers?: Record<string, Data> | Map<string, Data>;
    /** The time before groups receive the record. */
    delayMs?: number;
    /** Instead of `delayMs`: when groups receive the record. A past time means now. */
    at?: Date | null;
    /** The record's lifetime. In a cache, the default is the cache's; "none" overrides it. */
    ttlMs?: number | "none";
    /** From 0 to 9. Groups receive higher ones first. */
    priority?: number;
    /** Selects the shard instead of the key. It is not stored. */
    shardKey?: string;
}
/** A record or message of a batch. */
export interface NewRecord<V extends Value = Data> extends RecordOptions {
    value: V;
}
/** Formats a message's `at` for the gateway. */
export declare function dueTime(at: Date | null | undefined): string | undefined;
/** Formats the `at` of a batch's record. Strings and byte arrays have a method of that name. */
export declare const dueTimeOf: (record: NewRecord<Value> | Data) => string | undefined;
export declare const recordNames: Names<RecordOptions>;
/** Lists a record's headers. Those of a record that was read are a Map. */
export declare const headersOf: ({ headers }: RecordOptions) => [string, Data][];
/** Returns a record as a line of NDJSON. `inject` may change its headers. */
export declare function encodeLine(given: NewRecord<Value> | Data, inject?: (options: RecordOptions) => RecordOptions, at?: string): string;
/** Like {@link encodeLine}, for options whose names have been checked. */
export declare function lineOf(data: Data, record: RecordOptions, at?: string, more?: object): string;
/** Where a record is stored. */
export interface Ack {
    shard: number;
    offset: number;
    /** Whether an earlier attempt had stored it. */
    duplicate: boolean;
    /** Only for a call. It names the call for `Queue.reply`, even after a restore. */
    ticket?: string;
}
/** Where a message is stored. */
export interface Pushed extends Ack {
    /** SHARD/OFFSET, which is the `id` of the message that a worker receives. */
    id: string;
}
/** Where the messages of a batch are stored. */
export interface PushedBatch {
    /** The ids in the order of the batch. */
    readonly ids: string[];
    /** Only for calls: their tickets, in the same order. */
    readonly tickets?: string[];
}
/** The gateway's form of a key, a value and headers. */
interface Stored {
    key?: Data | null;
    key_encoding?: string;
    value?: Data | null;
    encoding?: string;
    headers?: {
        key: string;
        value?: string;
        encoding?: string;
    }[];
}
declare class Content {
    #private;
    /** The key as text, or "" if there is none. For a binary key, use {@link keyBytes}. */
    readonly key: string;
    constructor(data: Stored);
    get keyBytes(): Uint8Array;
    /** The value, or no bytes if there is none. */
    get value(): Uint8Array;
    /** The value as text. Bytes that are not UTF-8 become U+FFFD. */
    get text(): string;
    /** Parses the value as JSON. It does not check the type. */
    json<T = unknown>(): T;
    /** The headers. If a name is repeated, its last value counts. */
    get headers(): Map<string, Uint8Array>;
    /** Returns a header's value as text. */
    header(name: string): string | undefined;
}
export interface StoredRecord extends Stored {
    shard: number;
    offset: number;
    append_time: string;
    gap?: {
        from: number;
        to: number;
        reason: string;
    };
}
/** A record of a stream. */
export declare class StreamRecord extends Content {
    readonly shard: number;
    readonly offset: number;
    readonly appendTime: Date;
    /** Whether the record deletes its key. */
    readonly tombstone: boolean;
    /** The offsets before this record that were lost, for example to retention. `to` is exclusive. */
    readonly gap?: {
        from: number;
        to: number;
        reason: string;
    };
    constructor(data: StoredRecord);
    /** The name of the schedule that has pushed the record, if any. */
    get schedule(): string | undefined;
    /** When that schedule was due. */
    get tick(): Date | undefined;
}
export interface StoredMessage extends StoredRecord {
    id: string;
    attempt: number;
    receipt: string;
    dedup_id: string;
    start_within_ms?: number;
}
/** A delivery of a queue's message. */
export declare class Message extends StreamRecord {
    #private;
    /** SHARD/OFFSET, the same in every delivery. After a loss, a new message can have a lost one's. */
    readonly id: string;
    /** The number of this attempt, from 1. */
    readonly attempt: number;
    constructor(data: StoredMessage, claim: AbortController);
    /**
     * The same in every delivery to this group, and new if `id` is reused. Use it as the
     * `idempotencyKey` of a result.
     */
    get dedupId(): string;
    /** Aborts if the claim or the time limit has ended. Another worker may then have the message. */
    get signal(): AbortSignal;
}
export interface StoredReply extends Stored {
    id: string;
    ticket: string;
    state: "replied" | "acked";
}
/** The result of a call that a worker has acked. Read it as `value`, `text` or `json()`. */
export declare class CallReply extends Content {
    /** The id of the call's message. */
    readonly id: string;
    /** Names the call for `Queue.reply`. */
    readonly ticket: string;
    /** "acked" if the worker gave no reply, which differs from an empty one. */
    readonly state: "replied" | "acked";
    constructor(data: StoredReply);
}
/** A message that a group no longer delivers. */
export declare class DeadLetter extends Content {
    readonly id: string;
    readonly attempts: number;
    readonly reason: "attempts" | "rejected" | "expired";
    /** What its last handler threw. */
    readonly error: string;
    constructor(data: Stored & Pick<DeadLetter, "id" | "attempts" | "reason"> & {
        error?: string;
    });
}
export interface StoredEntry extends Stored {
    version?: number;
    expires?: string | null;
}
/** A key of a cache. */
export declare class Entry extends Content {
    /** Pass it to `compareAndSet`. */
    readonly version: number;
    readonly expires?: Date;
    constructor(data: StoredEntry);
}
/** An event of a watch. */
export declare class Change extends Entry {
    /**
     * On "reset", discard all keys: the current ones follow as puts, and then "snapshot_complete".
     * Those two kinds have no key.
     */
    readonly kind: "put" | "deleted" | "expired" | "reset" | "snapshot_complete";
    constructor(data: StoredEntry & {
        change: Change["kind"];
    });
}
export {};
