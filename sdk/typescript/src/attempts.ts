// SPDX-License-Identifier: Apache-2.0

import { blameOf, gatewaysOf, isFenced, MargayError, problemOf } from "./errors.js";
import type { Gateways } from "./gateways.js";
import type { Call, Doubt, Sender } from "./request.js";

export const backoffMs = (failures: number) =>
  Math.min(50 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);

/** What attempts need of their session. */
export interface AttemptContext extends Pick<Sender, "renewsToken"> {
  readonly gateways: Gateways;
}

/** The attempts of one call, or of one connection of a subscription. */
export class Attempts {
  readonly #end: number;
  #failures = 0;
  readonly #doubt: Doubt;
  #clockWasSet = false;
  #renewed = false;
  #url: string; // URL of the current attempt
  #pin?: string; // the call's own gateway, until that is found down
  #failed?: Set<string>;
  #misfits?: Set<string>;
  #distrust?: string; // the latest refusal of a certificate

  constructor(
    private readonly session: AttemptContext,
    private readonly call: Call,
    deadline: number,
    connectedTo = "",
  ) {
    this.#url = connectedTo;
    this.#end = deadline;
    this.#pin = call.gateway;
    this.#doubt = call.doubt ?? { exists: false };
  }

  /** Whether an earlier attempt may have been applied. */
  get inDoubt() {
    return this.#doubt.exists;
  }

  /** Whether the next attempt is a retry. */
  get failed() {
    return this.#failures > 0;
  }

  /** Begins an attempt, and returns its gateway. */
  begin(): string {
    this.#url = this.#pin ?? this.session.gateways.url;
    return this.#url;
  }

  /** Returns the time to wait before the next attempt, or throws the call's error. */
  pauseMs(error: unknown): number {
    if (!(error instanceof MargayError)) throw error;
    this.#failures++;
    const refused = !error.mayHaveHappened;
    this.#weigh(error);
    error.mayHaveHappened = this.inDoubt;
    if (!this.call.command) error.idempotencyKey = this.call.headers?.["Idempotency-Key"];
    const untried = this.#moveOn(error);
    if (this.inDoubt && this.call.once) throw error;
    if (problemOf(error)?.status === 408 && refused && !this.#clockWasSet) {
      this.#clockWasSet = true; // by this response; the request only looked late
      return 0;
    }
    // However short the call's time is, one dead address must not fail it.
    if (untried && refused && error.retryable) return 0;
    const pause = Math.max(untried ? 0 : error.retryAfterMs, backoffMs(this.#failures));
    if (!this.#mayRetry(error) || performance.now() + pause > this.#end) throw error;
    return pause;
  }

  /** Updates the doubt. A refusal says nothing about earlier attempts, unless it has fenced them. */
  #weigh(error: MargayError) {
    if (error.mayHaveHappened) {
      if (this.call.method !== "GET") this.#doubt.exists = true;
    } else if (isFenced(error)) {
      this.#doubt.exists = false;
    }
  }

  /** Leaves a gateway that may be at fault. Reports whether the next is new to this call. */
  #moveOn(error: MargayError): boolean {
    const blame = blameOf(error);
    if (!blame) return false;
    const { gateways } = this.session;
    this.#failed = (this.#failed ?? new Set<string>()).add(this.#url);
    // A dead address must not hide that the live ones have another CA.
    if (blame === "untrusted") this.#distrust = error.message;
    else if (blame === "down" && this.#distrust) error.message += `; also ${this.#distrust}`;
    // Only a verified server may decide where the key goes.
    if (blame === "no gateway" && this.#url.startsWith("https:"))
      gateways.direct(gatewaysOf(error));
    if (blame === "no gateway" || blame === "untrusted") {
      this.#misfits = (this.#misfits ?? new Set<string>()).add(this.#url);
      error.retryable = gateways.anyBesides(this.#misfits);
    }
    if (blame !== "failing") this.#pin = undefined;
    gateways.leave(this.#url);
    return !this.#failed.has(this.#pin ?? gateways.url);
  }

  #mayRetry(error: MargayError): boolean {
    const { session } = this;
    if (error.code === "unauthenticated" && session.renewsToken && !this.#renewed) {
      this.#renewed = true; // the token may have expired in flight
      return true;
    }
    if (error.code === "unavailable" && !session.gateways.reached) {
      // A wrong address must not take a minute to show.
      return error.retryable && !!this.#failed && session.gateways.anyBesides(this.#failed);
    }
    return error.retryable;
  }
}
