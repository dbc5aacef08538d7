// SPDX-License-Identifier: Apache-2.0
// Translates a handler's result into a settlement, and reads the gateway's response to it.
import { duration, Postpone, Reject, Retry } from "./errors.js";
import { toBase64, toBytes, toData, wellFormed } from "./records.js";
const maxReplyBytes = 1 << 20;
const maxRepliesLength = 4 << 20; // characters of the replies in a request; half of the gateway's limit
export const isPostponement = (item) => item?.action === "postpone";
export const isReply = (item) => item?.action === "reply";
/** An old gateway refuses a whole batch for one postponement or reply, so those are sent apart. */
export const shareRequest = (a, b) => a.gateway === b.gateway &&
    isPostponement(a.item) === isPostponement(b.item) &&
    isReply(a.item) === isReply(b.item);
/** Returns how many of the first results, up to `most`, fit in one request. The first always does. */
export function fitting(results, most) {
    let length = 0;
    const end = results.findIndex(({ item }, count) => {
        length += item.value?.length ?? 0;
        return count === most || length > maxRepliesLength;
    });
    return end < 0 ? results.length : end;
}
/** Returns the settlement that replies with a handler's result, or throws as a handler would. */
export function replyWith(result) {
    if (result === undefined || result === null)
        return { action: "ack" };
    const bytes = toBytes(toData(result));
    if (bytes.length > maxReplyBytes) {
        throw new Reject(`the reply of ${bytes.length} bytes exceeds the limit of ${maxReplyBytes}`);
    }
    return { action: "reply", value: toBase64(bytes), encoding: "base64" };
}
/** Returns the settlement for what a handler threw. Reading that runs the user's code. */
export function outcomeOf(failure) {
    const outcome = { action: "nack", reason: "an object was thrown" };
    try {
        if (failure instanceof Postpone)
            return { action: "postpone", delay: duration(failure.delayMs) };
        if (failure instanceof Reject)
            outcome.action = "reject";
        if (failure instanceof Retry)
            outcome.delay = duration(failure.delayMs);
        if (failure instanceof Error || typeof failure !== "object") {
            const text = String(isDeliberate(failure) ? failure.message : failure);
            // The broker keeps no more of a reason, and a batch must fit in a request.
            outcome.reason = wellFormed(text.slice(0, 256));
        }
    }
    catch {
        // The attempt has failed all the same.
    }
    return outcome;
}
export function isDeliberate(failure) {
    try {
        return failure instanceof Retry || failure instanceof Postpone || failure instanceof Reject;
    }
    catch {
        return false; // a revoked proxy
    }
}
/** Returns the codes of a settlement's failed items by index. All others took effect. */
export function failedItems(reply) {
    const details = Object.entries(reply.status === 200 ? {} : reply.error().details);
    const items = details.filter(([path]) => path.startsWith("items["));
    return new Map(items.map(([path, code]) => [Number(path.slice("items[".length, -1)), code]));
}
