// SPDX-License-Identifier: Apache-2.0
import { MargayError } from "./errors.js";
const recheckMs = 60_000; // a group's delete_after can change
const retryMs = 1000;
const minTimeoutMs = 1000;
const maxTimeoutMs = 5000;
/**
 * Keeps a worker's temporary group, also while its other requests hang at a frozen gateway.
 *
 * 1. The worker asks at its start and every recheckMs, because the response has `delete_after`.
 * 2. If the group is temporary, it also asks a quarter of that time after it sent the last receive or
 *    keep-alive that succeeded. A claim or a request in flight proves nothing, because its gateway may be
 *    frozen.
 * 3. The request times out after another quarter. The session then moves to the next gateway.
 */
export class KeepAlive {
    session;
    groupPath;
    /** When to call {@link send}, by `performance.now`. */
    due = 0;
    #lifetimeMs; // 0 if the group is permanent
    #sent = 0; // the latest keep-alive
    #retryMs = retryMs; // the next pause while the lifetime is unknown
    #ended = new AbortController();
    constructor(session, groupPath) {
        this.session = session;
        this.groupPath = groupPath;
    }
    get #intervalMs() {
        return this.#lifetimeMs ? Math.min(this.#lifetimeMs / 4, recheckMs) : recheckMs;
    }
    /** Tells a gateway that the worker exists. It never throws. */
    async send(now) {
        this.due = Infinity;
        this.#sent = now;
        let transient = false;
        try {
            await this.#ask();
        }
        catch (error) {
            // Any lasting error is left to the next receive to report.
            transient = error instanceof MargayError && error.retryable;
        }
        let pauseMs = this.#intervalMs;
        if (this.#lifetimeMs && transient) {
            pauseMs = Math.min(pauseMs, retryMs);
        }
        else if (this.#lifetimeMs === undefined && transient) {
            pauseMs = this.#retryMs;
            this.#retryMs = Math.min(2 * pauseMs, recheckMs);
        }
        this.due = now + pauseMs; // so the next gateway is asked at once after a timeout
    }
    async #ask() {
        const reply = await this.session.send({
            method: "POST",
            path: `${this.groupPath}/keep-alive`,
            retryForMs: 0,
            timeoutMs: Math.min(Math.max(this.#intervalMs, minTimeoutMs), maxTimeoutMs),
            bounded: true,
            signal: this.#ended.signal,
        });
        this.#lifetimeMs = reply.json().delete_after_ms;
    }
    /** Notes that a receive has succeeded. The worker was a consumer when it sent that. */
    received(sent) {
        if (this.due === Infinity || !this.#lifetimeMs)
            return;
        this.due = Math.min(Math.max(this.due, sent + this.#intervalMs), this.#sent + recheckMs);
    }
    /** Aborts the request, which must not keep the process alive. */
    end() {
        this.#ended.abort();
    }
}
