// SPDX-License-Identifier: Apache-2.0

// The attempts of writes that share a request.
//
// 1. The writes get consecutive sequences of one producer, and are sent together.
// 2. Those that may succeed later are repeated together, each until its own deadline. A request has
//    one doubt for all its lines, so the writes in doubt part from the others.
// 3. A write with any other failure continues in a request of its own. That gives it a new token, and
//    the error of a lone call.

import { backoffMs } from "./attempts.js";
import { copyOf, fromProblem, isFenced, MargayError, type Problem } from "./errors.js";
import type { Gateways } from "./gateways.js";
import { type Identity, keyOf, type Producers, randomHex } from "./producers.js";
import type { Ack } from "./records.js";
import type { Reply } from "./reply.js";
import type { Call, Sender } from "./request.js";
import { cancelled, onAbort, sleep } from "./signals.js";

/** What shared requests need of their session. */
export interface FlightContext extends Sender {
  readonly gateways: Gateways;
  readonly producers: Producers;
}

/** A line's acknowledgement, or the response if its write has continued alone. */
export type Stored = Ack | Reply;

/** One call's record. */
export class Write {
  sequence = 0;
  flight?: Flight;
  /** Whether a finished attempt may have stored the record. */
  inDoubt = false;
  /** Whether the call has its result, or continues alone. */
  done = false;
  readonly #unlisten: () => void;

  constructor(
    readonly line: string,
    readonly alone: Call,
    readonly deadline: number,
    private readonly resolve: (result: Stored | Promise<Stored>) => void,
  ) {
    this.#unlisten = onAbort(alone.signal, () => {
      this.fail(cancelled(alone.signal));
      this.flight?.endIfUnwanted();
    });
  }

  /** Returns the line for an attempt that begins now. */
  currentLine() {
    const remaining = this.alone.replyWithin?.();
    return remaining ? `${this.line.slice(0, -1)},"reply_within":"${remaining}"}` : this.line;
  }

  finish(result: Stored | Promise<Stored>) {
    this.done = true;
    this.#unlisten();
    this.resolve(result);
  }

  fail(cause: MargayError) {
    const { flight } = this;
    const error = copyOf(cause, this.inDoubt || !!flight?.sending);
    error.idempotencyKey =
      flight && error.mayHaveHappened ? keyOf(flight.identityOf(this)) : randomHex();
    this.finish(Promise.reject(error));
  }
}

/** Where writes go. */
export interface Target {
  readonly log: string;
  readonly path: string;
  readonly token?: string;
  /** Whether the latest attempt stored nothing, and is to be repeated. */
  failing: boolean;
}

type Result = Ack & { error?: Problem };

/** One attempt of some writes, with the pause before it. */
export class Flight {
  sending = false;
  /** Whether no write needs its sequence any more, so that the producer may number others. */
  settled = true;
  readonly #unwanted?: AbortController;
  readonly #again: Write[] = [];
  #nextPauseMs = 0;

  constructor(
    private readonly session: FlightContext,
    private readonly target: Target,
    private readonly identity: Identity,
    private readonly writes: Write[],
    private readonly failures = 0,
  ) {
    for (const write of writes) write.flight = this;
    if (writes.every(({ alone }) => alone.signal)) this.#unwanted = new AbortController();
  }

  identityOf({ sequence }: Write): Identity {
    return { ...this.identity, sequence };
  }

  endIfUnwanted() {
    if (this.writes.every(({ done }) => done)) this.#unwanted?.abort();
  }

