/** A request failed, after any retries. */
export declare class MargayError extends Error {
    /** The stable name of the error, such as "not_found" or "conflict". */
    readonly code: string;
    readonly name = "MargayError";
    /** Whether the write may have been applied, in whole or in part. If not, nothing was changed. */
    mayHaveHappened: boolean;
    /** Whether the same request may succeed later. */
    retryable: boolean;
    retryAfterMs: number;
    /** Pass it to a repeat of the write, so that it is stored once. */
    idempotencyKey?: string;
    /** The failed parts of a batch or the invalid fields, by their paths. */
    details: Record<string, string>;
    constructor(
    /** The stable name of the error, such as "not_found" or "conflict". */
    code: string, message: string, fields?: Partial<Pick<MargayError, "mayHaveHappened" | "retryable" | "cause">>);
}
/**
 * Why a call has no reply. All but "pending" are final. A "failed" call has used its last attempt. With
 * "error", the worker has thrown an {@link ErrorReply}.
 */
export type CallState = "pending" | "error" | "rejected" | "failed" | "expired" | "cancelled" | "lost";
/** A call is stored, and has no reply. If it is pending, pass its ticket to `Queue.reply` to wait again. */
export declare class CallError extends MargayError {
    readonly ticket: string;
    readonly state: CallState;
    /** An error reply's message, or else why there is no reply, such as the last attempt's error. */
    readonly reason: string;
    /** An error reply's type, or "" in any other state. */
    readonly errorType: string;
    /** The message's id. */
    readonly id: string;
    constructor(code: string, message: string, ticket: string, state: CallState, 
    /** An error reply's message, or else why there is no reply, such as the last attempt's error. */
    reason?: string, 
    /** An error reply's type, or "" in any other state. */
    errorType?: string);
}
/** Returns the error of another call that has failed for the same reason. */
export declare function copyOf(error: MargayError, mayHaveHappened: boolean): MargayError;
/**
 * What an error shows about the gateway that was asked:
 *
 * - "failing": it may be at fault, so that another may succeed.
 * - "down": it cannot be reached or is stopping, so its receipts are lost.
 * - "untrusted", "no gateway": the address is of no use.
 */
export type Blame = "failing" | "down" | "untrusted" | "no gateway";
export declare const blameOf: (error: MargayError) => Blame | undefined;
/** Returns the URLs to which a control plane directs its clients, with commas between them. */
export declare const gatewaysOf: (error: MargayError) => string;
/** The context file, the environment or an option does not describe a usable connection. */
export declare class ConfigError extends Error {
    readonly name = "ConfigError";
}
/** Throw it in a handler to have the message redelivered after a delay. It counts an attempt. */
export declare class Retry extends Error {
    readonly delayMs: number;
    readonly name = "Retry";
    constructor(delayMs: number, reason?: string);
}
/** Throw it in a handler to have the message redelivered after a delay, as the same attempt. */
export declare class Postpone extends Error {
    readonly delayMs: number;
    readonly name = "Postpone";
    constructor(delayMs: number);
}
/** Throw it in a handler to make the message a dead letter at once, with the given reason. */
export declare class Reject extends Error {
    readonly name = "Reject";
}
/**
 * Throw it in a handler to end a call with an error, without a retry or a dead letter. The caller gets a
 * {@link CallError} with the state "error". If no caller awaits this group's reply, the message becomes a
 * dead letter, so that the failure is seen. The first 4 KiB of the message are kept.
 */
export declare class ErrorReply extends Error {
    /**
     * What callers distinguish errors by, such as "not_found". It has at most 128 bytes and no control
     * characters; otherwise the message is rejected.
     */
    readonly type: string;
    readonly name = "ErrorReply";
    constructor(
    /**
     * What callers distinguish errors by, such as "not_found". It has at most 128 bytes and no control
     * characters; otherwise the message is rejected.
     */
    type: string, message?: string);
}
/** Formats a duration for the gateway. */
export declare function duration(ms: number | undefined, name?: string): string | undefined;
/** Formats a `ttlMs` for the gateway. */
export declare const lifetime: (ms: number | "none" | undefined) => string | undefined;
/** A problem document. */
export interface Problem {
    status: number;
    code: string;
    class: "refused" | "fatal" | "unknown";
    detail: string;
    fenced?: boolean;
    errors?: {
        path: string;
        message: string;
    }[];
}
/** Returns the document of an error that came from a server, and not from a proxy or the network. */
export declare const problemOf: (error: MargayError) => Problem | undefined;
/** Reports whether no attempt of the write is stored, or ever will be. */
export declare function isFenced(error: MargayError): boolean;
/** Gives an error another code, and puts a reason before its message. */
export declare function recode(error: MargayError, code: string, reason: string): MargayError;
/** Marks the error of a server that does not serve the call's path. */
export declare function blameRoute(error: MargayError): void;
export declare function fromProblem(problem: Problem): MargayError;
export declare function fromResponse(status: number, headers: Pick<Headers, "get">, body: string): MargayError;
/** Returns a failure in the form of Node's fetch, for {@link fromNetwork}. */
export declare const networkFailure: (code: string) => Error;
/** Translates a failure of fetch. Node gives its cause; browsers never do. */
export declare function fromNetwork(failure: unknown, url: string, hint?: string): MargayError;
