// SPDX-License-Identifier: Apache-2.0
// The arguments and results of the operations on a queue's groups and on single messages.
import { duration } from "./errors.js";
import { checkOptions } from "./options.js";
export function checkedId(id) {
    if (typeof id === "string" && /^\d+\/\d+$/.test(id))
        return id;
    throw new TypeError(`message id ${id}: want SHARD/OFFSET, such as the id of a push's result`);
}
export function rescheduleQuery(options) {
    checkOptions("reschedule", options, { delayMs: true, at: true, group: true });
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