  /** Makes the attempt. It never throws. */
  async send() {
    const { session, target } = this;
    const writes = this.writes.filter(({ done }) => !done);
    if (writes.length < this.writes.length) this.settled = false;
    if (!writes[0]) return;
    const doubt = { exists: false };
    const lines = () => writes.map((write) => write.currentLine()).join("\n");
    this.sending = true;
    try {
      const reply = await session.send({
        method: "POST",
        path: target.path,
        query: [
          ["each", "true"],
          ["sequence", writes.map(({ sequence }) => sequence).join(",")],
          ...session.producers.attempt(target.log, this.identity, writes[0].inDoubt),
        ],
        body: lines(),
        bodyOf: writes.some(({ alone }) => alone.replyWithin) ? lines : undefined,
        headers: {
          "Content-Type": "application/x-ndjson",
          "Idempotency-Key": this.identity.secret,
        },
        retryForMs: 0,
        retry: this.failures > 0,
        token: target.token,
        signal: this.#unwanted?.signal,
        doubt,
      });
      doubt.exists = true; // in case the response is unreadable
      session.producers.learn(target.log, reply);
      const { results } = reply.json<{ results: Result[] }>();
      if (results.length !== writes.length) throw new Error("results are missing");
      this.sending = false;
      this.#responded(writes, results);
    } catch (failure) {
      this.sending = false;
      this.#failed(writes, failure, doubt.exists);
    }
    target.failing = this.#again.length === writes.length;
  }

  #responded(writes: Write[], results: Result[]) {
    // The first retry is immediate, even after the deadline: a line also fails if shards were added, or
    // if it was merely slower than the others.
    this.#nextPauseMs = this.failures && backoffMs(this.failures);
    writes.forEach((write, i) => {
      const result = results[i] as Result;
      if (write.done)
        this.settled = false; // its caller may repeat it with the error's key
      else if (result.error) this.#lineFailed(write, fromProblem(result.error));
      else write.finish(result);
    });
  }

  #lineFailed(write: Write, error: MargayError) {
    if (error.mayHaveHappened) write.inDoubt = true;
    else if (isFenced(error)) write.inDoubt = false;
    // A refused write keeps its sequence: a proxy may have repeated the request, and passed on only the
    // second response.
    if (error.retryable) this.#repeat(write, error);
    else this.#continueAlone(write, write.inDoubt);
  }

  #failed(writes: Write[], failure: unknown, inDoubt: boolean) {
    const error = failure instanceof MargayError ? failure : undefined;
    this.#nextPauseMs = Math.max(error?.retryAfterMs ?? 0, backoffMs(this.failures + 1));
    for (const write of writes) {
      write.inDoubt ||= inDoubt;
      // Until a gateway has responded, a lone call's rule decides whether the address is wrong.
      const decided = this.session.gateways.reached || performance.now() >= write.deadline;
      if (write.done) this.settled = false;
      else if (error?.retryable && decided) this.#repeat(write, error);
      else this.#continueAlone(write, true);
    }
  }

  #repeat(write: Write, error: MargayError) {
    if (this.#nextPauseMs === 0 || performance.now() + this.#nextPauseMs <= write.deadline) {
      this.#again.push(write);
      return;
    }
    if (write.inDoubt) this.settled = false;
    write.fail(error);
  }

  #continueAlone(write: Write, keepsSequence: boolean) {
    const { producers } = this.session;
    const { log } = this.target;
    const retryForMs = write.deadline - performance.now();
    const call = { ...write.alone, retryForMs, retry: true, doubt: { exists: write.inDoubt } };
    if (keepsSequence) this.settled = false;
    const reply = keepsSequence
      ? producers.proceed(log, call, this.identityOf(write))
      : producers.write(log, call, undefined);
    write.finish(reply);
  }

  /** Whether the attempt has left writes for {@link retry}. */
  get unfinished() {
    return this.#again.length > 0;
  }

  /** Repeats the remaining writes until each is done. */
  async retry() {
    const parts = [true, false].map((inDoubt) => this.#again.filter((w) => w.inDoubt === inDoubt));
    await Promise.all(parts.filter((part) => part.length > 0).map((part) => this.#retryPart(part)));
  }

  async #retryPart(writes: Write[]) {
    const next = new Flight(
      this.session,
      this.target,
      { ...this.identity },
      writes,
      this.failures + 1,
    );
    await sleep(this.#nextPauseMs, next.#unwanted?.signal);
    await next.send();
    await next.retry();
    this.settled &&= next.settled;
  }
}
