// SPDX-License-Identifier: Apache-2.0

import { maxSharedBytes } from "./combiner.js";
import { duration, MargayError } from "./errors.js";
import {
  type CancelOptions,
  checkedId,
  type DeadLetterSelection,
  type Depth,
  encodeSelection,
  type MessageState,
  type RescheduleOptions,
  rescheduleQuery,
} from "./jobs.js";
import { checkOptions, type Names } from "./options.js";
import {
  type Ack,
  Change,
  type Data,
  DeadLetter,
  Entry,
  encodeLine,
  headersOf,
  type NewRecord,
  type Pushed,
  type RecordOptions,
  recordNames,
  StreamRecord,
  toBytes,
  toData,
  toText,
  type Value,
} from "./records.js";
import {
  type Schedule,
  type ScheduleOptions,
  scheduleOf,
  schedulePath,
  storeSchedule,
} from "./schedules.js";
import {
  type Call,
  type ClientOptions,
  type Query,
  type Reply,
  Session,
  segment,
} from "./session.js";
import {
  encodeSettings,
  type GroupSettings,
  groupNames,
  type LogSettings,
  logNames,
  type RestSpelling,
  type Settings,
  type Untyped,
} from "./settings.js";
import { Subscription } from "./subscription.js";
import { type Inject, Tracing } from "./tracing.js";
import { type Handler, Worker, type WorkerOptions } from "./worker.js";

export interface WriteOptions {
  /** Deduplicates the write across processes. The client's own retries need none. */
  idempotencyKey?: string;
}

export interface PutOptions extends WriteOptions {
  /** The key's lifetime. The default is the cache's; "none" overrides that. */
  ttlMs?: number | "none";
}

/** Selects keys. A pattern is like "device/+/state". A cache takes only one of the three. */
export interface Selector {
  key?: Data;
  prefix?: Data;
  pattern?: string;
}

export interface SubscribeOptions extends Selector {
  /**
   * Stores the position in the cluster under this name. A record counts as processed when the next
   * one is requested. Commits happen during the iteration and on closing, so a crash repeats the
   * last records. If another reader takes the name, the iteration throws "taken_over".
   */
  durable?: string;
  /**
   * "latest" (the default), "earliest", an RFC 3339 time, an age such as "-15m", or a `position`.
   * It does not apply to a durable name that exists.
   */
  start?: string;
}

export interface WatchOptions extends Selector {
  /** Begins with a reset and the current entries. The default is true. */
  snapshot?: boolean;
  /** Resumes after the `position` of an earlier watch instead. */
  start?: string;
}

const writeNames: Names<WriteOptions> = { idempotencyKey: true };
const appendNames = { ...recordNames, ...writeNames };
const putNames: Names<PutOptions> = { ttlMs: true, ...writeNames };
const selectorNames: Names<Selector> = { key: true, prefix: true, pattern: true };
const subscribeNames: Names<SubscribeOptions> = { durable: true, start: true, ...selectorNames };
const watchNames: Names<WatchOptions> = { snapshot: true, start: true, ...selectorNames };

/** A line would accept an empty key and drop a priority that is NaN, which a lone request refuses. */
const mayShare = ({ idempotencyKey, key, shardKey, priority }: RecordOptions & WriteOptions) =>
  idempotencyKey === undefined &&
  key?.length !== 0 &&
  shardKey !== "" &&
  Number.isInteger(priority ?? 0);

const selection = ({ key, prefix, pattern }: Selector): Query => [
  ["key", key],
  ["prefix", prefix],
  ["pattern", pattern],
];

/** A client of a gateway. It sends nothing until it is used, and need not be closed. */
export class Client {
  readonly #session: Session;

  constructor(options: ClientOptions) {
    this.#session = new Session(options);
  }

