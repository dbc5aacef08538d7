import { Log, type Selector, type WriteOptions } from "./log.js";
import { Change, type Data, Entry, type Value } from "./records.js";
import { type Session } from "./session.js";
import type { CallOptions } from "./signals.js";
import { Subscription } from "./subscription.js";
export interface PutOptions extends WriteOptions {
    /** The key's lifetime. The default is the cache's; "none" overrides that. */
    ttlMs?: number | "none";
}
export interface IncrementOptions extends PutOptions {
    /**
     * Instead of `ttlMs`: a lifetime that applies only if this increment creates the key, as a rate
     * limit needs.
     */
    initialTtlMs?: number;
}
export interface WatchOptions extends Selector {
    /** Begins with a reset and the current entries. The default is true. */
    snapshot?: boolean;
    /** Resumes after the `position` of an earlier watch instead. */
    start?: string;
}
/** A log that is read by key. */
export declare class Cache extends Log {
    #private;
    constructor(session: Session, kind: string, name: string);
    /** Returns the key's entry, without its headers, or undefined if the key is missing. */
    get(key: Data, options?: CallOptions): Promise<Entry | undefined>;
    /** Sets a key and returns its version. */
    put(key: Data, value: Value, options?: PutOptions): Promise<number>;
    /**
     * Sets a key only if it has `version`, which is 0 for a missing key. Returns the new version, or
     * undefined if the key has another.
     */
    compareAndSet(key: Data, value: Value, options: PutOptions & {
        version: number;
    }): Promise<number | undefined>;
    /** Deletes a key, which need not exist. Returns false only if it does not have `version`. */
    delete(key: Data, options?: WriteOptions & {
        version?: number;
    }): Promise<boolean>;
    /**
     * Adds to a key's number, once despite retries, and returns the sum. A missing key is 0. For sums
     * beyond 2^53, pass a bigint.
     */
    increment(key: Data, by?: number, options?: IncrementOptions): Promise<number>;
    increment(key: Data, by: bigint, options?: IncrementOptions): Promise<bigint>;
    /** Iterates over the entries in the byte order of their keys. */
    list(selector?: Selector): AsyncGenerator<Entry, void>;
    /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
    watch(options?: WatchOptions): Promise<Subscription<Change>>;
}
