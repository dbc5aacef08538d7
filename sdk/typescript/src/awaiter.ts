// SPDX-License-Identifier: Apache-2.0

// Callers that wait for outcomes share long polls.
//
// A poll names its tickets when it starts, so a later caller needs another. Once a queue has maxLongPolls,
// one short poll at a time serves all further callers. No poll starts meanwhile, so that the tickets of
// those that return are merged into one.
//
// A call expires just after its caller has left, so its outcome would have its last error too late. Shortly
// before, a probe asks for that error. Probes run one at a time.

import { inBrowser } from "./browser.js";
import type { CallOutcome } from "./calls.js";
import { copyOf, MargayError } from "./errors.js";
import type { Sender } from "./request.js";
import { after, cancelled, checkSignal, onAbort } from "./signals.js";

const maxTickets = 10_000; // the gateway's limit for a poll
const maxLongPolls = inBrowser ? 1 : 3; // a browser has six connections over HTTP/1.1
const longWaitMs = 10_000;
const shortWaitMs = 50;
const maxProbeLeadMs = 500;

/** Ends one caller's wait. */
interface Waiter {
  resolve(outcome: CallOutcome): void;
  reject(error: unknown): void;
  /** The error of the call's last failed attempt, if a probe has found one. */
  reason?: string;
}

/** The callers that wait with one queue and credential. It ends with the last of them. */
class Polls {
  readonly #waiters = new Map<string, Set<Waiter>>();
  readonly #unasked = new Set<string>(); // the tickets that no poll has, oldest first
  readonly #ended = new AbortController();
  #long = 0;
  #short = false;
  #scheduled = false;
  #probes = Promise.resolve();

  constructor(
    private readonly session: Sender,
    private readonly log: string,
    private readonly token: string | undefined,
    private readonly onEnd: () => void,
  ) {}

  add(ticket: string, waiter: Waiter) {
    const others = this.#waiters.get(ticket);
    if (!others) this.#unasked.add(ticket);
    this.#waiters.set(ticket, (others ?? new Set<Waiter>()).add(waiter));
    if (this.#scheduled) return;
    this.#scheduled = true;
    // The callers whose pushes shared a request get here after different numbers of microtasks.
    const advance = () => {
      this.#scheduled = false;
      this.#advance();
    };
    (globalThis.setImmediate ?? setTimeout)(advance);
  }

  remove(ticket: string, waiter: Waiter) {
    const others = this.#waiters.get(ticket);
    if (!others?.delete(waiter) || others.size > 0) return;
    this.#waiters.delete(ticket);
    this.#unasked.delete(ticket);
    if (this.#waiters.size > 0) return;
    this.#ended.abort(); // a poll must not keep the process alive
    this.onEnd();
  }

  probe(ticket: string) {
    // The polls report any failure, and any outcome.
    this.#probes = this.#probes.then(() => this.#probe(ticket)).catch(() => {});
  }

  async #probe(ticket: string) {
    if (!this.#waiters.has(ticket)) return;
    const reply = await this.session.send({
      method: "GET",
      path: `${this.log}/reply`,
      query: [["ticket", ticket]],
      retryForMs: 0,
      token: this.token,
      bounded: true,
      signal: this.#ended.signal,
    });
    const outcome = reply.json<CallOutcome>();
    if (outcome.state !== "pending" && outcome.state !== "expired") return;
    for (const waiter of this.#waiters.get(ticket) ?? []) waiter.reason = outcome.reason;
  }

  #advance() {
    while (!this.#short && this.#unasked.size > 0) {
      const tickets: string[] = [];
      for (const ticket of this.#unasked) {
        this.#unasked.delete(ticket);
        if (tickets.push(ticket) === maxTickets) break;
      }
      void this.#poll(tickets);
    }
  }

  async #poll(tickets: string[]) {
    const short = this.#long >= maxLongPolls;
    if (short) this.#short = true;
    else this.#long++;
    const waitMs = short ? shortWaitMs : Math.min(longWaitMs, this.session.timeoutMs / 2);
    try {
      for (const outcome of await this.#ask(tickets, waitMs)) {
        for (const waiter of this.#waiters.get(outcome.ticket) ?? []) waiter.resolve(outcome);
      }
    } catch (failure) {
      for (const waiter of tickets.flatMap((ticket) => [...(this.#waiters.get(ticket) ?? [])])) {
        waiter.reject(failure instanceof MargayError ? copyOf(failure, false) : failure);
      }
    }
    if (short) this.#short = false;
    else this.#long--;
    for (const ticket of tickets) if (this.#waiters.has(ticket)) this.#unasked.add(ticket);
    this.#advance();
  }

  async #ask(tickets: string[], waitMs: number): Promise<CallOutcome[]> {
    const reply = await this.session.send({
      method: "POST",
      path: `${this.log}/replies`,
      query: [["wait", `${Math.ceil(waitMs)}ms`]],
      body: JSON.stringify({ tickets }),
      headers: { "Content-Type": "application/json" },
      token: this.token,
      bounded: true,
      signal: this.#ended.signal,
    });
    return reply.json<{ items: CallOutcome[] }>().items;
  }
}

export class Awaiter {
  readonly #polls = new Map<string, Polls>();

  constructor(private readonly session: Sender) {}

  /** Returns a call's outcome, which is "pending" if the deadline, by `performance.now`, comes first. */
  async wait(log: string, ticket: string, deadline: number, signal?: AbortSignal) {
    const { session } = this;
    // A function may return different users' tokens to different callers.
    let token = session.renewsToken ? await session.token(signal) : undefined;
    for (;;) {
      try {
        return await this.#wait(log, token, ticket, deadline, signal);
      } catch (error) {
        const expired = error instanceof MargayError && error.code === "unauthenticated";
        const renewed: string | undefined = expired && token ? await session.token(signal) : token;
        if (renewed === token) throw error;
        token = renewed;
      }
    }
  }

  #wait(
    log: string,
    token: string | undefined,
    ticket: string,
    deadline: number,
    signal?: AbortSignal,
  ) {
    checkSignal(signal);
    const key = `${log} ${token ?? ""}`;
    const polls =
      this.#polls.get(key) ?? new Polls(this.session, log, token, () => this.#polls.delete(key));
    this.#polls.set(key, polls);
    return new Promise<CallOutcome>((resolve, reject) => {
      const leave = () => {
        for (const timer of timers) clearTimeout(timer);
        unlisten();
        polls.remove(ticket, waiter);
      };
      const waiter: Waiter = {
        resolve: (outcome) => {
          leave();
          resolve(outcome);
        },
        reject: (error) => {
          leave();
          reject(error);
        },
      };
      const expire = () => waiter.resolve({ ticket, state: "pending", reason: waiter.reason });
      const leftMs = Math.max(deadline - performance.now(), 0);
      const probeMs = leftMs - Math.min(leftMs / 8, maxProbeLeadMs);
      const timers =
        leftMs < Infinity ? [after(probeMs, () => polls.probe(ticket)), after(leftMs, expire)] : [];
      const unlisten = onAbort(signal, () => waiter.reject(cancelled(signal)));
      polls.add(ticket, waiter);
    });
  }
}
