// SPDX-License-Identifier: Apache-2.0

// Translates a handler's result into a settlement, and reads the gateway's response to it.

import { duration, ErrorReply, MargayError, Postpone, problemOf, Reject, Retry } from "./errors.js";
import { toBytes, toData, type Value } from "./records.js";
import type { Reply } from "./reply.js";

const maxReplyBytes = 1 << 20;
const maxErrorTypeBytes = 128;
const maxErrorMessage = 4096; // the broker keeps that many bytes
const maxReason = 256; // the broker keeps no more, and a batch must fit in a request
const maxRepliesLength = 4 << 20; // characters of the replies in a request; half of the gateway's limit

export interface Outcome {
  action: "ack" | "reply" | "error" | "nack" | "reject" | "release" | "postpone" | "extend";
  delay?: string;
  reason?: string;
  value?: string;
  encoding?: "base64";
  type?: string;
  message?: string;
}

/** The worker failed, perhaps because of this message. By that reason, brokers make it a suspect. */
export const lostOutcome: Outcome = { action: "nack", reason: "its consumer was lost" };

export type Item = Outcome & { receipt: string };

/** A settlement that is not confirmed yet. */
export interface Result {
  gateway: string;
  item: Item;
  /** When its claim has ended for certain, by `performance.now`. */
  until: number;
  /** The delivery, without its contents. */
  id: string;
  attempt: number;
}

/** Returns how many of the first results, up to `most`, fit in one request. The first always does. */
export function fitting(results: Result[], most: number): number {
  let length = 0;
  const end = results.findIndex(({ item }, count) => {
    length += item.value?.length ?? 0;
    length += 6 * (item.message?.length ?? 0); // JSON's longest escape
    return count === most || length > maxRepliesLength;
  });
  return end < 0 ? results.length : end;
}

/** Returns the settlement that replies with a handler's result, or throws as a handler would. */
export function replyWith(result: unknown): Outcome {
  if (result === undefined || result === null) return { action: "ack" };
  const bytes = toBytes(toData(result as Value));
  if (bytes.length > maxReplyBytes) {
    throw new Reject(`the reply of ${bytes.length} bytes exceeds the limit of ${maxReplyBytes}`);
  }
  return { action: "reply", value: bytes.toBase64(), encoding: "base64" };
}

function errorReplyOf(error: ErrorReply): Outcome {
  const type = String(error.type ?? "") || "error";
  const message = String(error.message).slice(0, maxErrorMessage).toWellFormed();
  if (!/[\p{Cc}\p{Surrogate}]/u.test(type) && toBytes(type).length <= maxErrorTypeBytes) {
    return { action: "error", type, message };
  }
  // The gateway would refuse a whole batch for it, and a retry would not repair it.
  const quoted = JSON.stringify(type.slice(0, 40));
  const fault = `error type ${quoted}: want at most 128 bytes without control characters`;
  const reason = message ? `${fault}: ${message}` : fault;
  return { action: "reject", reason: reason.slice(0, maxReason).toWellFormed() };
}

/**
 * Reports whether a write was applied earlier, and only its result is lost. A job's retries would
 * outlast the dedup window, and then apply it again.
 */
function wasApplied(failure: unknown): boolean {
  const problem = failure instanceof MargayError ? problemOf(failure) : undefined;
  return problem?.status === 410 && problem.class === "unknown";
}

/** Returns the settlement for what a handler threw. Reading that runs the user's code. */
export function outcomeOf(failure: unknown): Outcome {
  const outcome: Outcome = { action: "nack", reason: "an object was thrown" };
  try {
    if (failure instanceof Postpone)
      return { action: "postpone", delay: duration(failure.delayMs) };
    if (failure instanceof ErrorReply) return errorReplyOf(failure);
    if (failure instanceof Reject || wasApplied(failure)) outcome.action = "reject";
    if (failure instanceof Retry) outcome.delay = duration(failure.delayMs);
    if (failure instanceof Error || typeof failure !== "object") {
      const text = String(isDeliberate(failure) ? failure.message : failure);
      outcome.reason = text.slice(0, maxReason).toWellFormed();
    }
  } catch {
    // The attempt has failed all the same.
  }
  return outcome;
}

export function isDeliberate(failure: unknown): failure is Error {
  try {
    return [Retry, Postpone, Reject, ErrorReply].some((kind) => failure instanceof kind);
  } catch {
    return false; // a revoked proxy
  }
}

/** Returns the codes of a settlement's failed items by index. All others took effect. */
export function failedItems(reply: Reply): Map<number, string> {
  const details = Object.entries(reply.status === 200 ? {} : reply.error().details);
  const items = details.filter(([path]) => path.startsWith("items["));
  return new Map(items.map(([path, code]) => [Number(path.slice("items[".length, -1)), code]));
}
