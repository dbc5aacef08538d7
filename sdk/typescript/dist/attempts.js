// SPDX-License-Identifier: Apache-2.0
import { blameOf, gatewaysOf, MargayError } from "./errors.js";
export const backoffMs = (failures) => Math.min(50 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);
/** The attempts of one call, or of one connection of a subscription. */
export class Attempts {
    session;
    call;
    #end;
    #failures = 0;
    #inDoubt = false;
    #renewed = false;
    #url; // of the current attempt
    #pin; // the call's own gateway, until that is found down
    #failed;
    #misfits;
    #distrust; // the latest refusal of a certificate
    constructor(session, call, retryForMs, connectedTo = "") {
        this.session = session;
        this.call = call;
        this.#url = connectedTo;
        this.#end = performance.now() + retryForMs;
        this.#pin = call.gateway;
    }
    /** Whether an earlier attempt may have been applied. */
    get inDoubt() {
        return this.#inDoubt;
    }
    /** Begins an attempt, and returns its gateway. */
    begin() {
        this.#url = this.#pin ?? this.session.gateways.url;
        return this.#url;
    }
    /** Returns the time to wait before the next attempt, or throws the call's error. */
    pauseMs(error) {
        if (!(error instanceof MargayError))
            throw error;
        this.#failures++;
        // A later refusal does not undo an earlier attempt.
        const refused = !error.mayHaveHappened;
        this.#inDoubt ||= !refused && this.call.method !== "GET";
        error.mayHaveHappened = this.#inDoubt;
        error.idempotencyKey = this.call.headers?.["Idempotency-Key"];
        const untried = this.#moveOn(error);
        if (this.#inDoubt && this.call.once)
            throw error;
        // However short the call's time is, one dead address must not fail it.
        if (untried && refused && error.retryable)
            return 0;
        const pause = Math.max(untried ? 0 : error.retryAfterMs, backoffMs(this.#failures));
        if (!this.#mayRetry(error) || performance.now() + pause > this.#end)
            throw error;
        return pause;
    }
    /** Leaves a gateway that may be at fault. Reports whether the next is new to this call. */
    #moveOn(error) {
        const blame = blameOf(error);
        if (!blame)
            return false;
        const { gateways } = this.session;
        this.#failed = (this.#failed ?? new Set()).add(this.#url);
        // A dead address must not hide that the live ones have another CA.
        if (blame === "untrusted")
            this.#distrust = error.message;
        else if (blame === "down" && this.#distrust)
            error.message += `; also ${this.#distrust}`;
        if (blame === "no gateway") {
            gateways.addSpare();
            // Only a verified server may decide where the key goes.
            if (this.#url.startsWith("https:"))
                gateways.direct(gatewaysOf(error));
        }
        if (blame === "no gateway" || blame === "untrusted") {
            this.#misfits = (this.#misfits ?? new Set()).add(this.#url);
            error.retryable = gateways.anyBesides(this.#misfits);
        }
        if (blame !== "failing")
            this.#pin = undefined;
        gateways.leave(this.#url);
        return !this.#failed.has(this.#pin ?? gateways.url);
    }
    #mayRetry(error) {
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
