// SPDX-License-Identifier: Apache-2.0
import { maxSharedBytes } from "./combiner.js";
import { duration, MargayError } from "./errors.js";
import { checkedId, encodeSelection, rescheduleQuery, } from "./jobs.js";
import { checkOptions } from "./options.js";
import { Change, DeadLetter, Entry, encodeLine, headersOf, recordNames, StreamRecord, toBytes, toData, toText, } from "./records.js";
import { scheduleOf, schedulePath, storeSchedule, } from "./schedules.js";
import { Session, segment, } from "./session.js";
import { encodeSettings, groupNames, logNames, } from "./settings.js";
import { Subscription } from "./subscription.js";
import { Tracing } from "./tracing.js";
import { Worker } from "./worker.js";
const writeNames = { idempotencyKey: true };
const appendNames = { ...recordNames, ...writeNames };
const putNames = { ttlMs: true, ...writeNames };
const selectorNames = { key: true, prefix: true, pattern: true };
const subscribeNames = { durable: true, start: true, ...selectorNames };
const watchNames = { snapshot: true, start: true, ...selectorNames };
/** A line would accept an empty key and drop a priority that is NaN, which a lone request refuses. */
const mayShare = ({ idempotencyKey, key, shardKey, priority }) => idempotencyKey === undefined &&
    key?.length !== 0 &&
    shardKey !== "" &&
    Number.isInteger(priority ?? 0);