  /** Returns a stream by its name, [[TENANT/]NAMESPACE/]NAME. */
  stream(name: string): Stream {
    return new Stream(this.#session, "streams", name);
  }

  cache(name: string): Cache {
    return new Cache(this.#session, "caches", name);
  }

  queue(name: string): Queue {
    return new Queue(this.#session, "queues", name);
  }
}

class Log {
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

  /** Creates the log, unless it exists with the same settings. */
  create<S extends Settings>(settings: Untyped<S>): Promise<void>;
  create(settings?: LogSettings | (LogSettings & RestSpelling & { ttl?: string })): Promise<void>;
  async create(settings: object = {}) {
    const spec = encodeSettings("create", settings, logNames);
    await this.postJson(this.#collection, { ...spec, name: this.name });
  }

  protected postJson(path: string, body: unknown, call: Partial<Call> = {}) {
    const headers = { "Content-Type": "application/json" };
    return this.session.send({
      method: "POST",
      path,
      body: JSON.stringify(body),
      headers,
      ...call,
    });
  }

  protected async append(route: string, given: Value, options: RecordOptions & WriteOptions) {
    const value = toData(given);
    const query: Query = [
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
    const call: Call = { method: "POST", path: this.path + route, query, body };
    if (this.session.producers.inUse && body.length <= maxSharedBytes && mayShare(options)) {
      return this.session.combiner.publish(this.path, encodeLine({ ...options, value }), call);
    }
    return (await this.write(call, options)).json<Ack>();
  }

  protected async appendBatch(
    route: string,
    records: (NewRecord<Value> | Data)[],
    options: WriteOptions,
    inject?: Inject,
  ) {
    if (!Array.isArray(records)) throw new TypeError("want an array of records");
    if (records.length === 0) return;
    const body = records.map((record) => encodeLine(record, inject)).join("\n");
    const headers = { "Content-Type": "application/x-ndjson" };
    const call: Call = { method: "POST", path: this.path + route, body, headers };
    await this.write(call, options);
  }

  protected write(call: Call, { idempotencyKey }: WriteOptions) {
    return this.session.producers.write(this.path, call, idempotencyKey);
  }

  protected async *pages<T>(path: string, query: Query, item: (data: never) => T) {
    let cursor: string | undefined;
    do {
      const paged: Query = [...query, ["limit", 1000], ["cursor", cursor]];
      const reply = await this.session.send({ method: "GET", path, query: paged });
      const page = reply.json<{ items: never[]; next?: string }>();
      yield* page.items.map(item);
      cursor = page.next;
    } while (cursor);
  }
}

/** A log that is read in order. */
export class Stream extends Log {
  /** Stores a record durably, and once despite retries. */
  async publish(value: Value, options: RecordOptions & WriteOptions = {}): Promise<Ack> {
    checkOptions("publish", options, appendNames);
    return this.append("/records", value, options);
  }

  /**
   * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
   * within each shard, unless it has an `idempotencyKey` or the cluster runs an earlier release.
   */
  async publishBatch(
    records: (NewRecord<Value> | Data)[],
    options: WriteOptions = {},
  ): Promise<void> {
    checkOptions("publishBatch", options, writeNames);
    return this.appendBatch("/records", records, options);
  }

  /** Returns an iterator over the records, which reconnects without gaps or repeats. */
  async subscribe(options: SubscribeOptions = {}): Promise<Subscription<StreamRecord>> {
    checkOptions("subscribe", options, subscribeNames);
    const { durable } = options;
    const query: Query = [...selection(options), ["from", options.start]];
    let commits: string | undefined;
    if (durable !== undefined) {
      query.push(["durable", durable], ["exclusive", "true"]);
      commits = `${this.path}/cursors/${segment(durable)}/commit`;
    }
    const call: Call = { method: "GET", path: `${this.path}/records`, query };
    return Subscription.open(this.session, call, (data) => new StreamRecord(data), commits);
  }
}

/** A log whose messages are shared among the workers of each group. */
export class Queue extends Log {
  readonly #tracing?: Tracing;

  constructor(session: Session, kind: string, name: string) {
    super(session, kind, name);
    if (session.openTelemetry) this.#tracing = new Tracing(session.openTelemetry, name);
  }

  #pushing<T>(push: (inject?: Inject) => Promise<T>) {
    return this.#tracing ? this.#tracing.pushing(push) : push();
  }

  /** Stores a message durably, and once despite retries. An object or a number is stored as JSON. */
  async push(value: Value, options: RecordOptions & WriteOptions = {}): Promise<Pushed> {
    checkOptions("push", options, appendNames);
    const ack = await this.#pushing((inject) =>
      this.append("/messages", value, inject?.(options) ?? options),
    );
    return { ...ack, id: `${ack.shard}/${ack.offset}` };
  }

  /** Like {@link Stream.publishBatch}. */
  async pushBatch(
    messages: (NewRecord<Value> | Data)[],
    options: WriteOptions = {},
  ): Promise<void> {
    checkOptions("pushBatch", options, writeNames);
    return this.#pushing((inject) => this.appendBatch("/messages", messages, options, inject));
  }

  /**
   * Makes the broker push a value by a cron expression or an interval. Each tick is pushed once and
   * never early; after an outage, only the latest is. If the schedule exists with the same settings,
   * nothing changes.
   */
  async createSchedule(name: string, value: Value, options: ScheduleOptions): Promise<Schedule> {
    return this.#schedule(storeSchedule(this.path, name, value, options));
  }

  /** Iterates over the queue's schedules by name. */
  schedules(): AsyncGenerator<Schedule, void> {
    return this.pages(`${this.path}/schedules`, [], scheduleOf);
  }

  /** Returns a schedule, or throws "not_found". */
  async getSchedule(name: string): Promise<Schedule> {
    return this.#schedule({ method: "GET", path: schedulePath(this.path, name) });
  }

  /** Stops a schedule's ticks. */
  async pauseSchedule(name: string): Promise<Schedule> {
    return this.#schedule({ method: "POST", path: `${schedulePath(this.path, name)}/pause` });
  }

  /** Resumes a schedule, without the ticks of its pause. */
  async resumeSchedule(name: string): Promise<Schedule> {
    return this.#schedule({ method: "POST", path: `${schedulePath(this.path, name)}/resume` });
  }

  /** Pushes a schedule's message now, and returns its id. An unknown outcome is not retried. */
  async runSchedule(name: string): Promise<string> {
    const path = `${schedulePath(this.path, name)}/run`;
    const reply = await this.session.send({ method: "POST", path, once: true });
    return reply.json<{ id: string }>().id;
  }

  /** Deletes a schedule, or throws "not_found". Its messages stay in the queue. */
  async deleteSchedule(name: string): Promise<void> {
    await this.session.send({ method: "DELETE", path: schedulePath(this.path, name) });
  }

  async #schedule(call: Call): Promise<Schedule> {
    return scheduleOf((await this.session.send(call)).json());
  }

  /**
   * Creates a group, unless it exists with the same settings. Other settings are a conflict without
   * `update`. A queue keeps each message until every group has settled it.
   */
  createGroup<S extends Settings>(group: string, options: Untyped<S>): Promise<void>;
  createGroup(
    group: string,
    options?: GroupSettings | (GroupSettings & RestSpelling & { backoff?: readonly string[] }),
  ): Promise<void>;
  async createGroup(group: string, options: object = {}) {
    const { start, update, ...settings } = encodeSettings("createGroup", options, groupNames);
    const accepts = (reply: Reply) => Boolean(update) && reply.error().code === "conflict";
    await this.postJson(`${this.path}/groups`, { name: group, from: start, settings }, { accepts });
    // Update even without a conflict: an interrupted update may have reached only some shards.
    if (update) await this.postJson(`${this.#group(group)}/settings`, settings, { method: "PUT" });
  }

  #group(name: string) {
    return `${this.path}/groups/${segment(name)}`;
  }

  /** Counts the group's unsettled messages. */
  async depth(group: string): Promise<Depth> {
    const reply = await this.session.send({ method: "GET", path: `${this.#group(group)}/depth` });
    const { in_flight, ...rest } = reply.json<Omit<Depth, "inFlight"> & { in_flight: number }>();
    return { ...rest, inFlight: in_flight };
  }

  /** Stops the group's deliveries until {@link resume}. Messages that workers hold are finished. */
  async pause(group: string): Promise<void> {
    await this.session.send({ method: "POST", path: `${this.#group(group)}/pause` });
  }

  /** Restarts the group's deliveries. */
  async resume(group: string): Promise<void> {
    await this.session.send({ method: "POST", path: `${this.#group(group)}/resume` });
  }

  /** Returns a message's state in the group. An id that was never pushed is "not_found". */
  async state(group: string, id: string): Promise<MessageState> {
    const path = `${this.#group(group)}/messages/${checkedId(id)}`;
    const reply = await this.session.send({ method: "GET", path });
    const { due, ...rest } = reply.json<Omit<MessageState, "due"> & { due?: string }>();
    return due ? { ...rest, due: new Date(due) } : rest;
  }

  /**
   * Settles a waiting message for one group or for every group, and returns the number of groups. If
   * no group can cancel it, the error is "conflict" while a worker has the message, and "not_found"
   * once it is settled or dead.
   */
  async cancel(id: string, options: CancelOptions = {}): Promise<number> {
    checkOptions("cancel", options, { group: true });
    return this.#change(id, "cancel", [["group", options.group]]);
  }

  /** Makes a waiting message due after a delay, or at a time. Otherwise it is like {@link cancel}. */
  async reschedule(id: string, options: RescheduleOptions): Promise<number> {
    return this.#change(id, "reschedule", rescheduleQuery(options));
  }

  async #change(id: string, verb: string, query: Query) {
    const path = `${this.path}/messages/${checkedId(id)}/${verb}`;
    const reply = await this.session.send({ method: "POST", path, query });
    return reply.json<{ count: number }>().count;
  }

