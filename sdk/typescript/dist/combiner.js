// SPDX-License-Identifier: Apache-2.0
// Concurrent publishes to a log share requests. Each keeps its own sequence and result. A shared
// request is sent once; a record that it does not store continues in a request of its own.
import { MargayError } from "./errors.js";
import { keyOf } from "./producers.js";
/** The largest value that shares a request. A larger one would gain less than its encoding costs. */
export const maxSharedBytes = 16 << 10;
const maxRecords = 128; // the span of sequences that a producer may have in flight
const maxLength = 1 << 20; // characters of a request
const maxRequests = 4; // in flight for a log; further records wait, and so form larger requests
const patienceMs = 100; // then they stop waiting, because those requests may be stalled
/** A record that must continue alone. */
class Unfinished {
    kind;
    identity;
    error;
    constructor(
    /**
     * The class of its failure. Unless that is "fatal", the record keeps its identity: a proxy may
     * have repeated the request, and passed on only the second response.
     */
    kind, identity, 
    /** The failure of the whole request. */
    error) {
        this.kind = kind;
        this.identity = identity;
        this.error = error;
    }
}
/** Removes the records of one request. */
function take(waiting) {
    let count = 0;
    for (let length = 0; count < Math.min(waiting.length, maxRecords) && length < maxLength;) {
        length += waiting[count++]?.line.length ?? 0;
    }
    return waiting.splice(0, count);
}
export class Combiner {
    session;
    producers;
    #backlogs = new Map();
    constructor(session, producers) {
        this.session = session;
        this.producers = producers;
    }
    /** Stores a record, which is given both as a line of NDJSON and as a call of its own. */
    async publish(log, line, alone) {
        const { session } = this;
        const began = performance.now();
        // A function may return different users' tokens to different callers.
        const token = session.renewsToken ? await session.token() : undefined;
        const result = await new Promise((settle) => {
            this.#add(log, alone.path, token, { line, settle });
        });
        if (!(result instanceof Unfinished))
            return result;
        const retryForMs = Math.max(session.retryForMs - (performance.now() - began), 0);
        return (await this.#finish(log, { ...alone, retryForMs }, result)).json();
    }
    #finish(log, call, { kind, identity, error }) {
        if (kind === "fatal")
            return this.producers.write(log, call, undefined);
        if (kind === "refused")
            return this.producers.proceed(log, call, identity);
        const idempotencyKey = keyOf(identity);
        if (!error || call.retryForMs)
            return this.producers.write(log, call, idempotencyKey);
        const own = new MargayError(error.code, "");
        throw Object.assign(own, error, { message: error.message, idempotencyKey });
    }
    #add(log, path, token, record) {
        const id = token === undefined ? path : `${path} ${token}`;
        const backlog = this.#backlogs.get(id) ?? this.#open({ id, log, path, token });
        backlog.waiting.push(record);
        if (backlog.scheduled)
            return;
        backlog.scheduled = true;
        queueMicrotask(() => {
            backlog.scheduled = false;
            this.#advance(backlog);
        });
    }
    #open(target) {
        const backlog = { ...target, waiting: [], requests: 0, scheduled: false };
        this.#backlogs.set(backlog.id, backlog);
        return backlog;
    }
    /** Starts the requests that may start. */
    #advance(backlog) {
        while (backlog.waiting.length > 0 && backlog.requests < maxRequests)
            void this.#send(backlog);
        if (backlog.waiting.length > 0) {
            backlog.timer ??= setTimeout(() => {
                void this.#send(backlog);
                this.#advance(backlog);
            }, patienceMs);
        }
        else if (backlog.requests === 0 && !backlog.scheduled) {
            this.#backlogs.delete(backlog.id);
        }
    }
    async #send(backlog) {
        clearTimeout(backlog.timer);
        backlog.timer = undefined;
        backlog.requests++;
        const records = take(backlog.waiting);
        const results = await this.#request(backlog, records);
        records.forEach(({ settle }, i) => {
            settle(results[i]);
        });
        backlog.requests--;
        this.#advance(backlog);
    }
    /** Returns a result for each record. It never throws. */
    async #request({ log, path, token }, records) {
        const producer = this.producers.acquire();
        const first = this.producers.identify(producer, log, records.length);
        const identityAt = (i) => ({ ...first, sequence: first.sequence + i });
        const sequences = records.map((_, i) => first.sequence + i).join(",");
        try {
            const reply = await this.session.send({
                method: "POST",
                // The query needs no escaping, which would cost more than the rest of the request.
                path: `${path}?each=true&shards=${first.shards}&sequence=${sequences}`,
                body: records.map(({ line }) => line).join("\n"),
                headers: { "Content-Type": "application/x-ndjson", "Idempotency-Key": first.secret },
                retryForMs: 0,
                token,
            });
            this.producers.learn(log, reply);
            const { results } = reply.json();
            if (results.length !== records.length)
                throw new Error("results are missing");
            if (results.every(({ error }) => !error || error.class === "fatal")) {
                this.producers.release(producer);
            }
            return results.map((r, i) => (r.error ? new Unfinished(r.error.class, identityAt(i)) : r));
        }
        catch (failure) {
            const error = failure instanceof MargayError ? failure : undefined;
            const kind = !error || error.mayHaveHappened ? "unknown" : "refused";
            return records.map((_, i) => new Unfinished(kind, identityAt(i), error));
        }
    }
}
