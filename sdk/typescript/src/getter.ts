// SPDX-License-Identifier: Apache-2.0

// Most of a small get's cost is its HTTP exchange, so the gets of a cache that start in the same turn of
// the event loop share requests. No get waits for another to start. Whatever a shared request does not
// resolve is left to a request of its own, which decides the result or the error.

import { copyOf, MargayError } from "./errors.js";
import type { StoredEntry } from "./records.js";
import type { Query, Sender } from "./request.js";

const maxKeys = 64; // the gateway's limit
const maxKeyChars = 128;
const maxQuery = 6 << 10; // proxies commonly allow 8 KiB for a URL
const pauseMs = 60_000; // without sharing, after a request that was mostly wasted

/** A key's result in a shared request. A "skipped" key needs a request of its own. */
export interface Got extends StoredEntry {
  state: "found" | "missing" | "skipped";
}

const skipped: Got = { state: "skipped" };

interface Get {
  key: string;
  resolve: (got: Got) => void;
  reject: (error: unknown) => void;
}

/** Returns an upper bound of a key's bytes in a query. */
const queryBytes = (key: string) => "&key=".length + key.length * (/^[ -~]*$/.test(key) ? 3 : 9);

/** Divides gets among requests. */
function* divide(gets: Get[]): Generator<Get[]> {
  let part: Get[] = [];
  let bytes = 0;
  for (const get of gets) {
    const size = queryBytes(get.key);
    if (part.length === maxKeys || bytes + size > maxQuery) {
      yield part;
      [part, bytes] = [[], 0];
    }
    part.push(get);
    bytes += size;
  }
  yield part;
}

export class Getter {
  readonly #waiting = new Map<string, Get[]>(); // by the cache's path
  readonly #pausedUntil = new Map<string, number>(); // by the cache's path

  constructor(private readonly session: Sender) {}

  get(cache: string, key: string): Got | Promise<Got> {
    // A function may return different users' tokens to different callers.
    if (this.session.renewsToken || key === "" || key.length > maxKeyChars) return skipped;
    if (this.#isPaused(cache)) return skipped;
    return new Promise((resolve, reject) => {
      (this.#waiting.get(cache) ?? this.#open(cache)).push({ key, resolve, reject });
    });
  }

  #open(cache: string): Get[] {
    const gets: Get[] = [];
    this.#waiting.set(cache, gets);
    void Promise.resolve().then(() => {
      this.#waiting.delete(cache);
      for (const part of divide(gets)) {
        if (part.length === 1) part[0]?.resolve(skipped);
        else void this.#send(cache, part);
      }
    });
    return gets;
  }

  async #send(cache: string, gets: Get[]) {
    const query: Query = gets.map(({ key }) => ["key", key]);
    let items: Got[] = [];
    try {
      const reply = await this.session.send({ method: "GET", path: `${cache}/values`, query });
      items = reply.json<{ items?: Got[] }>().items ?? [];
    } catch (failure) {
      // The time for retries has been spent. Any other error may concern only one key.
      if (failure instanceof MargayError && failure.retryable) {
        for (const { reject } of gets) reject(copyOf(failure, failure.mayHaveHappened));
        return;
      }
    }
    // The gateway reads a large value in vain, before it skips it.
    const resolved = items.filter(({ state }) => state !== "skipped").length;
    if (resolved < gets.length / 2) this.#pause(cache);
    for (const [i, { resolve }] of gets.entries()) resolve(items[i] ?? skipped);
  }

  #isPaused(cache: string): boolean {
    const until = this.#pausedUntil.get(cache);
    return until !== undefined && performance.now() < until;
  }

  #pause(cache: string) {
    for (const other of this.#pausedUntil.keys()) {
      if (!this.#isPaused(other)) this.#pausedUntil.delete(other);
    }
    this.#pausedUntil.set(cache, performance.now() + pauseMs);
  }
}
