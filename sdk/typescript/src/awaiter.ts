// SPDX-License-Identifier: Apache-2.0

// Callers that wait for outcomes share long polls.
//
// A poll names its ids when it starts, so a later caller needs another. Once a queue has maxLongPolls,
// one short poll at a time serves all further callers. No poll starts meanwhile, so that the ids of
// those that return are merged into one.

import { inBrowser } from "./browser.js";
import type { CallOutcome } from "./calls.js";
import { copyOf, MargayError } from "./errors.js";
import { checkedId } from "./jobs.js";
import type { Session } from "./session.js";
import { after, cancelled, checkSignal, onAbort } from "./signals.js";

const maxIds = 10_000; // the gateway's limit for a poll
const maxLongPolls = inBrowser ? 1 : 3; // a browser has six connections over HTTP/1.1
const longWaitMs = 10_000;
const shortWaitMs = 50;

/** Ends one caller's wait. */
interface Waiter {
  resolve(outcome: CallOutcome): void;
  reject(error: unknown): void;
}

/** Returns an id as the gateway does. One that it cannot parse would fail the poll of the others. */
function canonical(id: string): string {
  const [shard = 0n, offset = 0n] = checkedId(id).split("/").map(BigInt);
  if (shard >> 32n || offset >> 64n) throw new RangeError(`message id ${id} is out of range`);
  return `${shard}/${offset}`;
}

/** Returns the name under which a poll asks for a call. */
const ticket = (id: string, generation?: number) => (generation ? `${id}@${generation}` : id);

type Listed = CallOutcome & { generation?: number };

/** The callers that wait with one queue and credential. It ends with the last of them. */
class Polls {
  readonly #waiters = new Map<string, Set<Waiter>>();
  readonly #unasked = new Set<string>(); // the ids that no poll has, oldest first
  readonly #ended = new AbortController();
  #long = 0;
  #short = false;
  #scheduled = false;

  constructor(
    private readonly session: Session,
    private readonly log: string,
    private readonly token: string | undefined,
    private readonly onEnd: () => void,
  ) {}

  add(id: string, waiter: Waiter) {
    const others = this.#waiters.get(id);
    if (!others) this.#unasked.add(id);
    this.#waiters.set(id, (others ?? new Set<Waiter>()).add(waiter));
    if (this.#scheduled) return;
    this.#scheduled = true;
    // The callers whose pushes shared a request get here after different numbers of microtasks.
    const advance = () => {
      this.#scheduled = false;
      this.#advance();
    };
    (globalThis.setImmediate ?? setTimeout)(advance);
  }

  remove(id: string, waiter: Waiter) {
    const others = this.#waiters.get(id);
    if (!others?.delete(waiter) || others.size > 0) return;
    this.#waiters.delete(id);
    this.#unasked.delete(id);
    if (this.#waiters.size > 0) return;
    this.#ended.abort(); // a poll must not keep the process alive
    this.onEnd();
  }

  #advance() {
    while (!this.#short && this.#unasked.size > 0) {
      const ids: string[] = [];
      for (const id of this.#unasked) {
        this.#unasked.delete(id);
        if (ids.push(id) === maxIds) break;
      }
      void this.#poll(ids);
    }
  }

  async #poll(ids: string[]) {
    const short = this.#long >= maxLongPolls;
    if (short) this.#short = true;
    else this.#long++;
    const waitMs = short ? shortWaitMs : Math.min(longWaitMs, this.session.timeoutMs / 2);
    try {
      for (const outcome of await this.#ask(ids, waitMs)) {
        for (const waiter of this.#waiters.get(ticket(outcome.id, outcome.generation)) ?? [])
          waiter.resolve(outcome);
      }
    } catch (failure) {
      for (const waiter of ids.flatMap((id) => [...(this.#waiters.get(id) ?? [])])) {
        waiter.reject(failure instanceof MargayError ? copyOf(failure, false) : failure);
      }
    }
    if (short) this.#short = false;
    else this.#long--;
    for (const id of ids) if (this.#waiters.has(id)) this.#unasked.add(id);
    this.#advance();
  }

  async #ask(ids: string[], waitMs: number): Promise<Listed[]> {
    const reply = await this.session.send({
      method: "POST",
      path: `${this.log}/replies`,
      query: [["wait", `${Math.ceil(waitMs)}ms`]],
      body: JSON.stringify({ ids }),
      headers: { "Content-Type": "application/json" },
      needs: "calls",
      token: this.token,
      bounded: true,
      signal: this.#ended.signal,
    });
    return reply.json<{ items: Listed[] }>().items;
  }
}

export class Awaiter {
  readonly #polls = new Map<string, Polls>();

  constructor(private readonly session: Session) {}

  /** Returns a call's outcome, which is "pending" if the deadline, by `performance.now`, comes first. */
  async wait(
    log: string,
    given: string,
    deadline: number,
    signal?: AbortSignal,
    generation?: number,
  ) {
    const { session } = this;
    const id = ticket(canonical(given), generation);
    // A function may return different users' tokens to different callers.
    let token = session.renewsToken ? await session.token(signal) : undefined;
    for (;;) {
      try {
        return await this.#wait(log, token, id, deadline, signal);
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
    id: string,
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
        clearTimeout(timer);
        unlisten();
        polls.remove(id, waiter);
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
      const expire = () => waiter.resolve({ id: id.replace(/@.*/, ""), state: "pending" });
      const timer =
        deadline < Infinity ? after(Math.max(deadline - performance.now(), 0), expire) : undefined;
      const unlisten = onAbort(signal, () => waiter.reject(cancelled(signal)));
      polls.add(id, waiter);
    });
  }
}
