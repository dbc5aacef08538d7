// SPDX-License-Identifier: Apache-2.0

// The options and outcomes of calls, which are messages whose publisher gets the worker's reply.

import { CallError, type CallState, duration, fromProblem, type Problem } from "./errors.js";
import { CallReply, type StoredReply } from "./records.js";
import type { CallOptions } from "./signals.js";

export const defaultTimeoutMs = 30_000;
export const defaultKeepMs = 60_000;

export interface KeepReplyOptions {
  /** Makes the message a call, whose outcome `Queue.reply` gets for this time after it has ended. */
  keepReplyMs?: number;
  /** Makes the message a call, and names the group that replies, if several would receive it. */
  replyFrom?: string;
}

export const callingNames = { keepReplyMs: true, replyFrom: true } as const;

export interface ReplyOptions extends CallOptions {
  /** How long to wait for the outcome. The default is 30 s, and `Infinity` is no limit. */
  timeoutMs?: number;
}

/** The parameters that make messages calls. */
export type Calling = Partial<Record<"keep_reply" | "reply_from", string>>;

/** Returns what remains of a caller's deadline, as the `reply_within` of an attempt that begins now. */
export type Countdown = () => string;

export function countdownOf(totalMs: number, delayMs = 0): Countdown {
  duration(totalMs, "timeoutMs"); // throws now if it is out of range
  const end = performance.now() + totalMs;
  // The gateway refuses a time within the delay. That is right only if the whole time is.
  const leastMs = Math.min(totalMs, Number(delayMs) + 0.01);
  return () => duration(Math.max(end - performance.now(), leastMs)) as string;
}

export function callingOf({ keepReplyMs, replyFrom }: KeepReplyOptions): Calling | undefined {
  if (keepReplyMs === undefined && replyFrom === undefined) return undefined;
  if (replyFrom !== undefined && (typeof replyFrom !== "string" || !replyFrom)) {
    throw new TypeError(`replyFrom "${replyFrom}": want the name of a group`);
  }
  return { keep_reply: duration(keepReplyMs, "keepReplyMs"), reply_from: replyFrom };
}

// It is strict, because a ticket that the gateway cannot parse would fail the poll of the others.
const ticketPattern = /^(0|[1-9]\d{0,8})\/(0|[1-9]\d{0,18})@(any|(0|[1-9]\d{0,18})-[\da-f]{8})$/;

export function checkTicket(ticket: unknown): asserts ticket is string {
  if (typeof ticket === "string" && ticketPattern.test(ticket)) return;
  throw new TypeError(`ticket ${ticket}: want the ticket of a call's push or of a CallError`);
}

type StoredError = { type: string; message: string };

/** The gateway's form of an outcome. */
export type CallOutcome =
  | StoredReply
  | { ticket: string; state: CallState; reason?: string; error_reply?: StoredError }
  | { ticket: string; state?: undefined; error: Problem };

const phrases: Partial<Record<CallState, string>> = {
  pending: "has no reply yet, and may still run",
  expired: "expired",
  failed: "failed in its last attempt",
};

const isReply = (outcome: CallOutcome): outcome is StoredReply =>
  outcome.state === "replied" || outcome.state === "acked";

/** Returns an outcome's reply, or throws its error. */
export function replyOf(outcome: CallOutcome): CallReply {
  if (isReply(outcome)) return new CallReply(outcome);
  if (outcome.state === undefined) throw fromProblem(outcome.error);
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
