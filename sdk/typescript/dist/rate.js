// SPDX-License-Identifier: Apache-2.0
// A start that is late by up to this time does not delay the next. Otherwise the lateness of timers
// would add up to a lower rate.
const slackMs = 10;
/** Spaces the starts of a worker's handlers. It reads no clock. */
export class Rate {
    #intervalMs;
    nextStart = -Infinity;
    constructor(perSecond) {
        if (!Number.isFinite(perSecond) || perSecond <= 0) {
            throw new RangeError(`rate ${perSecond}: want a positive number of messages per second`);
        }
        this.#intervalMs = 1000 / perSecond;
    }
    /** Records a start. `nextStart` must have come. */
    start(now) {
        const onTime = now - this.nextStart <= slackMs;
        this.nextStart = (onTime ? this.nextStart : now) + this.#intervalMs;
    }
    /** Returns the number of starts that are allowed from now until `spanMs` has passed. */
    startsWithin(spanMs, now) {
        const left = now + spanMs - Math.max(this.nextStart, now);
        return Math.max(Math.floor(left / this.#intervalMs) + 1, 0);
    }
}