  /**
   * Returns a worker that calls the handler once you `run` it. If the handler resolves, the message
   * is acked. If it throws, the message is redelivered after the group's backoff; see also `Retry`,
   * `Postpone` and `Reject`. Claims are extended meanwhile, unless the handler blocks the event loop.
   * Delivery is at least once.
   */
  worker(group: string, handler: Handler, options: WorkerOptions = {}): Worker {
    const span = this.#tracing?.processing.bind(this.#tracing, group);
    return new Worker(this.session, this.#group(group), handler, options, span);
  }

  /** Iterates over the messages that the group no longer delivers. */
  deadLetters(group: string): AsyncGenerator<DeadLetter, void> {
    return this.pages(`${this.#group(group)}/dead-letters`, [], (data) => new DeadLetter(data));
  }

  /**
   * Delivers dead letters again with fresh attempts, and returns their number. `rate` limits them to
   * that many per second. The call is not repeated after an unknown outcome.
   */
  async redrive(
    group: string,
    ids: DeadLetterSelection,
    options: { rate?: number } = {},
  ): Promise<number> {
    checkOptions("redrive", options, { rate: true });
    return this.#changeDead(group, "redrive", ids, options.rate);
  }

  /** Settles dead letters, and returns their number. See also {@link redrive}. */
  async discard(group: string, ids: DeadLetterSelection): Promise<number> {
    return this.#changeDead(group, "discard", ids);
  }

  async #changeDead(group: string, verb: string, ids: DeadLetterSelection, rate?: number) {
    const body = { ...encodeSelection(ids), rate };
    if (body.ids?.length === 0) return 0;
    const path = `${this.#group(group)}/dead-letters/${verb}`;
    // A repeat would also select the messages that have become dead letters since.
    const reply = await this.postJson(path, body, { once: true });
    return reply.json<{ count: number }>().count;
  }
}

