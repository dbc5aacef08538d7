// SPDX-License-Identifier: Apache-2.0
// The options and outcomes of calls, which are messages whose publisher gets the worker's reply.
import { CallError, duration, fromProblem } from "./errors.js";
import { CallReply } from "./records.js";
export const defaultTimeoutMs = 30_000;
export const defaultKeepMs = 60_000;
export const callingNames = { keepReplyMs: true, replyFrom: true };
export function countdownOf(totalMs, delayMs = 0) {
    duration(totalMs, "timeoutMs"); // throws now if it is out of range
    const end = performance.now() + totalMs;
    // The gateway refuses a time within the delay. That is right only if the whole time is.
    const leastMs = Math.min(totalMs, Number(delayMs) + 0.01);
    return () => duration(Math.max(end - performance.now(), leastMs));
}
export function callingOf({ keepReplyMs, replyFrom }) {
    if (keepReplyMs === undefined && replyFrom === undefined)
        return undefined;
    if (replyFrom !== undefined && (typeof replyFrom !== "string" || !replyFrom)) {
        throw new TypeError(`replyFrom "${replyFrom}": want the name of a group`);
    }
    return { keep_reply: duration(keepReplyMs, "keepReplyMs"), reply_from: replyFrom };
}
// It is strict, because a ticket that the gateway cannot parse would fail the poll of the others.
const ticketPattern = /^(0|[1-9]\d{0,8})\/(0|[1-9]\d{0,18})@(any|(0|[1-9]\d{0,18})-[\da-f]{8})$/;
export function checkTicket(ticket) {
    if (typeof ticket === "string" && ticketPattern.test(ticket))
        return;
    throw new TypeError(`ticket ${ticket}: want the ticket of a call's push or of a CallError`);
}
const phrases = {
    pending: "has no reply yet, and may still run",
    expired: "expired",
    failed: "failed in its last attempt",
};
const isReply = (outcome) => outcome.state === "replied" || outcome.state === "acked";
/** Returns an outcome's reply, or throws its error. */
export function replyOf(outcome) {
    if (isReply(outcome))
        return new CallReply(outcome);
    if (outcome.state === undefined)
        throw fromProblem(outcome.error);
    const { ticket, state, reason = "", error_reply: error } = outcome;
    if (error) {
        const message = `call ${ticket} failed: ${reason}`;
        throw new CallError("conflict", message, ticket, "error", error.message, error.type);
    }
    const late = state === "pending" || state === "expired";
    const why = reason && (late ? "; its last attempt failed: " : ": ") + reason;
    const message = `call ${ticket} ${phrases[state] ?? `was ${state}`}${why}`;
    throw new CallError(late ? "timeout" : "conflict", message, ticket, state, reason);
}
