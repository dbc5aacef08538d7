// SPDX-License-Identifier: Apache-2.0
const maxLines = 10; // of each kind in a period
const periodMs = 10_000;
const maxCandidates = 10;
const checkEveryMs = 100;
const checkTimeoutMs = 5000;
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
 * Logs the messages that a worker's settlements turn into dead letters. A rejection always does. After
 * a nack or an error reply, only the broker knows, so the worker asks for the message's state. In a
 * flood it asks only for those with the most attempts.
 */
export class DeadLetters {
    #session;
    #path;
    #log;
    #candidates = []; // most attempts first
    #asking = false;
    #nextCheck = 0;
    constructor(session, groupPath, log) {
        this.#session = session;
        this.#path = groupPath;
        this.#log = log;
    }
    get busy() {
        return this.#asking || this.#candidates.length > 0;
    }
    /** Notes a settlement that the broker has confirmed. */
    settled({ id, attempt, item: { action, reason } }) {
        if (action === "reject")
            this.#write(id, attempt, reason);
        if (action !== "nack" && action !== "error")
            return;
        this.#candidates.push({ id, attempt });
        this.#candidates.sort((a, b) => b.attempt - a.attempt).splice(maxCandidates);
    }
    /** Returns when to call `check`. */
    due(stopping) {
        if (this.#asking || this.#candidates.length === 0)
            return Infinity;
        return stopping ? 0 : this.#nextCheck;
    }
    /** Asks for the state of one message. It never rejects. */
    async check(now) {
        const candidate = this.#candidates.shift();
        if (!candidate)
            return;
        const { id, attempt } = candidate;
        this.#asking = true;
        this.#nextCheck = now + checkEveryMs;
        try {
            const reply = await this.#session.send({
                method: "GET",
                path: `${this.#path}/messages/${id}`,
                retryForMs: 0,
                timeoutMs: checkTimeoutMs,
                bounded: true,
            });
            const found = reply.json();
            // If it has had more attempts, the worker of the last one logs it.
            if (found.state === "dead" && found.attempts <= attempt)
                this.#write(id, attempt, found.error);
        }
        catch {
            this.#candidates = []; // or a stop would wait for each to fail
        }
        this.#asking = false;
    }
    #write(id, attempt, reason = "") {
        const text = `message ${id} is a dead letter after attempt ${attempt}: ${reason}`;
        this.#log.write("dead letters", text);
    }
}
