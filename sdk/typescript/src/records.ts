// SPDX-License-Identifier: Apache-2.0

import { duration, lifetime } from "./errors.js";
import { checkOptions, type Names } from "./options.js";

/** A key, a value or a header's value. Text is stored as UTF-8. */
export type Data = string | Uint8Array;

/** A value. Text and bytes are stored as they are, and anything else as JSON. */
export type Value = Data | number | boolean | object;

const encoder = new TextEncoder();
// A value may begin with a byte order mark, which a decoder drops by default.
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

export const toText = (bytes: Uint8Array) => decoder.decode(bytes);

/** Returns a copy, so that a retry sends the same bytes even if the caller reuses its buffer. */
export function toBytes(data: Data): Uint8Array<ArrayBuffer> {
  if (typeof data === "string") return encoder.encode(data) as Uint8Array<ArrayBuffer>;
  if (ArrayBuffer.isView(data)) {
    return new Uint8Array(data.buffer, data.byteOffset, data.byteLength).slice();
  }
  throw new TypeError("want a string or a Uint8Array; encode the value, as with JSON.stringify");
}

/** Refuses what JSON.stringify would silently turn into {} or null, such as a Map or a Promise. */
function onlyJson(_: string, value: unknown) {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  const lost =
    typeof value === "object"
      ? !["Object", "Array", "Null"].includes(kind)
      : typeof value === "number" && !Number.isFinite(value);
  if (lost) throw new TypeError(`JSON cannot hold ${kind === "Number" ? value : `this ${kind}`}`);
  return value;
}

/** Returns a value as text or bytes. */
export function toData(value: Value): Data {
  if (typeof value === "string" || ArrayBuffer.isView(value)) return value as Data;
  const text = value === null ? undefined : JSON.stringify(value, onlyJson);
  if (text === undefined) throw new TypeError("want a string or a Uint8Array, or a JSON value");
  return text;
}

/** In text, it replaces halves of surrogate pairs, as TextEncoder does. */
function encode(data: Data): [text: string, encoding: string] {
  if (typeof data === "string") return [data.toWellFormed(), "text"];
  return [toBytes(data).toBase64(), "base64"];
}

function decode(text: Stored["value"], encoding: string | undefined): Uint8Array {
  if (typeof text !== "string") return text ?? new Uint8Array();
  return encoding === "base64" ? Uint8Array.fromBase64(text) : encoder.encode(text);
}

function decodeText(text: Stored["value"], encoding: string | undefined): string {
  return typeof text === "string" && encoding !== "base64" ? text : toText(decode(text, encoding));
}

export interface RecordOptions {
  /** Selects the shard. Records with one key keep their order. */
  key?: Data;
  headers?: Record<string, Data> | Map<string, Data>;
  /** The time before groups receive the record. */
  delayMs?: number;
  /** Instead of `delayMs`: when groups receive the record. A past time means now. */
  at?: Date | null;
  /** The record's lifetime. In a cache, the default is the cache's; "none" overrides it. */
  ttlMs?: number | "none";
  /** From 0 to 9. Groups receive higher ones first. */
  priority?: number;
  /** Selects the shard instead of the key. It is not stored. */
  shardKey?: string;
}

/** A record or message of a batch. */
export interface NewRecord<V extends Value = Data> extends RecordOptions {
  value: V;
}

/** Formats a message's `at` for the gateway. */
export function dueTime(at: Date | null | undefined): string | undefined {
  if (at === undefined || at === null) return undefined;
  if (!Number.isFinite(at.getTime?.())) throw new TypeError(`at ${at}: want a valid Date`);
  return at.toISOString();
}

/** Formats the `at` of a batch's record. Strings and byte arrays have a method of that name. */
export const dueTimeOf = (record: NewRecord<Value> | Data) =>
  typeof record === "string" || ArrayBuffer.isView(record) ? undefined : dueTime(record?.at);

export const recordNames: Names<RecordOptions> = {
  key: true,
  headers: true,
  delayMs: true,
  at: true,
  ttlMs: true,
  priority: true,
  shardKey: true,
};

const lineNames: Names<NewRecord> = { value: true, ...recordNames };

/** Lists a record's headers. Those of a record that was read are a Map. */
export const headersOf = ({ headers }: RecordOptions): [string, Data][] =>
  headers instanceof Map ? [...headers] : Object.entries(headers ?? {});

/** Returns a record as a line of NDJSON. `inject` may change its headers. */
export function encodeLine(
  given: NewRecord<Value> | Data,
  inject?: (options: RecordOptions) => RecordOptions,
  at?: string,
): string {
  if (typeof given === "string" && !inject && !at)
    return `{"value":${JSON.stringify(given.toWellFormed())}}`;
  const record = typeof given === "string" || ArrayBuffer.isView(given) ? { value: given } : given;
  // A record that was read may be written again, although it has further fields.
  const wasRead = Object.prototype.isPrototypeOf.call(Content.prototype, record);
  if (!wasRead) checkOptions("a record of a batch", record, lineNames);
  return lineOf(toData(record.value), inject ? inject(optionsOf(record)) : record, at);
}

/** Copies a record's options, which may be getters. */
function optionsOf({ key, headers, delayMs, ttlMs, priority, shardKey }: RecordOptions) {
  return { key, headers, delayMs, ttlMs, priority, shardKey };
}