function condition(version: number): Record<string, string> {
  if (!Number.isInteger(version)) throw new TypeError(`version ${version}: want an integer`);
  return version === 0 ? { "If-None-Match": "*" } : { "If-Match": `"${version}"` };
}

const keyQuery = (key: Data, { ttlMs }: PutOptions = {}): Query => [
  ["key", toBytes(key)],
  ["ttl", ttlMs === "none" ? ttlMs : duration(ttlMs, "ttlMs")],
];

const versionOf = (reply: Reply) => Number(reply.header("Margay-Version"));
const conditionFailed = ({ status }: { status: number }) => status === 412;

/** A log that is read by key. */
export class Cache extends Log {
  /** Returns the key's entry, without its headers, or undefined if the key is missing. */
  async get(key: Data): Promise<Entry | undefined> {
    const reply = await this.session.send({
      method: "GET",
      path: `${this.path}/key`,
      query: keyQuery(key),
      // Without that header, the cache is missing.
      accepts: ({ status, headers }) => status === 404 && headers.has("Margay-Version"),
    });
    if (reply.status === 404) return undefined;
    const expires = reply.headers.get("Margay-Expires");
    return new Entry({ key, value: reply.body, version: versionOf(reply), expires });
  }

  /** Sets a key and returns its version. */
  async put(key: Data, value: Value, options: PutOptions = {}): Promise<number> {
    checkOptions("put", options, putNames);
    return versionOf(
      await this.#write({ method: "PUT", body: toBytes(toData(value)) }, key, options),
    );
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
    checkOptions("compareAndSet", options, { version: true, ...putNames });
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
    checkOptions("delete", options, { version: true, ...writeNames });
    const headers = options.version === undefined ? {} : condition(options.version);
    return !conditionFailed(await this.#write({ method: "DELETE", headers }, key, options));
  }

  #write(call: Omit<Call, "path">, key: Data, options: PutOptions) {
    const target = { path: `${this.path}/key`, query: keyQuery(key, options) };
    const accepts = call.headers && conditionFailed;
    return this.write({ ...call, ...target, accepts }, options);
  }

  /**
   * Adds to a key's number, once despite retries, and returns the sum. A missing key is 0. For sums
   * beyond 2^53, pass a bigint.
   */
  increment(key: Data, by?: number, options?: PutOptions): Promise<number>;
  increment(key: Data, by: bigint, options?: PutOptions): Promise<bigint>;
  async increment(key: Data, by: number | bigint = 1, options: PutOptions = {}) {
    checkOptions("increment", options, putNames);
    const query: Query = [...keyQuery(key, options), ["delta", by]];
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
    return this.pages(`${this.path}/keys`, selection(selector), (data) => new Entry(data));
  }

  /** Returns an iterator over the changes of the selected keys, which reconnects and misses none. */
  async watch(options: WatchOptions = {}): Promise<Subscription<Change>> {
    checkOptions("watch", options, watchNames);
    const snapshot = String(options.snapshot ?? true);
    const query: Query = [...selection(options), ["snapshot", snapshot], ["from", options.start]];
    const call: Call = { method: "GET", path: `${this.path}/keys`, query };
    return Subscription.open(this.session, call, (data) => new Change(data));
  }
}
