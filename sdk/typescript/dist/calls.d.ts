import { type CallState, type Problem } from "./errors.js";
import { CallReply, type StoredReply } from "./records.js";
import type { CallOptions } from "./signals.js";
export declare const defaultTimeoutMs = 30000;
export declare const defaultKeepMs = 60000;
export interface KeepReplyOptions {
    /** Makes the message a call, whose outcome `Queue.reply` gets for this time after it has ended. */
    keepReplyMs?: number;
    /** Makes the message a call, and names the group that replies, if several would receive it. */
    replyFrom?: string;
}
export declare const callingNames: {
    readonly keepReplyMs: true;
    readonly replyFrom: true;
};
export interface ReplyOptions extends CallOptions {
    /** How long to wait for the outcome. The default is 30 s, and `Infinity` is no limit. */
    timeoutMs?: number;
}
/** The parameters that make messages calls. */
export type Calling = Partial<Record<"keep_reply" | "reply_from", string>>;
/** Returns what remains of a caller's deadline, as the `reply_within` of an attempt that begins now. */
export type Countdown = () => string;
export declare function countdownOf(totalMs: number, delayMs?: number): Countdown;
export declare function callingOf({ keepReplyMs, replyFrom }: KeepReplyOptions): Calling | undefined;
export declare function checkTicket(ticket: unknown): asserts ticket is string;
type StoredError = {
    type: string;
    message: string;
};
/** The gateway's form of an outcome. */
export type CallOutcome = StoredReply | {
    ticket: string;
    state: CallState;
    reason?: string;
    error_reply?: StoredError;
} | {
    ticket: string;
    state?: undefined;
    error: Problem;
};
/** Returns an outcome's reply, or throws its error. */
export declare function replyOf(outcome: CallOutcome): CallReply;
export {};
