// SPDX-License-Identifier: Apache-2.0
import { Attempts } from "./attempts.js";
import { fromProblem, MargayError } from "./errors.js";
import { signalOf } from "./options.js";
import { checkSignal, onAbort, sleep, unlessAborted } from "./signals.js";
const commitEveryMs = 1000; // each commit waits for a flush in every shard
const lastCommitForMs = 2000; // period of retries when a subscription is closed
/**
 * An iterator over records or changes, which reconnects by itself. Leaving a `for await` loop closes
 * it, and so does {@link close} from elsewhere. If its signal aborts, it closes, and the iteration throws
 * "cancelled".
 */
export class Subscription {
    #session;
    #call;
    #item;
    #commitPath; // set only for a durable subscription
    #closed = new AbortController();
    #closing;
    #attempts;
    #exchange;
    #connection;
    #stepping;
    #next;
    #position;
    #processed; // the position before the item that the user has
    #committed;
    #commitAt = 0;
    #startMs; // a start that was in the future, which a position does not hold
    /** Returns a subscription that delivers every later write. */
    static async open(session, call, item, commits) {
        checkSignal(call.signal);
        const subscription = new Subscription(session, call, item, commits);
        while (!subscription.#connection?.ready) {
            await subscription.#step();
            checkSignal(call.signal);
        }
        return subscription;
    }
    constructor(session, call, item, commits) {
        this.#session = session;
        this.#call = call;
        this.#item = item;
        this.#commitPath = commits;
        this.#attempts = new Attempts(session, call, Infinity);
        const unlisten = onAbort(call.signal, () => void this.close());
        onAbort(this.#closed.signal, unlisten);
    }
    /** The position after the last item. Pass it as `start` to resume there. */
    get position() {
        return this.#position ?? "";
    }
    [Symbol.asyncIterator]() {
        return this;
    }
    async next() {
        while (!this.#closed.signal.aborted) {
            this.#processed = this.#position;
            const next = this.#next;
            if (next) {
                this.#next = undefined;
                this.#position = next.position;
                return { value: next.value, done: false };
            }
            await unlessAborted(this.#step(), this.#call.signal);
        }
        checkSignal(this.#call.signal);
        await this.#closing;
        return { value: undefined, done: true };
    }
    async return() {
        await this.close();
        return { value: undefined, done: true };
    }
    /** Stores a durable subscription's position now, including the current record. */
    async commit(options) {
        const signal = signalOf("commit", options);
        checkSignal(signal);
        return unlessAborted(this.#commit(), signal, true);
    }
    async #commit() {
        if (!this.#commitPath)
            throw new TypeError("commit: the subscription is not durable");
        this.#processed = this.#position;
        if (this.#stepping)
            await this.#sendCommit(0); // that step may wait long for a record
        while (this.#processed !== this.#committed) {
            if (this.#closed.signal.aborted)
                throw new MargayError("closed", "the subscription has ended");
            this.#commitAt = 0;
            await this.#step();
        }
    }
    /** Commits the records that count as processed, and disconnects. */
    close() {
        this.#closed.abort();
        this.#closing ??= this.#sendCommit(lastCommitForMs)
            .catch((error) => this.#session.warn("the last commit failed, so records may repeat", error))
            .finally(() => this.#disconnect());
        return this.#closing;
    }
    /** Connects, commits, applies an event or reads. Concurrent callers share one step. */
    #step() {
        this.#stepping ??= this.#advance()
            .catch((failure) => this.#recover(failure))
            .finally(() => {
            this.#stepping = undefined;
        });
        return this.#stepping;
    }
    async #advance() {
        const connection = this.#connection;
        if (!connection)
            return this.#connect();
        if (this.#uncommitted() && performance.now() >= this.#commitAt) {
            this.#commitAt = performance.now() + commitEveryMs;
            return this.#sendCommit(0);
        }
        const event = connection.events.pop();
        if (event !== undefined)
            return this.#apply(event, connection);
        const chunk = await this.#exchange?.wait(connection.reader.read());
        if (!chunk?.value) {
            throw new MargayError("unavailable", "the gateway ended the response", { retryable: true });
        }
        const text = connection.decoder.decode(chunk.value, { stream: true });
        connection.partial += text;
        // A large value has many chunks, and searching all of them each time would take quadratic time.
        if (!text.includes("\n"))
            return;
        connection.events = connection.partial.split("\n\n");
        connection.partial = connection.events.pop() ?? "";
        connection.events.reverse();
    }
    async #connect() {
        const headers = { Accept: "text/event-stream" };
        if (this.#position)
            headers["Last-Event-ID"] = this.#position;
        const token = await this.#session.token(this.#closed.signal); // a holder's commits need the same one
        checkSignal(this.#closed.signal);
        const exchange = this.#session.exchange({ ...this.#call, headers }, this.#attempts.begin(), token);
        this.#exchange = exchange;
        const response = await exchange.open();
        this.#session.checkResponse(exchange.request, response.headers);
        if (!response.ok) {
            const call = { ...this.#call, signal: this.#closed.signal };
            throw await this.#session.errorOf(call, await exchange.reply(response));
        }
        if (!response.body || !response.headers.get("Content-Type")?.startsWith("text/event-stream")) {
            throw new MargayError("protocol", `${exchange.url} did not respond as a gateway`);
        }
        exchange.hold();
        const reader = response.body.getReader();
        this.#connection = { reader, decoder: new TextDecoder(), events: [], partial: "", token };
    }
    #apply(event, connection) {
        const fields = new Map();
        for (const line of event.split("\n")) {
            const colon = line.indexOf(": ");
            fields.set(line.slice(0, colon), line.slice(colon + 2));
        }
        const position = fields.get("id") ?? this.#position;
        const data = JSON.parse(fields.get("data") ?? "null");
        switch (fields.get("event") ?? (data ? "message" : "keepalive")) {
            case "message":
                if (this.#startMs !== undefined && Date.parse(data.append_time) < this.#startMs)
                    break;
                this.#next = { value: this.#item(data), position };
                return;
            case "end":
                throw fromProblem(data);
            case "ready":
                connection.ready = data;
                if (data.start_time)
                    this.#startMs = Date.parse(data.start_time);
                this.#attempts = new Attempts(this.#session, this.#call, Infinity, this.#exchange?.url);
                this.#committed ??= position;
        }
        // A keepalive's position passes the records that the filters skipped.
        this.#position = position;
        this.#processed = position;
    }
    #uncommitted() {
        return this.#connection?.ready?.holder !== undefined && this.#processed !== this.#committed;
    }
    async #sendCommit(retryForMs) {
        if (!this.#commitPath || !this.#uncommitted())
            return;
        const position = this.#processed;
        await this.#session.send({
            method: "POST",
            path: this.#commitPath,
            query: [
                ["position", position],
                ["holder", this.#connection?.ready?.holder],
            ],
            token: this.#connection?.token,
            gateway: this.#exchange?.url,
            retryForMs,
            bounded: true,
        });
        this.#committed = position;
    }
    async #recover(failure) {
        if (this.#closed.signal.aborted)
            return;
        this.#disconnect();
        this.#commitAt = 0;
        if (failure instanceof MargayError && failure.code === "no_longer_owner") {
            failure.retryable = true; // the tail ended before its commit, and was not taken over
        }
        try {
            const pause = this.#attempts.pauseMs(failure);
            this.#session.warn(`reconnecting to ${this.#call.path}: ${failure}`);
            await sleep(pause, this.#closed.signal);
        }
        catch (error) {
            this.#closed.abort();
            throw error;
        }
    }
    #disconnect() {
        this.#exchange?.close();
        this.#exchange = undefined;
        this.#connection = undefined;
    }
}
