// SPDX-License-Identifier: Apache-2.0

import { MargayError } from "./errors.js";
import type { Session } from "./session.js";

const recheckMs = 60_000; // a permanent group can be made temporary
const retryMs = 1000;

/**
 * Keeps a temporary group while its worker neither receives nor holds a message. A worker is in that state
 * while it waits for its rate, or for a handler that has lost its claim.
 */
export class KeepAlive {
  /** When to call {@link send}, by `performance.now`. */
  due = 0;
  readonly #ended = new AbortController();

  constructor(
    private readonly session: Session,
    private readonly groupPath: string,
  ) {}

  /** Tells the gateway that the worker exists. It never throws. */
  async send() {
    this.due = Infinity;
    let pauseMs = recheckMs;
    try {
      const reply = await this.session.send({
        method: "POST",
        path: `${this.groupPath}/keep-alive`,
        retryForMs: 0,
        bounded: true,
        signal: this.#ended.signal,
      });
      const lifetimeMs = reply.json<{ delete_after_ms: number }>().delete_after_ms;
      if (lifetimeMs > 0) pauseMs = Math.min(lifetimeMs / 3, recheckMs);
    } catch (error) {
      // Otherwise the gateway is too old, or the next receive reports the error.
      if (error instanceof MargayError && error.retryable) pauseMs = retryMs;
    }
    this.due = performance.now() + pauseMs;
  }

  /** Aborts the request, which must not keep the process alive. */
  end() {
    this.#ended.abort();
  }
}
