import type { Call } from "./request.js";
import type { Session } from "./session.js";
import { type CallOptions } from "./signals.js";
/**
 * An iterator over records or changes, which reconnects by itself. Leaving a `for await` loop closes
 * it, and so does {@link close} from elsewhere. If its signal aborts, it closes, and the iteration throws
 * "cancelled".
 */
export declare class Subscription<T> implements AsyncIterableIterator<T> {
    #private;
    /** Returns a subscription that delivers every later write. */
    static open<T>(session: Session, call: Call, item: (data: never) => T, commits?: string): Promise<Subscription<T>>;
    private constructor();
    /** The position after the last item. Pass it as `start` to resume there. */
    get position(): string;
    [Symbol.asyncIterator](): this;
    next(): Promise<IteratorResult<T, undefined>>;
    return(): Promise<IteratorResult<T, undefined>>;
    /** Stores a durable subscription's position now, including the current record. */
    commit(options?: CallOptions): Promise<void>;
    /** Commits the records that count as processed, and disconnects. */
    close(): Promise<void>;
}
