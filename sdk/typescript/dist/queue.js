// SPDX-License-Identifier: Apache-2.0
import { callingNames, callingOf, checkTicket, countdownOf, defaultKeepMs, defaultTimeoutMs, replyOf, } from "./calls.js";
import { CallError, MargayError } from "./errors.js";
import { checkedId, encodeSelection, rescheduleQuery, unmatchedOf, } from "./jobs.js";
import { appendNames, checkBatch, Log, postJson, writeNames } from "./log.js";
import { checkMs, checkOptions, checkSignalOption, checkStrictly, signalOf } from "./options.js";
import { DeadLetter, dueTime, dueTimeOf, encodeLine, } from "./records.js";
import { scheduleOf, schedulePath, storeSchedule, } from "./schedules.js";
import { segment } from "./session.js";
import { encodeSettings, encodeThrottle, groupNames, } from "./settings.js";
import { after, callNames, checkSignal, onAbort } from "./signals.js";
import { Tracing } from "./tracing.js";
import { Worker } from "./worker.js";
import { WorkerLog } from "./worker-log.js";
const pushNames = { ...appendNames, ...callingNames };
const batchNames = { ...writeNames, ...callingNames, at: true };
const replyNames = { ...callNames, timeoutMs: true };
const { at: _, ...queueCallNames } = { ...pushNames, ...replyNames };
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
    /** Stores a message durably, and once despite retries. An object or a number is stored as JSON. */
    async push(value, options = {}) {
        checkOptions("push", options, pushNames);
        return this.#push(value, options, dueTime(options.at));
    }
    /** Like {@link push}, with the given time as the option `at`. */
    async pushAt(at, value, options = {}) {
        checkOptions("pushAt", options, pushNames);
        return this.#push(value, options, dueTime(at ?? new Date(Number.NaN)));
    }
    async #push(value, options, at, within) {
        const calling = callingOf(options);
        const { shard, offset, duplicate, ticket } = await this.#pushing((inject) => this.append("/messages", value, inject?.(options) ?? options, at, calling, within));
        const pushed = { shard, offset, duplicate, id: `${shard}/${offset}` };
        return ticket ? { ...pushed, ticket } : pushed;
    }
    /**
     * Pushes a message, once despite retries, and returns its worker's reply. Without `ttlMs`, no worker of
     * the replying group starts the message after `timeoutMs`; other groups still get it.
     *
     * Once the message is stored, a failure is a {@link CallError}. If no group would receive it, the error
     * is "not_found", with "group" in its `details`. Any number of calls to a queue wait on five connections.
     */
    async call(value, options = {}) {
        checkStrictly("call", options, queueCallNames);
        checkSignalOption("call", options);
        const { timeoutMs = defaultTimeoutMs, keepReplyMs = defaultKeepMs, signal } = options;
        checkMs("timeoutMs", timeoutMs);
        if (timeoutMs === 0)
            throw new RangeError("call: timeoutMs is 0: to not wait, use push with keepReplyMs");
        const deadline = performance.now() + timeoutMs;
        const { ticket = "" } = await this.#pushWithin(timeoutMs, value, { ...options, keepReplyMs });
        try {
            return replyOf(await this.session.awaiter.wait(this.path, ticket, deadline, signal));
        }
        catch (error) {
            if (!(error instanceof MargayError) || error instanceof CallError)
                throw error;
            if ("ticket" in error.details)
                throw error; // no outcome is kept, so the call is not pending
            const detail = error.message.slice(`${error.code}: `.length);
            const message = `call ${ticket} is stored, but its wait failed: ${detail}`;
            throw Object.assign(new CallError(error.code, message, ticket, "pending"), {
                cause: error.cause,
            });
        }
    }
    async #pushWithin(ms, value, options) {
        const { signal } = options;
        checkSignal(signal);
        const limit = new AbortController();
        const timer = after(ms, () => limit.abort());
        const unlisten = onAbort(signal, () => limit.abort(signal?.reason));
        try {
            return await this.#pushCall(ms, value, { ...options, signal: limit.signal });
        }
        catch (error) {
            // A gateway can also return "cancelled", so the code alone does not show that the timer fired.
            const late = limit.signal.aborted && !signal?.aborted;
            if (!late || !(error instanceof MargayError) || error.code !== "cancelled")
                throw error;
            const message = "timeout: the call's timeout ended before its push was acknowledged";
            throw Object.assign(error, { code: "timeout", message });
        }
        finally {
            clearTimeout(timer);
            unlisten();
        }
    }
    /** Pushes a call whose caller waits for the given time. */
    async #pushCall(timeoutMs, value, options) {
        const given = options.ttlMs ?? undefined; // a row may have null
        if (given !== undefined || timeoutMs === Infinity) {
            return this.#push(value, { ...options, ttlMs: given });
        }
        const limitMs = Math.max(timeoutMs, 1); // a shorter one could be sent as 0, which means none
        const deadline = countdownOf(limitMs, options.delayMs);
        return this.#push(value, { ...options, ttlMs: undefined }, undefined, deadline);
    }
    /**
     * Waits for an outcome, by the `ticket` of a push with `keepReplyMs` or of an error. Without a reply, it
     * throws a {@link CallError}, whose state is "pending" after `timeoutMs`. With 0, it asks once. The error
     * is "not_found" once the outcome is no longer kept, and for the calls of others unless the credential
     * may consume the queue.
     */
    async reply(ticket, options = {}) {
        checkTicket(ticket);
        const given = typeof options === "object" ? options : {}; // `map` passes an index
        checkStrictly("reply", given, replyNames);
        const { timeoutMs = defaultTimeoutMs, signal } = given;
        checkMs("timeoutMs", timeoutMs);
        const { session } = this;
        if (timeoutMs > 0) {
            return replyOf(await session.awaiter.wait(this.path, ticket, performance.now() + timeoutMs, signal));
        }
        const path = `${this.path}/reply`;
        const query = [["ticket", ticket]];
        const response = await session.send({ method: "GET", path, query, signal });
        return replyOf(response.json());
    }
    async pushBatch(messages, options = {}) {
        checkBatch("pushBatch", messages, options, batchNames);
        if (messages.length === 0)
            return { ids: [] };
        const { at } = options;
        const times = at
            ? messages.map((m, i) => dueTime(typeof at === "function" ? at(m, i) : at))
            : messages.map(dueTimeOf);
        const calling = callingOf(options);
        const query = Object.entries(calling ?? {});
        const reply = await this.#pushing((inject) => {
            const lines = messages.map((message, i) => encodeLine(message, inject, times[i]));
            return this.appendLines("/messages", lines, options, { ids: true, query });
        });
        const { ids, tickets } = reply.json();
        return (tickets ? { ids, tickets } : { ids });
    }
    /**
     * Removes every message that was pushed before the call, for all groups, and returns their number.
     * If that is an estimate, it reports a warning. Groups and schedules stay. It needs the `manage` grant.
     */
    async purge(options = {}) {
        checkStrictly("purge", options, callNames); // a filter must not be ignored
        const { signal } = options;
        const call = { method: "POST", path: `${this.path}/purge`, signal };
        // The second request names its offsets, so that a repeat or a late copy removes nothing newer.
        const plan = await this.session.send({ ...call, query: [["dry_run", "true"]] });
        const found = plan.json();
        await this.session.send({ ...call, query: [["before", found.before]] });
        if (found.count_is_estimate) {
            this.session.warn(`the number of purged messages, ${found.count}, is an estimate`);
        }
        return found.count;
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
        return this.items({ path: `${this.path}/schedules`, signal }, scheduleOf);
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
        const call = { method: "POST", path, signal: given.signal };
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
    /**
     * Replaces the group's throttle, and keeps its other settings. `{}` removes the throttle. Running
     * workers follow from their next message on.
     */
    async setThrottle(group, throttle, options) {
        const patch = postJson(`${this.#group(group)}/settings`, {
            throttle: encodeThrottle(throttle),
        });
        const signal = signalOf("setThrottle", options);
        await this.session.command({ ...patch, method: "PATCH", signal });
    }
    #group(name) {
        return `${this.path}/groups/${segment(name)}`;
    }
    /** Counts the group's unsettled messages. */
    async depth(group, options) {
        const path = `${this.#group(group)}/depth`;
        const signal = signalOf("depth", options);
        const reply = await this.session.send({ method: "GET", path, signal });
        const { in_flight, ...rest } = reply.json();
        return { ...rest, inFlight: in_flight };
    }
    /** Counts the messages that no group has selected. It needs the grant `consume` or `manage`. */
    async unmatched(options) {
        const signal = signalOf("unmatched", options);
        const [, , , tenant, , namespace, , name] = this.path.split("/");
        const log = decodeURIComponent(`${tenant}/${namespace}/${name}`);
        const query = [
            ["usage", "true"],
            ["log", log],
        ];
        const reply = await this.session.send({ method: "GET", path: "/v1/logs", query, signal });
        return unmatchedOf(log, reply.json());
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
        const reply = await this.session.send({ method: "GET", path, signal });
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
        return this.#count({ method: "POST", path, query, signal });
    }
    /**
     * Returns a worker that calls the handler once you `run` it. If the handler resolves, the message
     * is acked. If it throws, the message is redelivered after the group's backoff; see also `Retry`,
     * `Postpone`, `Reject` and `ErrorReply`. Claims are extended meanwhile, unless the handler blocks the
     * event loop. Delivery is at least once.
     */
    worker(group, handler, options = {}) {
        const span = this.#tracing?.processing.bind(this.#tracing, group);
        const log = new WorkerLog(this.session, this.name, group);
        return new Worker(this.session, this.#group(group), log, handler, options, span);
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
        return this.#count({ ...postJson(path, body), signal });
    }
}
