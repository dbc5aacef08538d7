// SPDX-License-Identifier: Apache-2.0
import { duration, MargayError } from "./errors.js";
import { checkStrictly } from "./options.js";
import { encodeLine, StreamRecord, toData } from "./records.js";
import { segment } from "./session.js";
const scheduleNames = {
    cron: true,
    zone: true,
    everyMs: true,
    headers: true,
    ttlMs: true,
    priority: true,
    update: true,
    signal: true,
};
export function scheduleOf(data) {
    const { name, cron, zone, every, ttl, priority = 0, paused, ticks, problem, withheld = false, } = data;
    const message = new StreamRecord({ ...data, shard: 0, offset: 0, append_time: "" });
    const { value, text, headers } = message;
    const [next, last] = [data.next, data.last].map((time) => (time ? new Date(time) : undefined));
    return {
        name,
        cron,
        zone,
        every,
        ttl,
        priority,
        paused,
        next,
        last,
        ticks,
        problem,
        withheld,
        value,
        text,
        headers,
    };
}
export const schedulePath = (queue, name) => `${queue}/schedules/${segment(name)}`;
function withSortedKeys(_, value) {
    if (typeof value !== "object" || value === null || Array.isArray(value))
        return value;
    return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
/** Encodes equal JSON values alike, as the Python client does, so they do not conflict. */
function stable(value) {
    const data = toData(value);
    return data === value ? data : JSON.stringify(JSON.parse(String(data)), withSortedKeys);
}
/** Returns the call that creates or updates a schedule of the queue at a path. */
export function storeSchedule(queue, name, value, options) {
    checkStrictly("createSchedule", options, scheduleNames);
    const { cron, zone, everyMs, update, headers, ttlMs, priority } = options;
    const message = JSON.parse(encodeLine({ value: stable(value), headers, ttlMs, priority }));
    const settings = { ...message, cron, zone, every: duration(everyMs, "everyMs") };
    return {
        signal: options.signal,
        method: update ? "PUT" : "POST",
        path: update ? schedulePath(queue, name) : `${queue}/schedules`,
        body: JSON.stringify(update ? settings : { ...settings, name }),
        headers: { "Content-Type": "application/json" },
    };
}
export async function* allSchedules(session, signal) {
    const [path] = session.locate("schedules", "");
    const missed = [];
    for await (const page of session.pages({ path, signal })) {
        for (const item of page.items)
            yield { ...scheduleOf(item), queue: item.queue, withheld: true };
        missed.push(...page.unreachable.map(({ queue, error }) => `${queue} (${error})`));
    }
    if (missed.length > 0) {
        const message = `list schedules: those of these queues are missing: ${missed.join(", ")}`;
        throw new MargayError("unavailable", message, { retryable: true });
    }
}
