import { MargayError } from "./errors.js";
export interface CallOptions {
    /**
     * Ends the call at once with the error "cancelled", whose `cause` is the signal's reason. A write that
     * was already sent may still be applied, which the error's `mayHaveHappened` reports.
     */
    signal?: AbortSignal;
}
export declare const callNames: {
    readonly signal: true;
};
/** Calls `listener` if the signal aborts from now on, until the result is called. */
export declare function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void;
export declare const cancelled: (signal: AbortSignal | undefined, mayHaveHappened?: boolean) => MargayError;
export declare function checkSignal(signal: AbortSignal | undefined): void;
/** Waits for an operation but throws as soon as the signal aborts. The operation continues. */
export declare function unlessAborted<T>(operation: Promise<T>, signal?: AbortSignal, writes?: boolean): Promise<T>;
/** Like setTimeout, which would fire at once for more than 24 days. */
export declare const after: (ms: number, action: () => void) => NodeJS.Timeout;
/** Waits, but no longer than until the signal aborts. */
export declare function sleep(ms: number, signal?: AbortSignal): Promise<void>;
