// SPDX-License-Identifier: Apache-2.0
import { callingNames } from "./calls.js";
import { maxSharedBytes, toBody } from "./combiner.js";
import { duration, lifetime } from "./errors.js";
import { checkOptions, realSignal } from "./options.js";
import { headersOf, lineOf, recordNames, toBytes, toData, } from "./records.js";
import { concatenate, Reply } from "./reply.js";
import { segment } from "./session.js";
import { encodeSettings, logNames, } from "./settings.js";
import { checkSignal } from "./signals.js";
export const writeNames = { idempotencyKey: true, signal: true };
export const appendNames = { ...recordNames, ...writeNames };
export const selectorNames = {
    key: true,
    prefix: true,
    pattern: true,
    signal: true,
};
/** How often `create` tries to update a log that other callers keep changing. */
const maxSetRounds = 100;
/** A line would accept an empty key and drop a priority that is NaN, which a lone request refuses. */
const meansSameInLine = ({ idempotencyKey, key, shardKey, priority, }) => idempotencyKey === undefined &&
    key?.length !== 0 &&
    shardKey !== "" &&
    Number.isInteger(priority ?? 0);
const ackOf = (stored) => (stored instanceof Reply ? stored.json() : stored);
export const selection = ({ key, prefix, pattern }) => [
    ["key", key],
    ["prefix", prefix],
    ["pattern", pattern],
];
export function postJson(path, body) {
    const headers = { "Content-Type": "application/json" };
    return { method: "POST", path, body: JSON.stringify(body), headers };
}
export function checkBatch(what, records, options, names = writeNames) {
    checkOptions(what, options, names, { ...recordNames, ...callingNames });
    if (!Array.isArray(records))
        throw new TypeError("want an array of records");
}
/** What streams, queues and caches have in common. */
export class Log {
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
        const { update, signal, ...spec } = encodeSettings("create", settings, logNames);
        const call = { ...postJson(this.#collection, { ...spec, name: this.name }), signal };
        if (update)
            await this.#set({ ...call, method: "PUT", path: this.path });
        else
            await this.session.send(call);
    }
    /** Replaces only the version that it has read, so that a late attempt undoes no later change. */
    async #set(put) {
        const get = { method: "GET", path: put.path, signal: put.signal };
        for (let round = 1;; round++) {
            const found = await this.session.send({ ...get, accepts: ({ status }) => status === 404 });
            const headers = { ...put.headers };
            if (found.ok)
                headers["If-Match"] = `"${found.json().version}"`;
            else
                headers["If-None-Match"] = "*";
            const accepts = ({ status }) => status === 412 && round < maxSetRounds;
            if ((await this.session.send({ ...put, headers, accepts })).ok)
                return;
        }
    }
    append(route, given, options, at, calling, replyWithin) {
        const value = toData(given);
        const query = [
            ["key", options.key],
            ["shard_key", options.shardKey],
            ["delay", duration(options.delayMs, "delayMs")],
            ["at", at],
            ["ttl", lifetime(options.ttlMs)],
            ["priority", options.priority],
        ];
        if (calling)
            query.push(...Object.entries(calling));
        for (const [name, data] of headersOf(options)) {
            if (name.includes(":")) {
                throw new TypeError(`header "${name}": only a batch can have a name with a colon`);
            }
            query.push(["header", concatenate([toBytes(`${name}:`), toBytes(data)])]);
        }
        const path = this.path + route;
        const signal = realSignal(options);
        const call = { method: "POST", path, query, body: toBody(value), replyWithin, signal };
        const stored = this.mayShare(call, options)
            ? this.session.combiner.publish(this.path, path, lineOf(value, options, at, calling), call)
            : this.write(call, options);
        return stored.then(ackOf);
    }
    /** Reports whether a call's record may be a line of a shared request. */
    mayShare({ body = "" }, options) {
        const { deduplicate } = this.session.producers;
        return deduplicate && body.length <= maxSharedBytes && meansSameInLine(options);
    }
    appendLines(route, lines, options, call) {
        const headers = { "Content-Type": "application/x-ndjson" };
        const body = lines.join("\n");
        return this.write({ method: "POST", path: this.path + route, body, headers, ...call }, options);
    }
    write(call, options) {
        const signal = realSignal(options);
        return this.session.producers.write(this.path, { ...call, signal }, options.idempotencyKey);
    }
    async *items(call, item) {
        for await (const page of this.session.pages(call)) {
            for (const data of page.items) {
                checkSignal(call.signal);
                yield item(data);
            }
        }
    }
}
