// SPDX-License-Identifier: Apache-2.0

// A job that is longer than this many round trips waits for one, which bounds the slowdown.
const roundTrips = 16;
const minLeadMs = 10;
const maxLeadMs = 250;
const quickMs = 1; // extensions would add much to the cost of shorter jobs

/**
 * Estimates the messages that a worker runs now, or starts within `leadMs`. A crash costs these
 * an attempt. Each of the others needs an extension before it starts. So slow handlers risk only their
 * own messages, and quick ones never wait for an extension.
 *
 * Only the worker's prefetching bounds it. A bound such as the Go client's 256 would limit a distant
 * worker to so many jobs for each round trip, where a receive brings 1,000.
 */
export class StartWindow {
  readonly #concurrency: number;
  #roundTripMs = 0; // the time that a settlement takes
  #finished = 0; // recent handlers
  #spentMs = 0; // the time in those handlers

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
  }

  get roundTripMs(): number {
    return this.#roundTripMs;
  }

  /** The time before a message's turn at which to ask for its start. */
  get leadMs(): number {
    return Math.min(Math.max(roundTrips * this.#roundTripMs, minLeadMs), maxLeadMs);
  }

  get size(): number {
    const spanMs = this.#spentMs < quickMs * this.#finished ? maxLeadMs : this.leadMs;
    const turns = (spanMs * this.#finished) / Math.max(this.#spentMs, 0.001);
    return this.#concurrency + Math.floor(this.#concurrency * turns);
  }

  finished(tookMs: number) {
    this.#finished++;
    this.#spentMs += tookMs;
  }

  /** Records a settlement's duration, and ages the handlers' durations. */
  settled(tookMs: number) {
    this.#roundTripMs = (this.#roundTripMs + Math.min(tookMs, maxLeadMs)) / 2;
    if (this.#finished <= 1) return;
    this.#finished /= 2;
    this.#spentMs /= 2;
  }
}
