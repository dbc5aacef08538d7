// SPDX-License-Identifier: Apache-2.0

import {
  blameOf,
  gatewaysOf,
  isFenced,
  MargayError,
  problemOf,
  refusesSequences,
} from "./errors.js";
import type { Features } from "./features.js";
import type { Gateways } from "./gateways.js";
import type { Call, Sender } from "./request.js";

export const backoffMs = (failures: number) =>
  Math.min(50 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);

/** What attempts need of their session. */
export interface AttemptContext extends Pick<Sender, "renewsToken"> {
  readonly gateways: Gateways;
  readonly features: Features;
}

/** The attempts of one call, or of one connection of a subscription. */
export class Attempts {
  readonly #end: number;
  #failures = 0;
  readonly #doubts: Set<string>;
  #once: boolean;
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
    this.#doubts = call.doubts ?? new Set();
    this.#once = call.once ?? false;
  }

  /** Whether an earlier attempt may have been applied. */
  get inDoubt() {
    return this.#doubts.size > 0;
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
    if (this.inDoubt && this.#once) throw error;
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

  /** Notes whether this attempt's gateway recognizes a repeat. If not, it must not get one. */
  setRepeatable(repeatable: boolean) {
    this.#once = !repeatable;
    if (this.#once && this.inDoubt) {
      throw new MargayError("outcome_unknown", `${this.#url} is too old to recognize a repeat`);
    }
  }

  /** Updates the doubts. A refusal says nothing about earlier attempts, with two exceptions. */
  #weigh(error: MargayError) {
    if (error.mayHaveHappened) {
      if (this.call.method !== "GET") this.#doubts.add(this.#url);
    } else if (isFenced(error)) {
      this.#doubts.clear();
    } else if (refusesSequences(error) && !this.session.features.knewSequences(this.#url)) {
      // That gateway has refused the earlier ones too, unless its address leads to several releases.
      this.#doubts.delete(this.#url);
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
    if (blame === "no gateway") {
      // The release that needs the spare has none of the features either.
      if (error.code !== "unsupported") gateways.addSpare();
      // Only a verified server may decide where the key goes.
      if (this.#url.startsWith("https:")) gateways.direct(gatewaysOf(error));
    }
    if (blame === "no gateway" || blame === "untrusted") {
      this.#misfits = (this.#misfits ?? new Set<string>()).add(this.#url);
      error.retryable = gateways.anyBesides(this.#misfits);
    }
    if (blame !== "failing") this.#pin = undefined;
    this.session.features.forget(this.#url);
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