/** Like {@link encodeLine}, for options whose names have been checked. */
export function lineOf(data: Data, record: RecordOptions, at?: string, more?: object): string {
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

/** Where a record is stored. */
export interface Ack {
  shard: number;
  offset: number;
  /** Whether an earlier attempt had stored it. */
  duplicate: boolean;
  /** Only for a call. It names the call for `Queue.reply`, even after a restore. */
  ticket?: string;
}

/** Where a message is stored. */
export interface Pushed extends Ack {
  /** SHARD/OFFSET, which is the `id` of the message that a worker receives. */
  id: string;
}

/** Where the messages of a batch are stored. */
export interface PushedBatch {
  /** The ids in the order of the batch. */
  readonly ids: string[];
  /** Only for calls: their tickets, in the same order. */
  readonly tickets?: string[];
}

/** The gateway's form of a key, a value and headers. */
interface Stored {
  key?: Data | null;
  key_encoding?: string;
  value?: Data | null;
  encoding?: string;
  headers?: { key: string; value?: string; encoding?: string }[];
}

class Content {
  readonly #data: Stored;
  /** The key as text, or "" if there is none. For a binary key, use {@link keyBytes}. */
  readonly key: string;

  constructor(data: Stored) {
    this.#data = data;
    this.key = decodeText(data.key, data.key_encoding);
  }

  get keyBytes(): Uint8Array {
    return decode(this.#data.key, this.#data.key_encoding);
  }

  /** The value, or no bytes if there is none. */
  get value(): Uint8Array {
    return decode(this.#data.value, this.#data.encoding);
  }

  /** The value as text. Bytes that are not UTF-8 become U+FFFD. */
  get text(): string {
    return decodeText(this.#data.value, this.#data.encoding);
  }

  /** Parses the value as JSON. It does not check the type. */
  json<T = unknown>(): T {
    const { text } = this;
    try {
      return JSON.parse(text);
    } catch {
      // The parser's message quotes the value, and workers log their handlers' exceptions.
      throw new SyntaxError("the value is not valid JSON");
    }
  }

  /** The headers. If a name is repeated, its last value counts. */
  get headers(): Map<string, Uint8Array> {
    return new Map(this.#data.headers?.map((h) => [h.key, decode(h.value, h.encoding)]));
  }

  /** Returns a header's value as text. */
  header(name: string): string | undefined {
    const value = this.headers.get(name);
    return value && toText(value);
  }
}

export interface StoredRecord extends Stored {
  shard: number;
  offset: number;
  append_time: string;
  gap?: { from: number; to: number; reason: string };
}

/** A record of a stream. */
export class StreamRecord extends Content {
  readonly shard: number;
  readonly offset: number;
  readonly appendTime: Date;
  /** Whether the record deletes its key. */
  readonly tombstone: boolean;
  /** The offsets before this record that were lost, for example to retention. `to` is exclusive. */
  readonly gap?: { from: number; to: number; reason: string };

  constructor(data: StoredRecord) {
    super(data);
    this.shard = data.shard;
    this.offset = data.offset;
    this.appendTime = new Date(data.append_time);
    this.tombstone = data.value === null;
    this.gap = data.gap;
  }

  /** The name of the schedule that has pushed the record, if any. */
  get schedule(): string | undefined {
    return this.header("margay-schedule");
  }

  /** When that schedule was due. */
  get tick(): Date | undefined {
    const time = Date.parse(this.header("margay-tick") ?? "");
    return Number.isNaN(time) ? undefined : new Date(time);
  }
}

export interface StoredMessage extends StoredRecord {
  id: string;
  attempt: number;
  receipt: string;
  dedup_id: string;
  start_within_ms?: number;
}

/** A delivery of a queue's message. */
export class Message extends StreamRecord {
  /** SHARD/OFFSET, the same in every delivery. After a loss, a new message can have a lost one's. */
  readonly id: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  readonly #dedupId: string; // no own property, which a push of the message would take for an option
  readonly #claim: AbortController;

  constructor(data: StoredMessage, claim: AbortController) {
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
  get dedupId(): string {
    return this.#dedupId;
  }

  /** Aborts if the claim or the time limit has ended. Another worker may then have the message. */
  get signal(): AbortSignal {
    return this.#claim.signal;
  }
}

export interface StoredReply extends Stored {
  id: string;
  ticket: string;
  state: "replied" | "acked";
}

/** The result of a call that a worker has acked. Read it as `value`, `text` or `json()`. */
export class CallReply extends Content {
  /** The id of the call's message. */
  readonly id: string;
  /** Names the call for `Queue.reply`. */
  readonly ticket: string;
  /** "acked" if the worker gave no reply, which differs from an empty one. */
  readonly state: "replied" | "acked";

  constructor(data: StoredReply) {
    super(data);
    this.id = data.id;
    this.ticket = data.ticket;
    this.state = data.state;
  }
}

/** A message that a group no longer delivers. */
export class DeadLetter extends Content {
  readonly id: string;
  readonly attempts: number;
  readonly reason: "attempts" | "rejected" | "expired";
  /** What its last handler threw. */
  readonly error: string;

  constructor(data: Stored & Pick<DeadLetter, "id" | "attempts" | "reason"> & { error?: string }) {
    super(data);
    this.id = data.id;
    this.attempts = data.attempts;
    this.reason = data.reason;
    this.error = data.error ?? "";
  }
}

export interface StoredEntry extends Stored {
  version?: number;
  expires?: string | null;
}

/** A key of a cache. */
export class Entry extends Content {
  /** Pass it to `compareAndSet`. */
  readonly version: number;
  readonly expires?: Date;

  constructor(data: StoredEntry) {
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
  readonly kind: "put" | "deleted" | "expired" | "reset" | "snapshot_complete";

  constructor(data: StoredEntry & { change: Change["kind"] }) {
    super(data);
    this.kind = data.change;
  }
}
