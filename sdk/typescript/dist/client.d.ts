import { type CancelOptions, type DeadLetterSelection, type Depth, type MessageState, type RescheduleOptions } from "./jobs.js";
import { type Ack, Change, type Data, DeadLetter, Entry, type NewRecord, type Pushed, type RecordOptions, StreamRecord, type Value } from "./records.js";
import { type Schedule, type ScheduleOptions } from "./schedules.js";
import { type Call, type ClientOptions, type Query, type Reply, Session } from "./session.js";
import { type GroupSettings, type LogSettings, type RestSpelling, type Settings, type Untyped } from "./settings.js";
import { Subscription } from "./subscription.js";
import { type Inject } from "./tracing.js";
import { type Handler, Worker, type WorkerOptions } from "./worker.js";
export interface WriteOptions {
    /** Deduplicates the write across processes. The client's own retries need none. */
    idempotencyKey?: string;
}
export interface PutOptions extends WriteOptions {
    /** The key's lifetime. The default is the cache's; "none" overrides that. */
    ttlMs?: number | "none";
}
/** Selects keys. A pattern is like "device/+/state". A cache takes only one of the three. */
export interface Selector {
    key?: Data;
    prefix?: Data;
    pattern?: string;
}
export interface SubscribeOptions extends Selector {
    /**
     * Stores the position in the cluster under this name. A record counts as processed when the next
     * one is requested. Commits happen during the iteration and on closing, so a crash repeats the
     * last records. If another reader takes the name, the iteration throws "taken_over".
     */
    durable?: string;
    /**
     * "latest" (the default), "earliest", an RFC 3339 time, an age such as "-15m", or a `position`.
     * It does not apply to a durable name that exists.
     */
    start?: string;
}
export interface WatchOptions extends Selector {
    /** Begins with a reset and the current entries. The default is true. */
    snapshot?: boolean;
    /** Resumes after the `position` of an earlier watch instead. */
    start?: string;
}
/** A client of a gateway. It sends nothing until it is used, and need not be closed. */
export declare class Client {
    #private;
    constructor(options: ClientOptions);
    /** Returns a stream by its name, [[TENANT/]NAMESPACE/]NAME. */
    stream(name: string): Stream;
    cache(name: string): Cache;
    queue(name: string): Queue;
}
declare class Log {
    #private;
    protected readonly session: Session;
    readonly name: string;
    protected readonly path: string;
    constructor(session: Session, kind: string, name: string);
    /** Creates the log, unless it exists with the same settings. */
    create<S extends Settings>(settings: Untyped<S>): Promise<void>;
    create(settings?: LogSettings | (LogSettings & RestSpelling & {
        ttl?: string;
    })): Promise<void>;
    protected postJson(path: string, body: unknown, call?: Partial<Call>): Promise<Reply>;
    protected append(route: string, given: Value, options: RecordOptions & WriteOptions): Promise<Ack>;
    protected appendBatch(route: string, records: (NewRecord<Value> | Data)[], options: WriteOptions, inject?: Inject): Promise<void>;
    protected write(call: Call, { idempotencyKey }: WriteOptions): Promise<Reply>;
    protected pages<T>(path: string, query: Query, item: (data: never) => T): AsyncGenerator<Awaited<T>, void, unknown>;
}
/** A log that is read in order. */
export declare class Stream extends Log {
    /** Stores a record durably, and once despite retries. */
    publish(value: Value, options?: RecordOptions & WriteOptions): Promise<Ack>;
    /**
     * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
     * within each shard, unless it has an `idempotencyKey` or the cluster runs an earlier release.
     */
    publishBatch(records: (NewRecord<Value> | Data)[], options?: WriteOptions): Promise<void>;
    /** Returns an iterator over the records, which reconnects without gaps or repeats. */
    subscribe(options?: SubscribeOptions): Promise<Subscription<StreamRecord>>;
}
/** A log whose messages are shared among the workers of each group. */
export declare class Queue extends Log {
    #private;
    constructor(session: Session, kind: string, name: string);
    /** Stores a message durably, and once despite retries. An object or a number is stored as JSON. */
    push(value: Value, options?: RecordOptions & WriteOptions): Promise<Pushed>;
    /** Like {@link Stream.publishBatch}. */
    pushBatch(messages: (NewRecord<Value> | Data)[], options?: WriteOptions): Promise<void>;
    /**
     * Makes the broker push a value by a cron expression or an interval. Each tick is pushed once and
     * never early; after an outage, only the latest is. If the schedule exists with the same settings,
     * nothing changes.
     */
    createSchedule(name: string, value: Value, options: ScheduleOptions): Promise<Schedule>;
    /** Iterates over the queue's schedules by name. */
    schedules(): AsyncGenerator<Schedule, void>;
    /** Returns a schedule, or throws "not_found". */
    getSchedule(name: string): Promise<Schedule>;
    /** Stops a schedule's ticks. */
    pauseSchedule(name: string): Promise<Schedule>;
    /** Resumes a schedule, without the ticks of its pause. */
    resumeSchedule(name: string): Promise<Schedule>;
    /** Pushes a schedule's message now, and returns its id. An unknown outcome is not retried. */
    runSchedule(name: string): Promise<string>;
    /** Deletes a schedule, or throws "not_found". Its messages stay in the queue. */
    deleteSchedule(name: string): Promise<void>;
    /**
     * Creates a group, unless it exists with the same settings. Other settings are a conflict without
     * `update`. A queue keeps each message until every group has settled it.
     */
    createGroup<S extends Settings>(group: string, options: Untyped<S>): Promise<void>;
    createGroup(group: string, options?: GroupSettings | (GroupSettings & RestSpelling & {
        backoff?: readonly string[];
    })): Promise<void>;
    /** Counts the group's unsettled messages. */
    depth(group: string): Promise<Depth>;
    /** Stops the group's deliveries until {@link resume}. Messages that workers hold are finished. */
    pause(group: string): Promise<void>;
    /** Restarts the group's deliveries. */
    resume(group: string): Promise<void>;
    /** Returns a message's state in the group. An id that was never pushed is "not_found". */
    state(group: string, id: string): Promise<MessageState>;
    /**
     * Settles a waiting message for one group or for every group, and returns the number of groups. If
     * no group can cancel it, the error is "conflict" while a worker has the message, and "not_found"
     * once it is settled or dead.
     */
    cancel(id: string, options?: CancelOptions): Promise<number>;
    /** Makes a waiting message due after a delay, or at a time. Otherwise it is like {@link cancel}. */
    reschedule(id: string, options: RescheduleOptions): Promise<number>;
    /**
     * Returns a worker that calls the handler once you `run` it. If the handler resolves, the message
     * is acked. If it throws, the message is redelivered after the group's backoff; see also `Retry`,
     * `Postpone` and `Reject`. Claims are extended meanwhile, unless the handler blocks the event loop.
     * Delivery is at least once.
     */
    worker(group: string, handler: Handler, options?: WorkerOptions): Worker;
    /** Iterates over the messages that the group no longer delivers. */
    deadLetters(group: string): AsyncGenerator<DeadLetter, void>;
    /**
     * Delivers dead letters again with fresh attempts, and returns their number. `rate` limits them to
     * that many per second. The call is not repeated after an unknown outcome.
     */
    redrive(group: string, ids: DeadLetterSelection, options?: {
        rate?: number;
    }): Promise<number>;
    /** Settles dead letters, and returns their number. See also {@link redrive}. */
    discard(group: string, ids: DeadLetterSelection): Promise<number>;
}
/** A log that is read by key. */
export declare class Cache extends Log {
    #private;
    /** Returns the key's entry, without its headers, or undefined if the key is missing. */
    get(key: Data): Promise<Entry | undefined>;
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
    increment(key: Data, by?: number, options?: PutOptions): Promise<number>;
    increment(key: Data, by: bigint, options?: PutOptions): Promise<bigint>;
    /** Iterates over the entries in the byte order of their keys. */
    list(selector?: Selector): AsyncGenerator<Entry, void>;
    /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
    watch(options?: WatchOptions): Promise<Subscription<Change>>;
}
export {};
