// SPDX-License-Identifier: Apache-2.0

// Concurrent publishes or puts to a log share requests. Each keeps its own sequence, deadline and result.
// This file decides which records share one, and when it starts; shared.ts sends and repeats it.

import { type Data, toBytes } from "./records.js";
import type { Call } from "./request.js";
import { Flight, type FlightContext, type Stored, type Target, Write } from "./shared.js";
import { checkSignal } from "./signals.js";

/** The largest value that shares a request. A larger one would gain less than its encoding costs. */
export const maxSharedBytes = 16 << 10;
const maxRecords = 128; // the span of sequences that a producer may have in flight
const maxLength = 1 << 20; // characters of a request
const maxRequests = 4; // in flight for a log; further records wait, and so form larger requests
const patienceMs = 100; // then they stop waiting, because those requests may be stalled

/** Returns a value as a body. A character takes at most three bytes, so short text needs no encoding. */
export const toBody = (value: Data) =>
  typeof value === "string" && value.length * 3 <= maxSharedBytes ? value : toBytes(value);

/** The records for one log and credential. It exists while any is waiting or unfinished. */
interface Backlog extends Target {
  readonly id: string;
  readonly waiting: Write[];
  requests: number; // first attempts in flight
  retries: number; // requests that are being repeated
  scheduled: boolean;
  timer?: ReturnType<typeof setTimeout>;
}

/** Removes the records of one request. */
function take(waiting: Write[]): Write[] {
  let count = 0;
  for (let length = 0; count < Math.min(waiting.length, maxRecords) && length < maxLength;) {
    length += waiting[count++]?.line.length ?? 0;
  }
  return waiting.splice(0, count);
}

export class Combiner {
  /** The client's unfinished puts. One that starts while there is none takes the cheaper, lone request. */
  puts = 0;
  readonly #backlogs = new Map<string, Backlog>();

  constructor(private readonly session: FlightContext) {}

  /** Stores a record, which is given both as a line of NDJSON for `path` and as a call of its own. */
  publish(log: string, path: string, line: string, alone: Call): Promise<Stored> {
    const { session } = this;
    const deadline = performance.now() + session.retryForMs;
    const add = (token?: string) =>
      new Promise<Stored>((resolve) => {
        checkSignal(alone.signal);
        this.#add(log, path, token, new Write(line, alone, deadline, resolve));
      });
    // A function may return different users' tokens to different callers.
    return session.renewsToken ? Promise.resolve(session.token(alone.signal)).then(add) : add();
  }

  #add(log: string, path: string, token: string | undefined, write: Write) {
    const id = token === undefined ? log : `${log} ${token}`;
    const backlog = this.#backlogs.get(id) ?? this.#open(id, log, path, token);
    backlog.waiting.push(write);
    if (backlog.scheduled) return;
    backlog.scheduled = true;
    // Node's queueMicrotask costs several times as much.
    void Promise.resolve().then(() => {
      backlog.scheduled = false;
      this.#advance(backlog);
    });
  }

  #open(id: string, log: string, path: string, token: string | undefined): Backlog {
    const backlog = {
      id,
      log,
      path,
      token,
      waiting: [],
      requests: 0,
      retries: 0,
      scheduled: false,
      failing: false,
    };
    this.#backlogs.set(id, backlog);
    return backlog;
  }

  /** Starts the requests that may start. */
  #advance(backlog: Backlog) {
    // In an outage every request fails at once, so each record would get one of its own to repeat.
    const limit = backlog.failing && backlog.retries > 0 ? 0 : maxRequests;
    while (backlog.waiting.length > 0 && backlog.requests < limit) void this.#send(backlog);
    if (backlog.waiting.length > 0) {
      backlog.timer ??= setTimeout(() => {
        while (backlog.waiting.length > 0) void this.#send(backlog); // the slots bound them
      }, patienceMs);
    } else if (backlog.requests + backlog.retries === 0 && !backlog.scheduled) {
      this.#backlogs.delete(backlog.id);
    }
  }

  async #send(backlog: Backlog) {
    const { producers } = this.session;
    clearTimeout(backlog.timer);
    backlog.timer = undefined;
    const writes = take(backlog.waiting);
    const producer = producers.acquire();
    const first = producers.identify(producer, writes.length);
    writes.forEach((write, i) => {
      write.sequence = first.sequence + i;
    });
    const flight = new Flight(this.session, backlog, first, writes);
    backlog.requests++;
    await flight.send();
    backlog.requests--;
    if (flight.unfinished) {
      backlog.retries++;
      this.#advance(backlog);
      await flight.retry();
      backlog.retries--;
    }
    if (flight.settled) producers.release(producer);
    this.#advance(backlog);
  }
}
