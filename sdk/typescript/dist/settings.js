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
    appendTimestamps: true,
    kafkaConfigs: true,
    tiered: true,
    localMaxAgeMs: true,
    localMaxBytes: true,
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
};
export const restName = (name) => name.replace(/Ms$/, "").replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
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
