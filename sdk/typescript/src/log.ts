// SPDX-License-Identifier: Apache-2.0

import { type Calling, type Countdown, callingNames } from "./calls.js";
import { maxSharedBytes, toBody } from "./combiner.js";
import { duration, lifetime } from "./errors.js";
import { checkOptions, type Names, realSignal } from "./options.js";
import {
  type Ack,
  type Data,
  headersOf,
  lineOf,
  type RecordOptions,
  recordNames,
  toBytes,
  toData,
  type Value,
} from "./records.js";
import { concatenate, Reply } from "./reply.js";
import type { Call, Query } from "./request.js";
import { type Session, segment } from "./session.js";
import {
  encodeSettings,
  type LogSettings,
  logNames,
  type RestSpelling,
  type Settings,
  type Untyped,
} from "./settings.js";
import type { Stored } from "./shared.js";
import { type CallOptions, checkSignal } from "./signals.js";

export interface WriteOptions extends CallOptions {
  /** Deduplicates the write across processes. The client's own retries need none. */
  idempotencyKey?: string;
}

/** Selects keys. A pattern is like "device/+/state". A cache takes only one of the three. */
export interface Selector extends CallOptions {
  key?: Data;
  prefix?: Data;
  pattern?: string;
}

export const writeNames: Names<WriteOptions> = { idempotencyKey: true, signal: true };
export const appendNames = { ...recordNames, ...writeNames };
export const selectorNames: Names<Selector> = {
  key: true,
  prefix: true,
  pattern: true,
  signal: true,
};

/** How often `create` tries to update a log that other callers keep changing. */
const maxSetRounds = 100;

/** A line would accept an empty key and drop a priority that is NaN, which a lone request refuses. */
const meansSameInLine = ({
  idempotencyKey,
  key,
  shardKey,
  priority,
}: RecordOptions & WriteOptions) =>
  idempotencyKey === undefined &&
  key?.length !== 0 &&
  shardKey !== "" &&
  Number.isInteger(priority ?? 0);

const ackOf = (stored: Stored) => (stored instanceof Reply ? stored.json<Ack>() : stored);

export const selection = ({ key, prefix, pattern }: Selector): Query => [
  ["key", key],
  ["prefix", prefix],
  ["pattern", pattern],
];

export function postJson(path: string, body: unknown): Call {
  const headers = { "Content-Type": "application/json" };
  return { method: "POST", path, body: JSON.stringify(body), headers };
}

export function checkBatch(
  what: string,
  records: unknown,
  options: WriteOptions,
  names = writeNames,
) {
  checkOptions(what, options, names, { ...recordNames, ...callingNames });
  if (!Array.isArray(records)) throw new TypeError("want an array of records");
}

/** What streams, queues and caches have in common. */
export class Log {
  readonly name: string;
  protected readonly path: string;
  readonly #collection: string;

  constructor(
    protected readonly session: Session,
    kind: string,
    name: string,
  ) {
    [this.#collection, this.name] = session.locate(kind, name);
    this.path = `${this.#collection}/${segment(this.name)}`;
  }

  /**
   * Makes sure that the log exists. Without `update`, an existing log is not changed, and a given
   * setting that it does not have is "already_exists".
   */
  create<S extends Settings>(settings: Untyped<S>): Promise<void>;
  create(settings?: LogSettings | (LogSettings & RestSpelling & { ttl?: string })): Promise<void>;
  async create(settings: object = {}) {
    const { update, signal, ...spec } = encodeSettings("create", settings, logNames);
    const call = { ...postJson(this.#collection, { ...spec, name: this.name }), signal };
    if (update) await this.#set({ ...call, method: "PUT", path: this.path });
    else await this.session.send(call);
  }

  /** Replaces only the version that it has read, so that a late attempt undoes no later change. */
  async #set(put: Call) {
    const get: Call = { method: "GET", path: put.path, signal: put.signal };
    for (let round = 1; ; round++) {
      const found = await this.session.send({ ...get, accepts: ({ status }) => status === 404 });
      const headers = { ...put.headers };
      if (found.ok) headers["If-Match"] = `"${found.json<{ version: number }>().version}"`;
      else headers["If-None-Match"] = "*";
      const accepts: Call["accepts"] = ({ status }) => status === 412 && round < maxSetRounds;
      if ((await this.session.send({ ...put, headers, accepts })).ok) return;
    }
  }

  protected append(
    route: string,
    given: Value,
    options: RecordOptions & WriteOptions,
    at?: string,
    calling?: Calling,
    replyWithin?: Countdown,
  ): Promise<Ack> {
    const value = toData(given);
    const query: Query = [
      ["key", options.key],
      ["shard_key", options.shardKey],
      ["delay", duration(options.delayMs, "delayMs")],
      ["at", at],
      ["ttl", lifetime(options.ttlMs)],
      ["priority", options.priority],
    ];
    if (calling) query.push(...Object.entries(calling));
    for (const [name, data] of headersOf(options)) {
      if (name.includes(":")) {
        throw new TypeError(`header "${name}": only a batch can have a name with a colon`);
      }
      query.push(["header", concatenate([toBytes(`${name}:`), toBytes(data)])]);
    }
    const path = this.path + route;
    const signal = realSignal(options);
    const call: Call = { method: "POST", path, query, body: toBody(value), replyWithin, signal };
    const stored: Promise<Stored> = this.mayShare(call, options)
      ? this.session.combiner.publish(this.path, path, lineOf(value, options, at, calling), call)
      : this.write(call, options);
    return stored.then(ackOf);
  }

  /** Reports whether a call's record may be a line of a shared request. */
  protected mayShare({ body = "" }: Call, options: RecordOptions & WriteOptions): boolean {
    const { deduplicate } = this.session.producers;
    return deduplicate && body.length <= maxSharedBytes && meansSameInLine(options);
  }

  protected appendLines(
    route: string,
    lines: string[],
    options: WriteOptions,
    call?: Partial<Call>,
  ) {
    const headers = { "Content-Type": "application/x-ndjson" };
    const body = lines.join("\n");
    return this.write({ method: "POST", path: this.path + route, body, headers, ...call }, options);
  }

  protected write(call: Call, options: WriteOptions) {
    const signal = realSignal(options);
    return this.session.producers.write(this.path, { ...call, signal }, options.idempotencyKey);
  }

  protected async *items<T>(call: Omit<Call, "method">, item: (data: never) => T) {
    for await (const page of this.session.pages<{ items: never[] }>(call)) {
      for (const data of page.items) {
        checkSignal(call.signal);
        yield item(data);
      }
    }
  }
}
