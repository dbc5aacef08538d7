import type { Reply } from "./reply.js";
import type { Call, Query, Sender } from "./request.js";
export interface Producer {
    readonly secret: string;
    next: number;
    lastUsed: number;
}
/** What must stay the same in all attempts of a write, once one of them may be stored. */
export interface Identity {
    secret: string;
    sequence: number;
    /** The number of shards that the write is placed among, or 0 for the log's original number. */
    shards: number;
    /** When that attempt began. */
    since: number;
    /** The same moment by `performance.now`, since the wall clock may be set back. */
    began: number;
    /** The latest attempt's `doubt` in milliseconds, or 0 if none has had one. */
    doubtMs: number;
}
/** Returns the idempotency key that repeats a write. */
export declare const keyOf: ({ secret, sequence, shards, since }: Identity) => string;
export declare function randomHex(): string;
export declare function checkKey(key: string): string;
export declare const withKey: (call: Call, key: string) => Call;
/** Sends a client's writes, so that each is stored once despite retries. */
export declare class Producers {
    #private;
    private readonly session;
    /** Whether writes without an idempotency key get a sequence. */
    readonly deduplicate: boolean;
    constructor(session: Sender, 
    /** Whether writes without an idempotency key get a sequence. */
    deduplicate: boolean);
    /** Returns a producer for one request. Release it, unless one of its writes stays in doubt. */
    acquire(): Producer;
    release(producer: Producer): void;
    /** Numbers a producer's next writes, and returns the identity of the first. */
    identify(producer: Producer, count: number): Identity;
    /**
     * Updates an identity for its next attempt, and returns the parameters besides the sequence. A shard
     * orders attempts by their doubt, and fences the lower ones. So once there is a doubt, it must rise.
     */
    attempt(log: string, identity: Identity, inDoubt: boolean): Query;
    /** Notes the number of shards, if a gateway has refused a write for using another. */
    learn(log: string, reply: Reply): void;
    /** Sends a write to the log with the given path, in a request of its own. */
    write(log: string, call: Call, idempotencyKey: string | undefined): Promise<Reply>;
    /** Sends a numbered write. It calls `settled` unless the write ends in doubt. */
    proceed(log: string, call: Call, identity: Identity, settled?: () => void): Promise<Reply>;
}
