// SPDX-License-Identifier: Apache-2.0
// A shard stores each sequence of a producer once. A producer is a random secret, and serves one
// request at a time, so a client has as many as it has had requests in flight.
import { MargayError } from "./errors.js";
// Copies of a machine's snapshot would number different writes alike, so an idle producer is dropped.
const maxIdleMs = 30_000;
const maxGrownLogs = 1024;
const repeatKey = /^margay:([0-9a-f]{32}):(\d+):(\d+):(\d+)$/;
/** Returns the idempotency key that repeats a write. */
export const keyOf = ({ secret, sequence, shards, since }) => `margay:${secret}:${sequence}:${shards}:${since}`;
function identityOf(key) {
    const [, secret, ...numbers] = repeatKey.exec(key) ?? [];
    const [sequence = 0, shards = 0, since = 0] = numbers.map(Number);
    return secret === undefined
        ? undefined
        : { secret, sequence, shards, since, began: performance.now(), doubtMs: 0 };
}
export function randomHex() {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
const isConditional = ({ headers = {} }) => "If-Match" in headers || "If-None-Match" in headers;
export function checkKey(key) {
    if (/^[!-~]([ -~]{0,253}[!-~])?$/.test(key))
        return key;
    throw new TypeError(`idempotency key "${key}": want 1 to 255 printable ASCII characters`);
}
export const withKey = (call, key) => ({
    ...call,
    headers: { ...call.headers, "Idempotency-Key": key },
});
/** Sends a client's writes, so that each is stored once despite retries. */
export class Producers {
    session;
    deduplicate;
    #free = []; // the most recently used is last
    #shards = new Map(); // shard counts of grown logs, by path
    constructor(session, 
    /** Whether writes without an idempotency key get a sequence. */
    deduplicate) {
        this.session = session;
        this.deduplicate = deduplicate;
    }
    /** Returns a producer for one request. Release it, unless one of its writes stays in doubt. */
    acquire() {
        const producer = this.#free.pop();
        if (producer && Math.abs(Date.now() - producer.lastUsed) < maxIdleMs)
            return producer;
        this.#free.length = 0; // the others are older
        return { secret: randomHex(), next: 1, lastUsed: 0 };
    }
    release(producer) {
        producer.lastUsed = Date.now();
        this.#free.push(producer);
    }
    /** Numbers a producer's next writes, and returns the identity of the first. */
    identify(producer, count) {
        const sequence = producer.next;
        producer.next += count;
        return { secret: producer.secret, sequence, shards: 0, since: 0, began: 0, doubtMs: 0 };
    }
    /**
     * Updates an identity for its next attempt, and returns the parameters besides the sequence. A shard
     * orders attempts by their doubt, and fences the lower ones. So once there is a doubt, it must rise.
     */
    attempt(log, identity, inDoubt) {
        if (inDoubt || identity.doubtMs > 0) {
            const age = Math.max(Date.now() - identity.since, performance.now() - identity.began);
            identity.doubtMs = Math.max(identity.doubtMs + 1, Math.floor(age));
        }
        else {
            identity.shards = this.#shards.get(log) ?? 0;
            identity.since = Date.now();
            identity.began = performance.now();
        }
        return [
            ["shards", identity.shards || undefined],
            ["doubt", identity.doubtMs ? `${identity.doubtMs}ms` : undefined],
        ];
    }
    /** Notes the number of shards, if a gateway has refused a write for using another. */
    learn(log, reply) {
        const shards = Number(reply.headers.get("Margay-Shards"));
        if (!shards)
            return;
        if (this.#shards.size >= maxGrownLogs)
            this.#shards.clear();
        this.#shards.set(log, shards);
    }
    /** Sends a write to the log with the given path, in a request of its own. */
    async write(log, call, idempotencyKey) {
        if (idempotencyKey !== undefined)
            return this.#writeWithKey(log, call, idempotencyKey);
        if (!this.deduplicate)
            return this.session.send({ ...call, once: true });
        const producer = this.acquire();
        return this.proceed(log, call, this.identify(producer, 1), () => this.release(producer));
    }
    /** Sends a numbered write. It calls `settled` unless the write ends in doubt. */
    async proceed(log, call, identity, settled) {
        try {
            const reply = await this.#send(log, call, identity);
            settled?.();
            return reply;
        }
        catch (error) {
            if (error instanceof MargayError && !error.mayHaveHappened)
                settled?.();
            throw error;
        }
    }
    #writeWithKey(log, call, key) {
        const identity = identityOf(checkKey(key));
        if (identity)
            return this.#send(log, { ...call, doubt: { exists: true } }, identity);
        const numbered = isConditional(call) && this.deduplicate;
        return numbered ? this.#writeWithBoth(log, call, key) : this.session.send(withKey(call, key));
    }
    /** Sends a write with the user's key and a sequence, without which its refusal would fence nothing. */
    async #writeWithBoth(log, call, key) {
        const deadline = performance.now() + this.session.retryForMs;
        const producer = this.acquire();
        const doubt = { exists: false };
        const query = [...(call.query ?? []), ["dedup_key", key]];
        try {
            return await this.#send(log, { ...call, query, doubt }, this.identify(producer, 1));
        }
        catch (error) {
            if (!(error instanceof MargayError))
                throw error;
            error.idempotencyKey = key;
            if (error.code !== "out_of_order" && error.code !== "producers_full")
                throw error;
        }
        finally {
            if (!doubt.exists)
                this.release(producer);
        }
        // The key makes the write safe to repeat in this form too.
        const retryForMs = deadline - performance.now();
        return this.session.send({ ...withKey(call, key), doubt, retryForMs });
    }
    async #send(log, call, identity) {
        const queryOf = (inDoubt) => [
            ...(call.query ?? []),
            ["sequence", identity.sequence],
            ...this.attempt(log, identity, inDoubt),
        ];
        const accepts = (reply, inDoubt) => {
            this.learn(log, reply);
            return call.accepts?.(reply, inDoubt) ?? false;
        };
        try {
            return await this.session.send({ ...withKey(call, identity.secret), queryOf, accepts });
        }
        catch (error) {
            if (error instanceof MargayError) {
                // If nothing is stored, any key will do, and the secret remains in use.
                error.idempotencyKey = error.mayHaveHappened ? keyOf(identity) : randomHex();
            }
            throw error;
        }
    }
}
