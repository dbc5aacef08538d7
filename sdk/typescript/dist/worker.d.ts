import { Message } from "./records.js";
import type { Session } from "./session.js";
import { type CallOptions } from "./signals.js";
import { type WorkerLog } from "./worker-log.js";
export type Handler = (message: Message) => unknown;
export interface WorkerOptions {
    /** The number of handlers that run at once. The default is 1. */
    concurrency?: number;
    /**
     * Creates a missing group. By default that is an error, because the name may be misspelt. The new
     * group is permanent and has no filter; for any other, first call `Queue.createGroup`.
     */
    createGroup?: boolean;
    /** The most handlers that this worker starts per second, evenly spaced. The default is no limit. */
    rate?: number;
    /** Identifies the worker in the group's listings. The default is HOST/PID, or "browser". */
    name?: string;
    /**
     * The time after which a running handler's attempt has failed. The message's `signal` then aborts, and
     * the handler's result is ignored. The handler counts towards `concurrency` until it returns. The
     * default is no limit.
     */
    timeLimitMs?: number;
    /**
     * Makes what the handler returns the reply to a `call`. `undefined` and `null` ack without one. If it
     * exceeds 1 MiB, the message is rejected. By default the result is ignored.
     */
    replyWithResult?: boolean;
    /** Stops the worker, as {@link Worker.stop} does. */
    signal?: AbortSignal;
}
/** Runs a handler within a trace. */
type Span = (message: Message, handle: () => unknown) => unknown;
/** Calls a handler for a group's messages. See `Queue.worker`. */
export declare class Worker {
    #private;
    constructor(session: Session, path: string, log: WorkerLog, handler: Handler, options: WorkerOptions, span?: Span);
    /** Works until {@link stop}, a signal or a lasting error, and then stops cleanly. */
    run(options?: CallOptions): Promise<void>;
    /**
     * Resolves once the running handlers have finished and everything is settled. Messages that have
     * not started are released. So are those whose handlers outlast `graceMs`, 25 s by default, unless
     * the process had an uncaught exception while they ran: they then use an attempt. A handler that
     * calls it must not wait for it.
     */
    stop(options?: {
        graceMs?: number;
    }): Promise<void>;
}
export {};
