// SPDX-License-Identifier: Apache-2.0
const maxLines = 10; // of each kind in a period
const periodMs = 10_000;
const limitAgeMs = 10_000; // how long a worker uses the result of a query for max_attempts
const queryTimeoutMs = 5000;
/** Logs a bounded number of lines of each kind, and counts the others. */
export class WorkerLog {
    #session;
    #prefix;
    #lines = new Map(); // of this period
    periodEnd = Infinity;
    constructor(session, queue, group) {
        this.#session = session;
        this.#prefix = `queue ${queue}, group ${group}: `;
    }
    /** Logs a line, unless the period has had too many of that kind. Pass no values. */
    write(kind, text, cause) {
        if (this.#lines.size === 0)
            this.periodEnd = performance.now() + periodMs;
        const count = (this.#lines.get(kind) ?? 0) + 1;
        this.#lines.set(kind, count);
        if (count <= maxLines)
            this.#session.warn(this.#prefix + text, cause);
    }
    /** Logs how many lines were suppressed, and permits new ones. */
    endPeriod() {
        for (const [kind, count] of this.#lines) {
            if (count <= maxLines)
                continue;
            this.#session.warn(`${this.#prefix}suppressed ${count - maxLines} more lines about ${kind}`);
        }
        this.#lines.clear();
        this.periodEnd = Infinity;
    }
}
/**
 * Logs the messages that a worker's settlements turn into dead letters. A rejection always does, and so
 * does the nack of a last attempt. No delivery has the group's max_attempts, so a nack waits for a query,
 * unless the worker has a recent result.
 */
export class DeadLetters {
    #session;
    #path;
    #log;
    #nacks = []; // they await a query
    #maxAttempts = 0; // 0 if unlimited or unknown
    #readAt = -Infinity;
    #asking = false;
    constructor(session, groupPath, log) {
        this.#session = session;
        this.#path = groupPath;
        this.#log = log;
    }
    get busy() {
        return this.#nacks.length > 0;
    }
    /** Whether to call `query`. */
    get due() {
        return this.busy && !this.#asking;
    }
    /** Notes a settlement that the broker has confirmed. */
    settled(result) {
        if (result.item.action === "reject")
            this.#write(result);
        if (result.item.action !== "nack")
            return;
        this.#nacks.push(result);
        if (performance.now() < this.#readAt + limitAgeMs)
            this.#logLastAttempts();
    }
    /** Asks for the group's max_attempts. It never rejects. */
    async query() {
        this.#asking = true;
        try {
            const reply = await this.#session.send({
                method: "GET",
                path: this.#path,
                retryForMs: 0,
                timeoutMs: queryTimeoutMs,
                bounded: true,
            });
            const { settings } = reply.json();
            this.#maxAttempts = settings.max_attempts;
        }
        catch {
            // The previous limit stays in use.
        }
        this.#asking = false;
        this.#readAt = performance.now(); // after a failure too, or every nack would cause a query
        this.#logLastAttempts();
    }
    #logLastAttempts() {
        for (const nack of this.#nacks.splice(0)) {
            if (this.#maxAttempts > 0 && nack.attempt >= this.#maxAttempts)
                this.#write(nack);
        }
    }
    #write({ id, attempt, item }) {
        const text = `message ${id} is a dead letter after attempt ${attempt}: ${item.reason}`;
        this.#log.write("dead letters", text);
    }
}
