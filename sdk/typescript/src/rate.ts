// SPDX-License-Identifier: Apache-2.0

// A start that is late by up to this time does not delay the next. Otherwise the lateness of timers
// would add up to a lower rate.
const slackMs = 10;

/** Spaces the starts of a worker's handlers. It reads no clock. */
export class Rate {
  readonly #intervalMs: number;
  nextStart = -Infinity;

  constructor(perSecond: number) {
    if (!Number.isFinite(perSecond) || perSecond <= 0) {
      throw new RangeError(`rate ${perSecond}: want a positive number of messages per second`);
    }
    this.#intervalMs = 1000 / perSecond;
  }

  /** Records a start. `nextStart` must have come. */
  start(now: number) {
    const onTime = now - this.nextStart <= slackMs;
    this.nextStart = (onTime ? this.nextStart : now) + this.#intervalMs;
  }

  /** Returns the number of starts that are allowed from now until `spanMs` has passed. */
  startsWithin(spanMs: number, now: number): number {
    const left = now + spanMs - Math.max(this.nextStart, now);
    return Math.max(Math.floor(left / this.#intervalMs) + 1, 0);
  }
}
