// SPDX-License-Identifier: Apache-2.0
import { duration, lifetime } from "./errors.js";
import { checkOptions } from "./options.js";
const encoder = new TextEncoder();
// A value may begin with a byte order mark, which a decoder drops by default.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
export const toText = (bytes) => decoder.decode(bytes);
/** Returns a copy, so that a retry sends the same bytes even if the caller reuses its buffer. */
export function toBytes(data) {
    if (typeof data === "string")
        return encoder.encode(data);
    if (ArrayBuffer.isView(data)) {
        return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice();
    }
    throw new TypeError("want a string or a Uint8Array; encode the value, as with JSON.stringify");
}
/** Refuses what JSON.stringify would silently turn into {} or null, such as a Map or a Promise. */
function onlyJson(_, value) {
    const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
    const lost = typeof value === "object"
        ? !["Object", "Array", "Null"].includes(kind)
        : typeof value === "number" && !Number.isFinite(value);
    if (lost)
        throw new TypeError(`JSON cannot hold ${kind === "Number" ? value : `this ${kind}`}`);
    return value;
}
/** Returns a value as text or bytes. */
export function toData(value) {
    if (typeof value === "string" || ArrayBuffer.isView(value))
        return value;
    const text = value === null ? undefined : JSON.stringify(value, onlyJson);
    if (text === undefined)
        throw new TypeError("want a string or a Uint8Array, or a JSON value");
    return text;
}
/** In text, it replaces halves of surrogate pairs, as TextEncoder does. */
function encode(data) {
    if (typeof data === "string")
        return [data.toWellFormed(), "text"];
    return [toBytes(data).toBase64(), "base64"];
}
function decode(text, encoding) {
    if (typeof text !== "string")
        return text ?? new Uint8Array();
    return encoding === "base64" ? Uint8Array.fromBase64(text) : encoder.encode(text);
}
function decodeText(text, encoding) {
    return typeof text === "string" && encoding !== "base64" ? text : toText(decode(text, encoding));
}
/** Formats a message's `at` for the gateway. */
export function dueTime(at) {
    if (at === undefined || at === null)
        return undefined;
    if (!Number.isFinite(at.getTime?.()))
        throw new TypeError(`at ${at}: want a valid Date`);
    return at.toISOString();
}
/** Formats the `at` of a batch's record. Strings and byte arrays have a method of that name. */
export const dueTimeOf = (record) => typeof record === "string" || ArrayBuffer.isView(record) ? undefined : dueTime(record?.at);
export const recordNames = {
    key: true,
    headers: true,
    delayMs: true,
    at: true,
    ttlMs: true,
    priority: true,
    shardKey: true,
};
const lineNames = { value: true, ...recordNames };
/** Lists a record's headers. Those of a record that was read are a Map. */
export const headersOf = ({ headers }) => headers instanceof Map ? [...headers] : Object.entries(headers ?? {});
/** Returns a record as a line of NDJSON. `inject` may change its headers. */
export function encodeLine(given, inject, at) {
    if (typeof given === "string" && !inject && !at)
        return `{"value":${JSON.stringify(given.toWellFormed())}}`;
    const record = typeof given === "string" || ArrayBuffer.isView(given) ? { value: given } : given;
    // A record that was read may be written again, although it has further fields.
    const wasRead = Object.prototype.isPrototypeOf.call(Content.prototype, record);
    if (!wasRead)
        checkOptions("a record of a batch", record, lineNames);
    return lineOf(toData(record.value), inject ? inject(optionsOf(record)) : record, at);
}
/** Copies a record's options, which may be getters. */
function optionsOf({ key, headers, delayMs, ttlMs, priority, shardKey }) {
    return { key, headers, delayMs, ttlMs, priority, shardKey };
}
/** Like {@link encodeLine}, for options whose names have been checked. */
export function lineOf(data, record, at, more) {
    const [value, encoding] = encode(data);
    const [key, key_encoding] = record.key === undefined ? [] : encode(record.key);
    const headers = headersOf(record).map(([key, data]) => {
        const [value, encoding] = encode(data);
        return { key, value, encoding };
    });
    return JSON.stringify({
        value,
        encoding: encoding === "text" ? undefined : encoding,
        key,
        key_encoding,
        headers: headers.length > 0 ? headers : undefined,
        delay: duration(record.delayMs, "delayMs"),
        at,
        ttl: lifetime(record.ttlMs),
        priority: record.priority,
        shard_key: record.shardKey,
        ...more,
    });
}
class Content {
    #data;
    /** The key as text, or "" if there is none. For a binary key, use {@link keyBytes}. */
    key;
    constructor(data) {
        this.#data = data;
        this.key = decodeText(data.key, data.key_encoding);
    }
    get keyBytes() {
        return decode(this.#data.key, this.#data.key_encoding);
    }
    /** The value, or no bytes if there is none. */
    get value() {
        return decode(this.#data.value, this.#data.encoding);
    }
    /** The value as text. Bytes that are not UTF-8 become U+FFFD. */
    get text() {
        return decodeText(this.#data.value, this.#data.encoding);
    }
    /** Parses the value as JSON. It does not check the type. */
    json() {
        const { text } = this;
        try {
            return JSON.parse(text);
        }
        catch {
            // The parser's message quotes the value, and workers log their handlers' exceptions.
            throw new SyntaxError("the value is not valid JSON");
        }
    }
    /** The headers. If a name is repeated, its last value counts. */
    get headers() {
        return new Map(this.#data.headers?.map((h) => [h.key, decode(h.value, h.encoding)]));
    }
    /** Returns a header's value as text. */
    header(name) {
        const value = this.headers.get(name);
        return value && toText(value);
    }
}
/** A record of a stream. */
export class StreamRecord extends Content {
    shard;
    offset;
    appendTime;
    /** Whether the record deletes its key. */
    tombstone;
    /** The offsets before this record that were lost, for example to retention. `to` is exclusive. */
    gap;
    constructor(data) {
        super(data);
        this.shard = data.shard;
        this.offset = data.offset;
        this.appendTime = new Date(data.append_time);
        this.tombstone = data.value === null;
        this.gap = data.gap;
    }
    /** The name of the schedule that has pushed the record, if any. */
    get schedule() {
        return this.header("margay-schedule");
    }
    /** When that schedule was due. */
    get tick() {
        const time = Date.parse(this.header("margay-tick") ?? "");
        return Number.isNaN(time) ? undefined : new Date(time);
    }
}
/** A delivery of a queue's message. */
export class Message extends StreamRecord {
    /** SHARD/OFFSET, the same in every delivery. After a loss, a new message can have a lost one's. */
    id;
    /** The number of this attempt, from 1. */
    attempt;
    #dedupId; // no own property, which a push of the message would take for an option
    #claim;
    constructor(data, claim) {
        super(data);
        this.id = data.id;
        this.attempt = data.attempt;
        this.#dedupId = data.dedup_id;
        this.#claim = claim;
    }
    /**
     * The same in every delivery to this group, and new if `id` is reused. Use it as the
     * `idempotencyKey` of a result.
     */
    get dedupId() {
        return this.#dedupId;
    }
    /** Aborts if the claim or the time limit has ended. Another worker may then have the message. */
    get signal() {
        return this.#claim.signal;
    }
}
/** The result of a call that a worker has acked. Read it as `value`, `text` or `json()`. */
export class CallReply extends Content {
    /** The id of the call's message. */
    id;
    /** Names the call for `Queue.reply`. */
    ticket;
    /** "acked" if the worker gave no reply, which differs from an empty one. */
    state;
    constructor(data) {
        super(data);
        this.id = data.id;
        this.ticket = data.ticket;
        this.state = data.state;
    }
}
/** A message that a group no longer delivers. */
export class DeadLetter extends Content {
    id;
    attempts;
    reason;
    /** What its last handler threw. */
    error;
    constructor(data) {
        super(data);
        this.id = data.id;
        this.attempts = data.attempts;
        this.reason = data.reason;
        this.error = data.error ?? "";
    }
}
/** A key of a cache. */
export class Entry extends Content {
    /** Pass it to `compareAndSet`. */
    version;
    expires;
    constructor(data) {
        super(data);
        this.version = data.version ?? 0;
        this.expires = data.expires ? new Date(data.expires) : undefined;
    }
}
/** An event of a watch. */
export class Change extends Entry {
    /**
     * On "reset", discard all keys: the current ones follow as puts, and then "snapshot_complete".
     * Those two kinds have no key.
     */
    kind;
    constructor(data) {
        super(data);
        this.kind = data.change;
    }
}
