// SPDX-License-Identifier: Apache-2.0
// The arguments and results of the operations on a queue's groups and on single messages.
import { duration, MargayError } from "./errors.js";
import { checkStrictly } from "./options.js";
export function unmatchedOf(name, { items: [log] }) {
    const what = `count the messages of ${name}`;
    if (!log)
        throw new MargayError("not_found", `${what}: no such queue`);
    const { usage } = log;
    if (!usage) {
        throw new MargayError("permission_denied", `${what}: the credential may not read them all`);
    }
    const exact = usage.state === "current" && !usage.unmatched_is_estimate;
    return { kept: usage.unmatched ?? 0, dropped: usage.dropped ?? 0, exact };
}
export function checkedId(id) {
    if (typeof id === "string" && /^\d+\/\d+$/.test(id))
        return id;
    throw new TypeError(`message id ${id}: want SHARD/OFFSET, such as the id of a push's result`);
}
export function rescheduleQuery(options) {
    checkStrictly("reschedule", options, { delayMs: true, at: true, group: true, signal: true });
    const { delayMs, at, group } = options;
    if (delayMs === undefined ? !(at instanceof Date) : at !== undefined) {
        throw new TypeError("reschedule: want either delayMs, or at as a Date");
    }
    return [
        ["delay", duration(delayMs, "delayMs")],
        ["at", at?.toISOString()],
        ["group", group],
    ];
}
export function encodeSelection(ids) {
    if (ids === "all")
        return { all: true };
    if (!Array.isArray(ids))
        throw new TypeError('want an array of message ids, or "all"');
    return { ids: ids.map(checkedId) };
}
