// SPDX-License-Identifier: Apache-2.0
import { duration } from "./errors.js";
import { checkOptions } from "./options.js";
import { encodeLine, StreamRecord } from "./records.js";
import { segment } from "./session.js";
const scheduleNames = {
    cron: true,
    zone: true,
    everyMs: true,
    headers: true,
    ttlMs: true,
    priority: true,
    update: true,
};
export function scheduleOf(data) {
    const { name, cron, zone, every, paused, ticks, problem, withheld = false } = data;
    const message = new StreamRecord({ ...data, shard: 0, offset: 0, append_time: "" });
    const { value, text, headers } = message;
    const [next, last] = [data.next, data.last].map((time) => (time ? new Date(time) : undefined));
    return {
        name,
        cron,
        zone,
        every,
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
/** Returns the call that creates or updates a schedule of the queue at a path. */
export function storeSchedule(queue, name, value, options) {
    checkOptions("createSchedule", options, scheduleNames);
    const { cron, zone, everyMs, update, headers, ttlMs, priority } = options;
    const message = JSON.parse(encodeLine({ value, headers, ttlMs, priority }));
    const settings = { ...message, cron, zone, every: duration(everyMs, "everyMs") };
    return {
        method: update ? "PUT" : "POST",
        path: update ? schedulePath(queue, name) : `${queue}/schedules`,
        body: JSON.stringify(update ? settings : { ...settings, name }),
        headers: { "Content-Type": "application/json" },
    };
}
