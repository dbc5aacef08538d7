// SPDX-License-Identifier: Apache-2.0
/** The names that other libraries, or other operations, have for an option. */
const synonyms = {
    apikey: "token",
    attempts: "maxAttempts",
    ex: "ttlMs",
    expires: "ttlMs",
    from: "start",
    jobid: "idempotencyKey",
    maxretries: "maxAttempts",
    partitions: "shards",
    px: "ttlMs",
};
const stem = (name) => name
    .replace(/(Ms|_ms|Seconds|_seconds)$/, "")
    .replaceAll("_", "")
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
/** Throws a TypeError that names the right option, if an unknown one has a value. */
export function checkOptions(what, options, known) {
    checkObject(what, options);
    for (const name of Object.keys(options)) {
        if (!Object.hasOwn(known, name) && options[name] !== undefined) {
            throw unknownOption(what, name, Object.keys(known));
        }
    }
}
/** Refuses a time that timers and comparisons would silently misread, such as "5s". */
export function checkMs(name, ms) {
    if (ms !== undefined && !(typeof ms === "number" && ms >= 0)) {
        throw new RangeError(`${name} ${ms}: want a number of milliseconds`);
    }
}
