import { type Calling, type Countdown } from "./calls.js";
import { type Names } from "./options.js";
import { type Ack, type Data, type RecordOptions, type Value } from "./records.js";
import { Reply } from "./reply.js";
import type { Call, Query } from "./request.js";
import { type Session } from "./session.js";
import { type LogSettings, type RestSpelling, type Settings, type Untyped } from "./settings.js";
import { type CallOptions } from "./signals.js";
export interface WriteOptions extends CallOptions {
    /** Deduplicates the write across processes. The client's own retries need none. */
    idempotencyKey?: string;
}
/** Selects keys. A pattern is like "device/+/state". A cache takes only one of the three. */
export interface Selector extends CallOptions {
    key?: Data;
    prefix?: Data;
    pattern?: string;
}
export declare const writeNames: Names<WriteOptions>;
export declare const appendNames: {
    at: true;
    delayMs: true;
    headers: true;
    idempotencyKey: true;
    key: true;
    priority: true;
    shardKey: true;
    signal: true;
    ttlMs: true;
};
export declare const selectorNames: Names<Selector>;
export declare const selection: ({ key, prefix, pattern }: Selector) => Query;
export declare function postJson(path: string, body: unknown): Call;
export declare function checkBatch(what: string, records: unknown, options: WriteOptions, names?: Names<WriteOptions>): void;
/** What streams, queues and caches have in common. */
export declare class Log {
    #private;
    protected readonly session: Session;
    readonly name: string;
    protected readonly path: string;
    constructor(session: Session, kind: string, name: string);
    /**
     * Makes sure that the log exists. Without `update`, an existing log is not changed, and a given
     * setting that it does not have is "already_exists".
     */
    create<S extends Settings>(settings: Untyped<S>): Promise<void>;
    create(settings?: LogSettings | (LogSettings & RestSpelling & {
        ttl?: string;
    })): Promise<void>;
    protected append(route: string, given: Value, options: RecordOptions & WriteOptions, at?: string, calling?: Calling, replyWithin?: Countdown): Promise<Ack>;
    /** Reports whether a call's record may be a line of a shared request. */
    protected mayShare({ body }: Call, options: RecordOptions & WriteOptions): boolean;
    protected appendLines(route: string, lines: string[], options: WriteOptions, call?: Partial<Call>): Promise<Reply>;
    protected write(call: Call, options: WriteOptions): Promise<Reply>;
    protected items<T>(call: Omit<Call, "method">, item: (data: never) => T): AsyncGenerator<Awaited<T>, void, unknown>;
}
