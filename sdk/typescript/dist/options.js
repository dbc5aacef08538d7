// SPDX-License-Identifier: Apache-2.0
// JavaScript ignores a misspelt option, so every public function checks the names that it is given.
import { callNames } from "./signals.js";
/** The names that other libraries, or other operations, have for an option. */
const synonyms = {
    abortsignal: "signal",
    apikey: "token",
    attempts: "maxAttempts",
    ex: "ttlMs",
    expires: "ttlMs",
    from: "start",
    jobid: "idempotencyKey",
    maxretries: "maxAttempts",
    partitions: "shards",
    px: "ttlMs",
    timeout: "timeLimitMs",
};
const stem = (name) => name
    .replace(/(Ms|_ms|Seconds|_seconds)$/, "")
    .replace(/[_-]/g, "")
    .toLowerCase();
/** Reports whether two texts differ only in one letter, or in the order of two. */
function resembles(a, b) {
    let at = 0;
    while (at < a.length && a[at] === b[at])
        at++;
    const sameAfter = (i, j) => a.slice(at + i) === b.slice(at + j);
    const swapped = a[at] === b[at + 1] && a[at + 1] === b[at] && sameAfter(2, 2);
    return sameAfter(1, 1) || sameAfter(1, 0) || sameAfter(0, 1) || swapped;
}
/** Returns the known name that an unknown one probably stands for. */
export function intended(name, known) {
    const given = stem(name);
    return (known.find((right) => stem(right) === given || right === synonyms[given]) ??
        known.find((right) => given.length > 3 && resembles(given, stem(right))));
}
export function unknownOption(what, name, known) {
    const right = intended(name, known);
    const unit = right?.endsWith("Ms") ? ", in milliseconds" : "";
    const hint = right ? `use "${right}"${unit}` : `want one of ${known.join(", ")}`;
    return new TypeError(`${what}: unknown option "${name}": ${hint}`);
}
export function checkObject(what, options) {
    if (typeof options !== "object" || options === null || Array.isArray(options)) {
        throw new TypeError(`${what}: want the options as an object`);
    }
}
const maxRemembered = 256;
// Each row of a batch has the same further fields, so the results of `intended` are remembered.
const intentions = new WeakMap();
function intention(name, known) {
    const remembered = intentions.get(known) ?? new Map();
    if (!remembered.has(name)) {
        if (remembered.size >= maxRemembered)
            remembered.clear();
        intentions.set(known, remembered.set(name, intended(name, Object.keys(known))));
    }
    return remembered.get(name);
}
/** The names that Margay's clients and gateway have for a write's condition, and for its dedup id. */
const conditionNames = { ifVersion: true, ifAbsent: true, ifMatch: true, ifNoneMatch: true };
const dedupNames = { dedupId: true, idempotencyKey: true };
/**
 * Throws a TypeError if a write's unknown option is a condition or a dedup id. A write that ignored
 * one would overwrite or repeat data.
 */
function refuseSafeguard(what, name, given, known) {
    const refusal = (hint) => new TypeError(`${what}: unknown option "${name}": ${hint}`);
    if (intention(name, conditionNames)) {
        throw refusal(`use "version" (0 for a missing key) with a cache's compareAndSet or delete; no other write has a condition`);
    }
    if (!intention(name, dedupNames))
        return;
    if (!known.idempotencyKey) {
        throw refusal('use "idempotencyKey" for the whole batch, or write each record with its own');
    }
    if (given.idempotencyKey === undefined)
        throw refusal('use "idempotencyKey"');
}
/**
 * Throws a TypeError if a name resembles that of a missing option, or if a write would ignore a
 * condition or a dedup id. Other names are ignored, because programs pass a database's rows and
 * their own settings. `refused` lists the options of related operations that would silently have no
 * effect here.
 */
export function checkOptions(what, options, known, refused) {
    checkObject(what, options);
    const given = options;
    const isWrite = known.idempotencyKey || known.value; // a record of a batch has a value
    // Inherited names do not count: a received message has the getter `dedupId`, and may be written again.
    for (const name of Object.keys(given)) {
        if (Object.hasOwn(known, name) || given[name] === undefined)
            continue;
        if (isWrite)
            refuseSafeguard(what, name, given, known);
        const right = intention(name, known);
        const misspelt = right !== undefined && given[right] === undefined;
        if (misspelt || (refused && Object.hasOwn(refused, name))) {
            throw unknownOption(what, name, Object.keys(known));
        }
    }
    // A write's options may be an application's row, whose `signal` is its own data.
    const ownData = known.idempotencyKey && given.throwIfAborted === undefined;
    if (known.signal && !ownData)
        checkSignalOption(what, options);
}
/** Refuses every unknown name. No release of the operations that use it has accepted any. */
export const checkStrictly = (what, options, known) => checkOptions(what, options, known, options);
/** Returns the signal of a write, unless that is a row's own data. */
export const realSignal = ({ signal }) => signal?.addEventListener ? signal : undefined;
export function checkSignalOption(what, options) {
    if ("throwIfAborted" in options || (options.signal && !options.signal.addEventListener)) {
        throw new TypeError(`${what}: want { signal } with an AbortSignal`);
    }
}
/** Returns the signal of an operation that has no other option. */
export function signalOf(what, options) {
    // As a callback of `map`, such an operation is given an index.
    if (typeof options !== "object" || options === null)
        return undefined;
    checkOptions(what, options, callNames);
    return options.signal;
}
/** Refuses a time that timers and comparisons would silently misread, such as "5s". */
export function checkMs(name, ms) {
    if (ms !== undefined && !(typeof ms === "number" && ms >= 0)) {
        throw new RangeError(`${name} ${ms}: want a number of milliseconds`);
    }
}
