import { Log, type Selector, type WriteOptions } from "./log.js";
import { type Ack, type Data, type NewRecord, type RecordOptions, StreamRecord, type Value } from "./records.js";
import { Subscription } from "./subscription.js";
export interface SubscribeOptions extends Selector {
    /**
     * Stores the position in the cluster under this name. A record counts as processed when the next
     * one is requested. Commits happen during the iteration and on closing, so a crash repeats the
     * last records. If another reader takes the name, the iteration throws "taken_over".
     */
    durable?: string;
    /**
     * "latest", "earliest", an RFC 3339 time, an age such as "-15m", or a `position`. The default is
     * "latest", or "earliest" with `durable`.
     *
     * With `durable`, a `position` always applies, and throws "bad_request" if it is before the stored
     * one. Any other start applies only to a new name, and must not be in the future.
     */
    start?: string;
    /**
     * Continues if retention or a trim deletes the next records. The next record then has a `gap`. By
     * default the error is "out_of_range", also with `durable`.
     */
    skipLost?: boolean;
}
/** A log that is read in order. */
export declare class Stream extends Log {
    /** Stores a record durably, and once despite retries. */
    publish(value: Value, options?: RecordOptions & WriteOptions): Promise<Ack>;
    /**
     * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
     * within each shard, unless it has an `idempotencyKey`.
     */
    publishBatch(records: (NewRecord<Value> | Data)[], options?: WriteOptions): Promise<void>;
    /** Returns an iterator over the records, which reconnects without gaps or repeats. */
    subscribe(options?: SubscribeOptions): Promise<Subscription<StreamRecord>>;
}
