import type { Call, Reply, Session } from "./session.js";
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
}
/** Returns the idempotency key that repeats a write. */
export declare const keyOf: ({ secret, sequence, shards, since }: Identity) => string;
/** Sends a client's writes, so that each is stored once despite retries. */
export declare class Producers {
    #private;
    private readonly session;
    private readonly deduplicate;
    constructor(session: Session, deduplicate: boolean);
    /** Whether writes without an idempotency key get a sequence. */
    get inUse(): boolean;
    /** Returns a producer for one request. Release it, unless one of its writes stays in doubt. */
    acquire(): Producer;
    release(producer: Producer): void;
    /** Numbers a producer's next writes to a log, and returns the identity of the first. */
    identify(producer: Producer, log: string, count: number): Identity;
    /** Notes the number of shards, if a gateway has refused a write for using another. */
    learn(log: string, reply: Reply): void;
    /** Sends a write to the log with the given path, in a request of its own. */
    write(log: string, call: Call, idempotencyKey: string | undefined): Promise<Reply>;
    /** Sends a numbered write that is not in doubt. It calls `settled` unless the write ends in doubt. */
    proceed(log: string, call: Call, identity: Identity, settled?: () => void): Promise<Reply>;
}
