// SPDX-License-Identifier: Apache-2.0
import { duration } from "./errors.js";
import { checkObject, checkSignalOption, intended, unknownOption } from "./options.js";
export const logNames = {
    update: true,
    signal: true,
    shards: true,
    replicas: true,
    ack: true,
    minAck: true,
    fsync: true,
    fsyncIntervalMs: true,
    storage: true,
    keep: true,
    maxKeys: true,
    ttlMs: true,
    maxAgeMs: true,
    maxBytes: true,
    onFull: true,
    dedupWindowMs: true,
    maxDedupIds: true,
    segmentBytes: true,
    segmentAgeMs: true,
    partitioner: true,
    kafkaName: true,
    tombstoneRetentionMs: true,
    compactionLagMs: true,
    maxCompactionLagMs: true,
    appendTimestamps: true,
    kafkaConfigs: true,
    importSource: true,
    tiered: true,
    localMaxAgeMs: true,
    localMaxBytes: true,
    unmatched: true,
};
export const groupNames = {
    signal: true,
    start: true,
    update: true,
    ackWaitMs: true,
    maxAttempts: true,
    backoffMs: true,
    order: true,
    fairKeys: true,
    priorityAgeMs: true,
    deadLetterExpired: true,
    maxDeadLetters: true,
    filter: true,
    deleteAfterMs: true,
    throttle: true,
};
const throttleNames = {
    maxRunning: true,
    rate: true,
    burst: true,
    keyMaxRunning: true,
    keyRate: true,
    keyBurst: true,
};
const filterLists = ["keys", "prefixes", "patterns"];
// JSON would turn a Set, a Map or a RegExp into {}, which selects every message.
const isRecord = (value) => Object.prototype.toString.call(value) === "[object Object]";
function checkFilter(filter) {
    if (!isRecord(filter)) {
        throw new TypeError('filter: want an object such as { patterns: ["eu/#"] }');
    }
    const lists = Object.entries(filter);
    for (const [name, parts] of lists) {
        if (!filterLists.includes(name))
            throw unknownOption("filter", name, filterLists);
        if (parts === undefined)
            continue;
        if (!Array.isArray(parts) || parts.some((part) => typeof part !== "string")) {
            throw new TypeError(`filter: ${name}: want an array of strings`);
        }
    }
    // The server takes empty lists for no filter, but a caller who computed them expects no message.
    if (lists.length > 0 && lists.every(([, parts]) => !parts?.length)) {
        throw new RangeError("filter: its lists are empty: to select every message, pass {}");
    }
}
export const restName = (name) => name.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
/** Returns a throttle of either spelling as the REST API wants it. The server checks the bounds. */
export function encodeThrottle(throttle) {
    if (!isRecord(throttle)) {
        throw new TypeError("throttle: want an object such as { maxRunning: 4 }");
    }
    const known = Object.keys(throttleNames);
    const encoded = {};
    for (const [name, value] of Object.entries(throttle)) {
        const rest = known.map(restName).find((right, i) => name === right || name === known[i]);
        if (!rest)
            throw unknownOption("throttle", name, known);
        if (value === undefined)
            continue;
        if (Object.hasOwn(encoded, rest))
            throw new TypeError(`throttle: "${name}" is given twice`);
        // JSON would turn NaN and Infinity into null, which limits nothing.
        const isRate = rest.endsWith("rate");
        if (isRate ? typeof value !== "string" : !Number.isInteger(value)) {
            const want = isRate ? 'a text such as "20/s"' : "a whole number";
            throw new TypeError(`throttle: ${name} ${String(value)}: want ${want}`);
        }
        encoded[rest] = value;
    }
    return encoded;
}
/** Returns settings of either spelling as the REST API wants them. */
export function encodeSettings(what, settings, names) {
    checkObject(what, settings);
    checkSignalOption(what, settings);
    const known = Object.keys(names);
    const encoded = {};
    for (const [name, value] of Object.entries(settings)) {
        if (value === undefined)
            continue;
        const rest = restName(name);
        const typed = known.find((right) => restName(right) === rest);
        if (Object.hasOwn(encoded, rest))
            throw new TypeError(`${what}: "${typed}" is given twice`);
        if (name === typed) {
            if (name === "filter")
                checkFilter(value);
            if (name === "throttle")
                encoded[rest] = encodeThrottle(value);
            else
                encoded[rest] = name.endsWith("Ms") ? encodeMs(name, value) : value;
            continue;
        }
        // A newer server may have more settings, so it decides on a REST name that resembles none.
        const misspelt = name !== rest || (!typed && intended(name, known));
        const lacksUnit = typed?.endsWith("Ms") && [value].flat().some((v) => typeof v === "number");
        if (misspelt || lacksUnit)
            throw unknownOption(what, name, known);
        encoded[rest] = name === "backoff" && typeof value === "string" ? [value] : value;
    }
    return encoded;
}
function encodeMs(name, value) {
    if (name !== "backoffMs")
        return duration(value, name);
    return [value].flat().map((ms) => duration(ms, name));
}