const selection = ({ key, prefix, pattern }) => [
    ["key", key],
    ["prefix", prefix],
    ["pattern", pattern],
];
/** A client of a gateway. It sends nothing until it is used, and need not be closed. */
export class Client {
    #session;
    constructor(options) {
        this.#session = new Session(options);
    }
    /** Returns a stream by its name, [[TENANT/]NAMESPACE/]NAME. */
    stream(name) {
        return new Stream(this.#session, "streams", name);
    }
    cache(name) {
        return new Cache(this.#session, "caches", name);
    }
    queue(name) {
        return new Queue(this.#session, "queues", name);
    }
}
class Log {
    session;
    name;
    path;
    #collection;
    constructor(session, kind, name) {
        this.session = session;
        [this.#collection, this.name] = session.locate(kind, name);
        this.path = `${this.#collection}/${segment(this.name)}`;
    }
    async create(settings = {}) {
        const spec = encodeSettings("create", settings, logNames);
        await this.postJson(this.#collection, { ...spec, name: this.name });
    }
    postJson(path, body, call = {}) {
        const headers = { "Content-Type": "application/json" };
        return this.session.send({
            method: "POST",
            path,
            body: JSON.stringify(body),
            headers,
            ...call,
        });
    }
    async append(route, given, options) {
        const value = toData(given);
        const query = [
            ["key", options.key],
            ["shard_key", options.shardKey],
            ["delay", duration(options.delayMs, "delayMs")],
            ["ttl", duration(options.ttlMs, "ttlMs")],
            ["priority", options.priority],
        ];
        for (const [name, data] of headersOf(options)) {
            if (name.includes(":")) {
                throw new TypeError(`header "${name}": only a batch can have a name with a colon`);
            }
            query.push(["header", Uint8Array.from([...toBytes(`${name}:`), ...toBytes(data)])]);
        }
        const body = toBytes(value);
        const call = { method: "POST", path: this.path + route, query, body };
        if (this.session.producers.inUse && body.length <= maxSharedBytes && mayShare(options)) {
            return this.session.combiner.publish(this.path, encodeLine({ ...options, value }), call);
        }
        return (await this.write(call, options)).json();
    }
    async appendBatch(route, records, options, inject) {
        if (!Array.isArray(records))
            throw new TypeError("want an array of records");
        if (records.length === 0)
            return;
        const body = records.map((record) => encodeLine(record, inject)).join("\n");
        const headers = { "Content-Type": "application/x-ndjson" };
        const call = { method: "POST", path: this.path + route, body, headers };
        await this.write(call, options);
    }
    write(call, { idempotencyKey }) {
        return this.session.producers.write(this.path, call, idempotencyKey);
    }
    async *pages(path, query, item) {
        let cursor;
        do {
            const paged = [...query, ["limit", 1000], ["cursor", cursor]];
            const reply = await this.session.send({ method: "GET", path, query: paged });
            const page = reply.json();
            yield* page.items.map(item);
            cursor = page.next;
        } while (cursor);
    }
}
/** A log that is read in order. */
export class Stream extends Log {
    /** Stores a record durably, and once despite retries. */
    async publish(value, options = {}) {
        checkOptions("publish", options, appendNames);
        return this.append("/records", value, options);
    }
    /**
     * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
     * within each shard, unless it has an `idempotencyKey` or the cluster runs an earlier release.
     */
    async publishBatch(records, options = {}) {
        checkOptions("publishBatch", options, writeNames);
        return this.appendBatch("/records", records, options);
    }
    /** Returns an iterator over the records, which reconnects without gaps or repeats. */
    async subscribe(options = {}) {
        checkOptions("subscribe", options, subscribeNames);
        const { durable } = options;
        const query = [...selection(options), ["from", options.start]];
        let commits;
        if (durable !== undefined) {
            query.push(["durable", durable], ["exclusive", "true"]);
            commits = `${this.path}/cursors/${segment(durable)}/commit`;
        }
        const call = { method: "GET", path: `${this.path}/records`, query };
        return Subscription.open(this.session, call, (data) => new StreamRecord(data), commits);
    }
}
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
        checkOptions("push", options, appendNames);
        const ack = await this.#pushing((inject) => this.append("/messages", value, inject?.(options) ?? options));
        return { ...ack, id: `${ack.shard}/${ack.offset}` };
    }
    /** Like {@link Stream.publishBatch}. */
    async pushBatch(messages, options = {}) {
        checkOptions("pushBatch", options, writeNames);
        return this.#pushing((inject) => this.appendBatch("/messages", messages, options, inject));
    }
    /**
     * Makes the broker push a value by a cron expression or an interval. Each tick is pushed once and
     * never early; after an outage, only the latest is. If the schedule exists with the same settings,
     * nothing changes.
     */
    async createSchedule(name, value, options) {
        return this.#schedule(storeSchedule(this.path, name, value, options));
    }
    /** Iterates over the queue's schedules by name. */
    schedules() {
        return this.pages(`${this.path}/schedules`, [], scheduleOf);
    }
    /** Returns a schedule, or throws "not_found". */
    async getSchedule(name) {
        return this.#schedule({ method: "GET", path: schedulePath(this.path, name) });
    }
    /** Stops a schedule's ticks. */
    async pauseSchedule(name) {
        return this.#schedule({ method: "POST", path: `${schedulePath(this.path, name)}/pause` });
    }
    /** Resumes a schedule, without the ticks of its pause. */
    async resumeSchedule(name) {
        return this.#schedule({ method: "POST", path: `${schedulePath(this.path, name)}/resume` });
    }
    /** Pushes a schedule's message now, and returns its id. An unknown outcome is not retried. */
    async runSchedule(name) {
        const path = `${schedulePath(this.path, name)}/run`;
        const reply = await this.session.send({ method: "POST", path, once: true });
        return reply.json().id;
    }
    /** Deletes a schedule, or throws "not_found". Its messages stay in the queue. */
    async deleteSchedule(name) {
        await this.session.send({ method: "DELETE", path: schedulePath(this.path, name) });
    }
    async #schedule(call) {
        return scheduleOf((await this.session.send(call)).json());
    }
    async createGroup(group, options = {}) {
        const { start, update, ...settings } = encodeSettings("createGroup", options, groupNames);
        const accepts = (reply) => Boolean(update) && reply.error().code === "conflict";
        await this.postJson(`${this.path}/groups`, { name: group, from: start, settings }, { accepts });
        // Update even without a conflict: an interrupted update may have reached only some shards.
        if (update)
            await this.postJson(`${this.#group(group)}/settings`, settings, { method: "PUT" });
    }
    #group(name) {
        return `${this.path}/groups/${segment(name)}`;
    }
    /** Counts the group's unsettled messages. */
    async depth(group) {
        const reply = await this.session.send({ method: "GET", path: `${this.#group(group)}/depth` });
        const { in_flight, ...rest } = reply.json();
        return { ...rest, inFlight: in_flight };
    }
    /** Stops the group's deliveries until {@link resume}. Messages that workers hold are finished. */
    async pause(group) {
        await this.session.send({ method: "POST", path: `${this.#group(group)}/pause` });
    }
    /** Restarts the group's deliveries. */
    async resume(group) {
        await this.session.send({ method: "POST", path: `${this.#group(group)}/resume` });
    }
    /** Returns a message's state in the group. An id that was never pushed is "not_found". */
    async state(group, id) {
        const path = `${this.#group(group)}/messages/${checkedId(id)}`;
        const reply = await this.session.send({ method: "GET", path });
        const { due, ...rest } = reply.json();
        return due ? { ...rest, due: new Date(due) } : rest;
    }
    /**
     * Settles a waiting message for one group or for every group, and returns the number of groups. If
     * no group can cancel it, the error is "conflict" while a worker has the message, and "not_found"
     * once it is settled or dead.
     */
    async cancel(id, options = {}) {
        checkOptions("cancel", options, { group: true });
        return this.#change(id, "cancel", [["group", options.group]]);
    }
    /** Makes a waiting message due after a delay, or at a time. Otherwise it is like {@link cancel}. */
    async reschedule(id, options) {
        return this.#change(id, "reschedule", rescheduleQuery(options));
    }
    async #change(id, verb, query) {
        const path = `${this.path}/messages/${checkedId(id)}/${verb}`;
        const reply = await this.session.send({ method: "POST", path, query });
        return reply.json().count;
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
    deadLetters(group) {
        return this.pages(`${this.#group(group)}/dead-letters`, [], (data) => new DeadLetter(data));
    }
    /**
     * Delivers dead letters again with fresh attempts, and returns their number. `rate` limits them to
     * that many per second. The call is not repeated after an unknown outcome.
     */
    async redrive(group, ids, options = {}) {
        checkOptions("redrive", options, { rate: true });
        return this.#changeDead(group, "redrive", ids, options.rate);
    }
    /** Settles dead letters, and returns their number. See also {@link redrive}. */
    async discard(group, ids) {
        return this.#changeDead(group, "discard", ids);
    }
    async #changeDead(group, verb, ids, rate) {
        const body = { ...encodeSelection(ids), rate };
        if (body.ids?.length === 0)
            return 0;
        const path = `${this.#group(group)}/dead-letters/${verb}`;
        // A repeat would also select the messages that have become dead letters since.
        const reply = await this.postJson(path, body, { once: true });
        return reply.json().count;
    }
}
function condition(version) {
    if (!Number.isInteger(version))
        throw new TypeError(`version ${version}: want an integer`);
    return version === 0 ? { "If-None-Match": "*" } : { "If-Match": `"${version}"` };
}
const keyQuery = (key, { ttlMs } = {}) => [
    ["key", toBytes(key)],
    ["ttl", ttlMs === "none" ? ttlMs : duration(ttlMs, "ttlMs")],
];
const versionOf = (reply) => Number(reply.header("Margay-Version"));
const conditionFailed = ({ status }) => status === 412;
/** A log that is read by key. */
export class Cache extends Log {
    /** Returns the key's entry, without its headers, or undefined if the key is missing. */
    async get(key) {
        const reply = await this.session.send({
            method: "GET",
            path: `${this.path}/key`,
            query: keyQuery(key),
            // Without that header, the cache is missing.
            accepts: ({ status, headers }) => status === 404 && headers.has("Margay-Version"),
        });
        if (reply.status === 404)
            return undefined;
        const expires = reply.headers.get("Margay-Expires");
        return new Entry({ key, value: reply.body, version: versionOf(reply), expires });
    }
    /** Sets a key and returns its version. */
    async put(key, value, options = {}) {
        checkOptions("put", options, putNames);
        return versionOf(await this.#write({ method: "PUT", body: toBytes(toData(value)) }, key, options));
    }
    /**
     * Sets a key only if it has `version`, which is 0 for a missing key. Returns the new version, or
     * undefined if the key has another.
     */
    async compareAndSet(key, value, options) {
        checkOptions("compareAndSet", options, { version: true, ...putNames });
        const headers = condition(options.version);
        const reply = await this.#write({ method: "PUT", body: toBytes(toData(value)), headers }, key, options);
        return conditionFailed(reply) ? undefined : versionOf(reply);
    }
    /** Deletes a key, which need not exist. Returns false only if it does not have `version`. */
    async delete(key, options = {}) {
        checkOptions("delete", options, { version: true, ...writeNames });
        const headers = options.version === undefined ? {} : condition(options.version);
        return !conditionFailed(await this.#write({ method: "DELETE", headers }, key, options));
    }
    #write(call, key, options) {
        const target = { path: `${this.path}/key`, query: keyQuery(key, options) };
        const accepts = call.headers && conditionFailed;
        return this.write({ ...call, ...target, accepts }, options);
    }
    async increment(key, by = 1, options = {}) {
        checkOptions("increment", options, putNames);
        const query = [...keyQuery(key, options), ["delta", by]];
        const call = { method: "POST", path: `${this.path}/increment`, query };
        const reply = await this.write(call, options);
        const sum = BigInt(/"value":\s*(-?\d+)/.exec(toText(reply.body))?.[1] ?? "?"); // JSON.parse rounds
        if (typeof by === "bigint")
            return sum;
        if (Number.isSafeInteger(Number(sum)))
            return Number(sum);
        const message = `the increment was applied, but the sum ${sum} needs a bigint`;
        throw new MargayError("not_a_number", message, { mayHaveHappened: true });
    }
    /** Iterates over the entries in the byte order of their keys. */
    list(selector = {}) {
        checkOptions("list", selector, selectorNames);
        return this.pages(`${this.path}/keys`, selection(selector), (data) => new Entry(data));
    }
    /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
    async watch(options = {}) {
        checkOptions("watch", options, watchNames);
        const snapshot = String(options.snapshot ?? true);
        const query = [...selection(options), ["snapshot", snapshot], ["from", options.start]];
        const call = { method: "GET", path: `${this.path}/keys`, query };
        return Subscription.open(this.session, call, (data) => new Change(data));
    }
}
