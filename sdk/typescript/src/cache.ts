// SPDX-License-Identifier: Apache-2.0

import { toBody } from "./combiner.js";
import { duration, isFenced, lifetime, MargayError } from "./errors.js";
import {
  Log,
  type Selector,
  selection,
  selectorNames,
  type WriteOptions,
  writeNames,
} from "./log.js";
import { checkOptions, type Names, realSignal, signalOf } from "./options.js";
import {
  Change,
  type Data,
  Entry,
  lineOf,
  toBytes,
  toData,
  toText,
  type Value,
} from "./records.js";
import { Reply } from "./reply.js";
import type { Call, Query } from "./request.js";
import { type Session, segment } from "./session.js";
import type { CallOptions } from "./signals.js";
import { Subscription } from "./subscription.js";

export interface PutOptions extends WriteOptions {
  /** The key's lifetime. The default is the cache's; "none" overrides that. */
  ttlMs?: number | "none";
}

export interface IncrementOptions extends PutOptions {
  /**
   * Instead of `ttlMs`: a lifetime that applies only if this increment creates the key, as a rate
   * limit needs.
   */
  initialTtlMs?: number;
}

export interface WatchOptions extends Selector {
  /** Begins with a reset and the current entries. The default is true. */
  snapshot?: boolean;
  /** Resumes after the `position` of an earlier watch instead. */
  start?: string;
}

const putNames: Names<PutOptions> = { ttlMs: true, ...writeNames };
const incrementNames: Names<IncrementOptions> = { initialTtlMs: true, ...putNames };
const compareNames = { version: true, ...putNames } as const;
const deleteNames = { version: true, ...writeNames } as const;
const watchNames: Names<WatchOptions> = { snapshot: true, start: true, ...selectorNames };

function condition(version: number): Record<string, string> {
  if (!Number.isInteger(version)) throw new TypeError(`version ${version}: want an integer`);
  return version === 0 ? { "If-None-Match": "*" } : { "If-Match": `"${version}"` };
}

const keyQuery = (key: Data, { ttlMs }: PutOptions = {}): Query => [
  ["key", typeof key === "string" ? key : toBytes(key)],
  ["ttl", lifetime(ttlMs)],
];

/** The shortest TTL that is not sent as 0. A put refuses 0, which in a line means no expiry. */
const minTtlMs = 0.001;

const versionOf = (reply: Reply) => Number(reply.header("Margay-Version"));
const conditionFailed = ({ status }: { status: number }) => status === 412;

/** A failed condition is a result only if no earlier attempt can still take effect. */
const failedForCertain = (reply: Reply, inDoubt: boolean) =>
  conditionFailed(reply) && (!inDoubt || isFenced(reply.error()));

/** A log that is read by key. */
export class Cache extends Log {
  /** The route of shared puts. A put is a publish with a key, which this route takes for any log. */
  readonly #records: string;

  constructor(session: Session, kind: string, name: string) {
    super(session, kind, name);
    this.#records = `${session.locate("streams", name)[0]}/${segment(this.name)}/records`;
  }

  /** Returns the key's entry, without its headers, or undefined if the key is missing. */
  async get(key: Data, options?: CallOptions): Promise<Entry | undefined> {
    const signal = signalOf("get", options);
    // A signal must end its get's request, so that get has one of its own.
    if (typeof key === "string" && !signal) {
      const got = await this.session.getter.get(this.path, key);
      if (got.state === "found") return new Entry({ ...got, key });
      if (got.state === "missing") return undefined;
    }
    const reply = await this.session.send({
      method: "GET",
      path: `${this.path}/key`,
      query: keyQuery(key),
      signal,
      // Without that header, the cache is missing.
      accepts: ({ status, headers }) => status === 404 && headers.has("Margay-Version"),
    });
    if (reply.status === 404) return undefined;
    const expires = reply.headers.get("Margay-Expires");
    return new Entry({ key, value: reply.body, version: versionOf(reply), expires });
  }

  /** Sets a key and returns its version. */
  async put(key: Data, value: Value, options: PutOptions = {}): Promise<number> {
    checkOptions("put", options, putNames, { version: true, headers: true });
    const { ttlMs, idempotencyKey } = options;
    const data = toData(value);
    const call: Call = {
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
    } finally {
      combiner.puts--;
    }
  }

  /**
   * Sets a key only if it has `version`, which is 0 for a missing key. Returns the new version, or
   * undefined if the key has another.
   */
  async compareAndSet(
    key: Data,
    value: Value,
    options: PutOptions & { version: number },
  ): Promise<number | undefined> {
    checkOptions("compareAndSet", options, compareNames, { headers: true });
    const headers = condition(options.version);
    const reply = await this.#write(
      { method: "PUT", body: toBytes(toData(value)), headers },
      key,
      options,
    );
    return conditionFailed(reply) ? undefined : versionOf(reply);
  }

  /** Deletes a key, which need not exist. Returns false only if it does not have `version`. */
  async delete(key: Data, options: WriteOptions & { version?: number } = {}): Promise<boolean> {
    checkOptions("delete", options, deleteNames);
    const headers = options.version === undefined ? {} : condition(options.version);
    return !conditionFailed(await this.#write({ method: "DELETE", headers }, key, options));
  }

  #write(call: Omit<Call, "path">, key: Data, options: PutOptions) {
    const target = { path: `${this.path}/key`, query: keyQuery(key, options) };
    const accepts = call.headers && failedForCertain;
    return this.write({ ...call, ...target, accepts }, options);
  }

  /**
   * Adds to a key's number, once despite retries, and returns the sum. A missing key is 0. For sums
   * beyond 2^53, pass a bigint.
   */
  increment(key: Data, by?: number, options?: IncrementOptions): Promise<number>;
  increment(key: Data, by: bigint, options?: IncrementOptions): Promise<bigint>;
  async increment(key: Data, by: number | bigint = 1, options: IncrementOptions = {}) {
    checkOptions("increment", options, incrementNames, { version: true });
    const initialTtl = duration(options.initialTtlMs, "initialTtlMs");
    const query: Query = [...keyQuery(key, options), ["delta", by], ["initial_ttl", initialTtl]];
    const call: Call = { method: "POST", path: `${this.path}/increment`, query };
    const reply = await this.write(call, options);
    const sum = BigInt(/"value":\s*(-?\d+)/.exec(toText(reply.body))?.[1] ?? "?"); // JSON.parse rounds
    if (typeof by === "bigint") return sum;
    if (Number.isSafeInteger(Number(sum))) return Number(sum);
    const message = `the increment was applied, but the sum ${sum} needs a bigint`;
    throw new MargayError("not_a_number", message, { mayHaveHappened: true });
  }

  /** Iterates over the entries in the byte order of their keys. */
  list(selector: Selector = {}): AsyncGenerator<Entry, void> {
    checkOptions("list", selector, selectorNames);
    const call = { path: `${this.path}/keys`, query: selection(selector), signal: selector.signal };
    return this.items(call, (data) => new Entry(data));
  }

  /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
  async watch(options: WatchOptions = {}): Promise<Subscription<Change>> {
    checkOptions("watch", options, watchNames);
    const snapshot = String(options.snapshot ?? true);
    const query: Query = [...selection(options), ["snapshot", snapshot], ["from", options.start]];
    const call: Call = { method: "GET", path: `${this.path}/keys`, query, signal: options.signal };
    return Subscription.open(this.session, call, (data) => new Change(data));
  }
}
