// SPDX-License-Identifier: Apache-2.0

// A shard stores each sequence of a producer once. A producer is a random secret, and serves one
// request at a time, so a client has as many as it has had requests in flight.

import { duration, MargayError } from "./errors.js";
import type { Call, Query, Reply, Session } from "./session.js";

// Copies of a machine's snapshot would number different writes alike, so an idle producer is dropped.
const maxIdleMs = 30_000;
const fallbackMs = 300_000; // how long a cluster is assumed to refuse sequences
const maxGrownLogs = 1024;
const repeatKey = /^margay:([0-9a-f]{32}):(\d+):(\d+):(\d+)$/;

export interface Producer {
  readonly secret: string;
  next: number;
  lastUsed: number;
}

/** What must stay the same in all attempts of a write, once one of them may be stored. */
export interface Identity {
  secret: string;
  sequence: number;
  /** The number of shards that the write is placed among, or 0 for the log's original number. */
  shards: number;
  /** When that attempt began. */
  since: number;
}

/** Returns the idempotency key that repeats a write. */
export const keyOf = ({ secret, sequence, shards, since }: Identity) =>
  `margay:${secret}:${sequence}:${shards}:${since}`;

function identityOf(key: string): Identity | undefined {
  const [, secret, ...numbers] = repeatKey.exec(key) ?? [];
  const [sequence = 0, shards = 0, since = 0] = numbers.map(Number);
  return secret === undefined ? undefined : { secret, sequence, shards, since };
}

function randomHex(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function parameters({ sequence, shards, since }: Identity, inDoubt: boolean): Query {
  return [
    ["sequence", sequence],
    ["shards", shards || undefined],
    ["doubt", inDoubt ? duration(Math.max(Date.now() - since, 1)) : undefined],
  ];
}

/** Reports whether the gateway or the brokers may be too old for sequences. */
const lacksSequences = (error: MargayError) =>
  error.code === "unsupported" || "query.sequence" in error.details;

const withKey = (call: Call, key: string): Call => ({
  ...call,
  headers: { ...call.headers, "Idempotency-Key": key },
});

/** Sends a client's writes, so that each is stored once despite retries. */
export class Producers {
  readonly #free: Producer[] = []; // the most recently used is last
  readonly #shards = new Map<string, number>(); // of the logs that have grown, by path
  #fallbackUntil = 0;

  constructor(
    private readonly session: Session,
    private readonly deduplicate: boolean,
  ) {}

  /** Whether writes without an idempotency key get a sequence. */
  get inUse(): boolean {
    return this.deduplicate && performance.now() >= this.#fallbackUntil;
  }

  /** Returns a producer for one request. Release it, unless one of its writes stays in doubt. */
  acquire(): Producer {
    const producer = this.#free.pop();
    if (producer && Math.abs(Date.now() - producer.lastUsed) < maxIdleMs) return producer;
    this.#free.length = 0; // the others are older
    return { secret: randomHex(), next: 1, lastUsed: 0 };
  }

  release(producer: Producer) {
    producer.lastUsed = Date.now();
    this.#free.push(producer);
  }

  /** Numbers a producer's next writes to a log, and returns the identity of the first. */
  identify(producer: Producer, log: string, count: number): Identity {
    const sequence = producer.next;
    producer.next += count;
    return { secret: producer.secret, sequence, ...this.#placement(log) };
  }

  #placement(log: string) {
    return { shards: this.#shards.get(log) ?? 0, since: Date.now() };
  }

  /** Notes the number of shards, if a gateway has refused a write for using another. */
  learn(log: string, reply: Reply) {
    const shards = Number(reply.headers.get("Margay-Shards"));
    if (!shards) return;
    if (this.#shards.size >= maxGrownLogs) this.#shards.clear();
    this.#shards.set(log, shards);
  }

  /** Sends a write to the log with the given path, in a request of its own. */
  async write(log: string, call: Call, idempotencyKey: string | undefined): Promise<Reply> {
    if (idempotencyKey !== undefined) return this.#writeWithKey(log, call, idempotencyKey);
    if (!this.deduplicate) return this.session.send({ ...call, once: true });
    if (!this.inUse) return this.session.send(withKey(call, randomHex()));
    const producer = this.acquire();
    return this.proceed(log, call, this.identify(producer, log, 1), () => this.release(producer));
  }

  /** Sends a numbered write that is not in doubt. It calls `settled` unless the write ends in doubt. */
  async proceed(log: string, call: Call, identity: Identity, settled?: () => void): Promise<Reply> {
    try {
      const reply = await this.#send(log, call, identity, false);
      settled?.();
      return reply;
    } catch (error) {
      if (!(error instanceof MargayError) || error.mayHaveHappened) throw error;
      settled?.();
      if (!lacksSequences(error)) throw error;
    }
    const reply = await this.session.send(withKey(call, randomHex()));
    this.#fallbackUntil = performance.now() + fallbackMs; // only now is the sequence proved at fault
    return reply;
  }

  #writeWithKey(log: string, call: Call, key: string): Promise<Reply> {
    if (!/^[!-~]([ -~]{0,253}[!-~])?$/.test(key)) {
      throw new TypeError(`idempotency key "${key}": want 1 to 255 printable ASCII characters`);
    }
    const identity = identityOf(key);
    return identity ? this.#send(log, call, identity, true) : this.session.send(withKey(call, key));
  }

  async #send(log: string, call: Call, identity: Identity, repeat: boolean): Promise<Reply> {
    const queryOf = (inDoubt: boolean) => {
      if (!repeat && !inDoubt) Object.assign(identity, this.#placement(log));
      return [...(call.query ?? []), ...parameters(identity, repeat || inDoubt)];
    };
    const accepts = (reply: Reply) => {
      this.learn(log, reply);
      return call.accepts?.(reply) ?? false;
    };
    try {
      return await this.session.send({ ...withKey(call, identity.secret), queryOf, accepts });
    } catch (error) {
      if (error instanceof MargayError) {
        error.mayHaveHappened ||= repeat;
        // If nothing is stored, any key will do, and the secret remains in use.
        error.idempotencyKey = error.mayHaveHappened ? keyOf(identity) : randomHex();
      }
      throw error;
    }
  }
}
