// SPDX-License-Identifier: Apache-2.0
import { checkedId, encodeSelection, pushedBatch, rescheduleQuery, } from "./jobs.js";
import { appendNames, checkBatch, Log, postJson, writeNames } from "./log.js";
import { checkOptions, checkSignalOption, checkStrictly, signalOf } from "./options.js";
import { DeadLetter, dueTime, encodeLine, } from "./records.js";
import { scheduleOf, schedulePath, storeSchedule, } from "./schedules.js";
import { segment } from "./session.js";
import { encodeSettings, groupNames, } from "./settings.js";
import { callNames } from "./signals.js";
import { Tracing } from "./tracing.js";
import { Worker } from "./worker.js";
const batchNames = { ...writeNames, at: true };
const warnedOfAt = new WeakSet();
/** Reports whether the options of a push look like a request for a later time, rather than a row. */
const meansPushAt = (options) => "at" in options &&
    options.at instanceof Date &&
    +options.at > Date.now() &&
    !("value" in options);
/** A log whose messages are shared among the workers of each group. */
export class Queue extends Log {
    #tracing;
    constructor(session, kind, name) {
        super(session, kind, name);
        if (session.openTelemetry)
            this.#tracing = new Tracing(session.openTelemetry, name);
    }
    #pushing(push) {
        return this.#tracing ? this.#tracing.pushing(push) : push();
    }
    /**
     * Stores a message durably, and once despite retries. An object or a number is stored as JSON. The
     * options may be a row, so their `at` is ignored: see {@link pushAt}.
     */
    async push(value, options = {}) {
        checkOptions("push", options, appendNames);
        if (meansPushAt(options) && !warnedOfAt.has(this.session)) {
            warnedOfAt.add(this.session);
            this.session.warn('push ignores "at", which may be a row\'s own data: use pushAt');
        }
        return this.#push(value, options);
    }
    /** Like {@link push}, but groups receive the message at a given time. A past time means now. */
    async pushAt(at, value, options = {}) {
        checkOptions("pushAt", options, appendNames);
        return this.#push(value, options, dueTime(at ?? new Date(Number.NaN)));
    }
    async #push(value, options, at) {
        const { shard, offset, duplicate } = await this.#pushing((inject) => this.append("/messages", value, inject?.(options) ?? options, at));
        return { shard, offset, duplicate, id: `${shard}/${offset}` };
    }
    async pushBatch(messages, options = {}) {
        checkBatch("pushBatch", messages, options, batchNames);
        if (messages.length === 0)
            return pushedBatch([]);
        const { at } = options;
        const times = messages.map((m, i) => dueTime(typeof at === "function" ? at(m, i) : at));
        const needs = times.some(Boolean) ? "at" : undefined;
        const reply = await this.#pushing((inject) => {
            const lines = messages.map((message, i) => encodeLine(message, inject, times[i]));
            return this.appendLines("/messages", lines, options, { ids: true, needs });
        });
        return pushedBatch(reply.json().ids);
    }
    /**
     * Removes every message that was pushed before the call, for all groups, and returns their number.
     * Groups and schedules stay. It needs the `manage` grant.
     */
    async purge(options = {}) {
        checkStrictly("purge", options, callNames); // a filter must not be ignored
        const { signal } = options;
        const call = { method: "POST", path: `${this.path}/purge`, needs: "purge", signal };
        // The second request names its offsets, so that a repeat or a late copy removes nothing newer.
        const plan = await this.session.send({ ...call, query: [["dry_run", "true"]] });
        const { count, before } = plan.json();
        await this.session.send({ ...call, query: [["before", before]] });
        return count;
    }
    async #count(call) {
        return (await this.session.command(call)).json().count;
    }
    /**
     * Makes the broker push a value by a cron expression or an interval. Each tick is pushed once and
     * never early; after an outage, only the latest is. If the schedule exists with the given settings,
     * nothing changes.
     */
    async createSchedule(name, value, options) {
        const reply = await this.session.command(storeSchedule(this.path, name, value, options));
        return scheduleOf(reply.json());
    }
    /** Iterates over the queue's schedules by name. */
    schedules(options) {
        const signal = signalOf("schedules", options);
        return this.items({ path: `${this.path}/schedules`, needs: "schedules", signal }, scheduleOf);
    }
    /** Returns a schedule, or throws "not_found". */
    async getSchedule(name, options) {
        return scheduleOf((await this.#schedule("GET", name, "", options)).json());
    }
    /** Stops a schedule's ticks. */
    async pauseSchedule(name, options) {
        return scheduleOf((await this.#schedule("POST", name, "/pause", options)).json());
    }
    /** Resumes a schedule, without the ticks of its pause. */
    async resumeSchedule(name, options) {
        return scheduleOf((await this.#schedule("POST", name, "/resume", options)).json());
    }
    /**
     * Pushes a schedule's message now, once despite retries, and returns its id. Calls with one
     * `idempotencyKey` push once within the queue's dedup window. An error has a key.
     */
    async runSchedule(name, options) {
        const given = typeof options === "object" && options ? options : {}; // `map` passes an index
        checkOptions("runSchedule", given, writeNames);
        checkSignalOption("runSchedule", given);
        const path = `${schedulePath(this.path, name)}/run`;
        const call = { method: "POST", path, needs: "schedules", signal: given.signal };
        return (await this.session.keyed(call, given.idempotencyKey)).json().id;
    }
    /** Deletes a schedule, or throws "not_found". Its messages stay in the queue. */
    async deleteSchedule(name, options) {
        await this.#schedule("DELETE", name, "", options);
    }
    #schedule(method, name, route, options) {
        const path = schedulePath(this.path, name) + route;
        const call = {
            method,
            path,
            needs: "schedules",
            signal: signalOf(`schedule ${name}`, options),
        };
        return method === "GET" ? this.session.send(call) : this.session.command(call);
    }
    async createGroup(group, options = {}) {
        const { start, update, signal, ...settings } = encodeSettings("createGroup", options, groupNames);
        const accepts = (reply) => Boolean(update) && reply.error().code === "conflict";
        const create = postJson(`${this.path}/groups`, { name: group, from: start, settings });
        await this.session.command({ ...create, accepts, signal });
        if (!update)
            return;
        // Update even without a conflict: an interrupted update may have reached only some shards.
        const set = postJson(`${this.#group(group)}/settings`, settings);
        await this.session.command({ ...set, method: "PUT", signal });
    }
    #group(name) {
        return `${this.path}/groups/${segment(name)}`;
    }
    /** Counts the group's unsettled messages. */
    async depth(group, options) {
        const path = `${this.#group(group)}/depth`;
        const signal = signalOf("depth", options);
        const reply = await this.session.send({ method: "GET", path, needs: "jobs", signal });
        const { in_flight, ...rest } = reply.json();
        return { ...rest, inFlight: in_flight };
    }
    /** Stops the group's deliveries until {@link resume}. Messages that workers hold are finished. */
    async pause(group, options) {
        const signal = signalOf("pause", options);
        await this.session.command({ method: "POST", path: `${this.#group(group)}/pause`, signal });
    }
    /** Restarts the group's deliveries. */
    async resume(group, options) {
        const signal = signalOf("resume", options);
        await this.session.command({ method: "POST", path: `${this.#group(group)}/resume`, signal });
    }
    /** Returns a message's state in the group. An id that was never pushed is "not_found". */
    async state(group, id, options) {
        const signal = signalOf("state", options);
        const path = `${this.#group(group)}/messages/${checkedId(id)}`;
        const reply = await this.session.send({ method: "GET", path, needs: "jobs", signal });
        const { due, ...rest } = reply.json();
        return due ? { ...rest, due: new Date(due) } : rest;
    }
    /**
     * Settles a waiting message for one group or for every group, and returns the number of groups. If
     * no group can cancel it, the error is "conflict" while a worker has the message, and "not_found"
     * once it is settled or dead.
     */
    async cancel(id, options = {}) {
        checkStrictly("cancel", options, { group: true, signal: true });
        return this.#change(id, "cancel", [["group", options.group]], options);
    }
    /** Makes a waiting message due after a delay, or at a time. Otherwise it is like {@link cancel}. */
    async reschedule(id, options) {
        return this.#change(id, "reschedule", rescheduleQuery(options), options);
    }
    #change(id, verb, query, { signal }) {
        const path = `${this.path}/messages/${checkedId(id)}/${verb}`;
        return this.#count({ method: "POST", path, query, needs: "jobs", signal });
    }
    /**
     * Returns a worker that calls the handler once you `run` it. If the handler resolves, the message
     * is acked. If it throws, the message is redelivered after the group's backoff; see also `Retry`,
     * `Postpone` and `Reject`. Claims are extended meanwhile, unless the handler blocks the event loop.
     * Delivery is at least once.
     */
    worker(group, handler, options = {}) {
        const span = this.#tracing?.processing.bind(this.#tracing, group);
        return new Worker(this.session, this.#group(group), handler, options, span);
    }
    /** Iterates over the messages that the group no longer delivers. */
    deadLetters(group, options) {
        const path = `${this.#group(group)}/dead-letters`;
        const signal = signalOf("deadLetters", options);
        return this.items({ path, signal }, (data) => new DeadLetter(data));
    }
    /**
     * Delivers dead letters again with fresh attempts, and returns their number. `rate` limits them to
     * that many per second.
     */
    async redrive(group, ids, options = {}) {
        checkStrictly("redrive", options, { rate: true, signal: true });
        return this.#changeDead(group, "redrive", ids, options.signal, options.rate);
    }
    /** Settles dead letters, and returns their number. See also {@link redrive}. */
    async discard(group, ids, options) {
        return this.#changeDead(group, "discard", ids, signalOf("discard", options));
    }
    async #changeDead(group, verb, ids, signal, rate) {
        const body = { ...encodeSelection(ids), rate };
        if (body.ids?.length === 0)
            return 0;
        const path = `${this.#group(group)}/dead-letters/${verb}`;
        // At an old gateway, a repeat would also select the messages that have died since.
        return this.#count({ ...postJson(path, body), once: true, signal });
    }
}
