// SPDX-License-Identifier: Apache-2.0
import { toBody } from "./combiner.js";
import { duration, isFenced, lifetime, MargayError } from "./errors.js";
import { Log, selection, selectorNames, writeNames, } from "./log.js";
import { checkOptions, realSignal, signalOf } from "./options.js";
import { Change, Entry, lineOf, toBytes, toData, toText, } from "./records.js";
import { Reply } from "./reply.js";
import { segment } from "./session.js";
import { Subscription } from "./subscription.js";
const putNames = { ttlMs: true, ...writeNames };
const incrementNames = { initialTtlMs: true, ...putNames };
const compareNames = { version: true, ...putNames };
const deleteNames = { version: true, ...writeNames };
const watchNames = { snapshot: true, start: true, ...selectorNames };
function condition(version) {
    if (!Number.isInteger(version))
        throw new TypeError(`version ${version}: want an integer`);
    return version === 0 ? { "If-None-Match": "*" } : { "If-Match": `"${version}"` };
}
const keyQuery = (key, { ttlMs } = {}) => [
    ["key", typeof key === "string" ? key : toBytes(key)],
    ["ttl", lifetime(ttlMs)],
];
/** The shortest TTL that is not sent as 0. A put refuses 0, which in a line means no expiry. */
const minTtlMs = 0.001;
const versionOf = (reply) => Number(reply.header("Margay-Version"));
const conditionFailed = ({ status }) => status === 412;
/** A failed condition is a result only if no earlier attempt can still take effect. */
const failedForCertain = (reply, inDoubt) => conditionFailed(reply) && (!inDoubt || isFenced(reply.error()));
/** A log that is read by key. */
export class Cache extends Log {
    /** The route of shared puts. A put is a publish with a key, which this route takes for any log. */
    #records;
    constructor(session, kind, name) {
        super(session, kind, name);
        this.#records = `${session.locate("streams", name)[0]}/${segment(this.name)}/records`;
    }
    /** Returns the key's entry, without its headers, or undefined if the key is missing. */
    async get(key, options) {
        const signal = signalOf("get", options);
        // A signal must end its get's request, so that get has one of its own.
        if (typeof key === "string" && !signal) {
            const got = await this.session.getter.get(this.path, key);
            if (got.state === "found")
                return new Entry({ ...got, key });
            if (got.state === "missing")
                return undefined;
        }
        const reply = await this.session.send({
            method: "GET",
            path: `${this.path}/key`,
            query: keyQuery(key),
            signal,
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
        checkOptions("put", options, putNames, { version: true, headers: true });
        const { ttlMs, idempotencyKey } = options;
        const data = toData(value);
        const call = {
            method: "PUT",
            path: `${this.path}/key`,
            query: keyQuery(key, options),
            body: toBody(data),
            signal: realSignal(options),
        };
        const record = { key, ttlMs, idempotencyKey };
        const zeroTtl = typeof ttlMs === "number" && ttlMs < minTtlMs;
        const { combiner } = this.session;
        const shares = combiner.puts > 0 && this.mayShare(call, record) && !zeroTtl;
        combiner.puts++;
        try {
            const stored = await (shares
                ? combiner.publish(this.path, this.#records, lineOf(data, record), call)
                : this.write(call, options));
            return stored instanceof Reply ? versionOf(stored) : stored.offset + 1;
        }
        finally {
            combiner.puts--;
        }
    }
    /**
     * Sets a key only if it has `version`, which is 0 for a missing key. Returns the new version, or
     * undefined if the key has another.
     */
    async compareAndSet(key, value, options) {
        checkOptions("compareAndSet", options, compareNames, { headers: true });
        const headers = condition(options.version);
        const reply = await this.#write({ method: "PUT", body: toBytes(toData(value)), headers }, key, options);
        return conditionFailed(reply) ? undefined : versionOf(reply);
    }
    /** Deletes a key, which need not exist. Returns false only if it does not have `version`. */
    async delete(key, options = {}) {
        checkOptions("delete", options, deleteNames);
        const headers = options.version === undefined ? {} : condition(options.version);
        return !conditionFailed(await this.#write({ method: "DELETE", headers }, key, options));
    }
    #write(call, key, options) {
        const target = { path: `${this.path}/key`, query: keyQuery(key, options) };
        const accepts = call.headers && failedForCertain;
        return this.write({ ...call, ...target, accepts }, options);
    }
    async increment(key, by = 1, options = {}) {
        checkOptions("increment", options, incrementNames, { version: true });
        const initialTtl = duration(options.initialTtlMs, "initialTtlMs");
        const query = [...keyQuery(key, options), ["delta", by], ["initial_ttl", initialTtl]];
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
        const call = { path: `${this.path}/keys`, query: selection(selector), signal: selector.signal };
        return this.items(call, (data) => new Entry(data));
    }
    /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
    async watch(options = {}) {
        checkOptions("watch", options, watchNames);
        const snapshot = String(options.snapshot ?? true);
        const query = [...selection(options), ["snapshot", snapshot], ["from", options.start]];
        const call = { method: "GET", path: `${this.path}/keys`, query, signal: options.signal };
        return Subscription.open(this.session, call, (data) => new Change(data));
    }
}
