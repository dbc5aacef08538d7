// SPDX-License-Identifier: Apache-2.0
import { fromNetwork, networkFailure } from "./errors.js";
import { toBytes } from "./records.js";
import { concatenate, Reply } from "./reply.js";
import { after, cancelled, onAbort } from "./signals.js";
const pieceBytes = 64 << 10;
/** Header names and values in turn. Few are ever read, so they are decoded on demand. */
class RawHeaders {
    raw;
    constructor(raw) {
        this.raw = raw;
    }
    get(name) {
        for (let i = 0; i < this.raw.length; i += 2) {
            const field = this.raw[i];
            if (field.length !== name.length)
                continue;
            if (field.toString("latin1").toLowerCase() !== name.toLowerCase())
                continue;
            return this.raw[i + 1].toString("latin1");
        }
        return null;
    }
    has(name) {
        return this.get(name) !== null;
    }
}
/** An undici handler for one request. Progress in either direction restarts its timeout. */
class Transfer {
    request;
    resolve;
    reject;
    #chunks = [];
    #timer;
    #unlisten;
    #status = 0;
    #raw = [];
    #began = 0;
    #abort; // set once the request may have been sent
    #failure;
    constructor(request, resolve, reject) {
        this.request = request;
        this.resolve = resolve;
        this.reject = reject;
        const { gateway, timeoutMs, signal } = request;
        this.#timer = after(timeoutMs, () => this.#abandon(fromNetwork(networkFailure("ETIMEDOUT"), gateway)));
        this.#unlisten = onAbort(signal, () => this.#abandon(cancelled(signal, !!this.#abort)));
    }
    /** Yields a body in pieces. The dispatcher takes the next when the socket has accepted the last. */
    *pieces(body) {
        for (let at = 0; at < body.length; at += pieceBytes) {
            yield body.subarray(at, at + pieceBytes);
            this.#progress();
        }
    }
    onConnect(abort) {
        this.#abort = abort;
        if (this.#failure)
            abort(this.#failure); // the call has ended, so nothing is sent
    }
    onHeaders(status, raw) {
        this.#status = status;
        this.#raw = raw;
        this.#began = performance.now();
        this.#progress();
        return true;
    }
    onData(chunk) {
        this.#chunks.push(chunk);
        this.#progress();
        return true;
    }
    onComplete() {
        this.#end();
        const body = concatenate(this.#chunks);
        this.resolve(new Reply(this.#status, new RawHeaders(this.#raw), body, this.request.gateway, this.#began));
    }
    onError(cause) {
        this.#end();
        this.reject(fromNetwork(new TypeError("fetch failed", { cause }), this.request.gateway));
    }
    #progress() {
        this.#timer.refresh?.(); // a test environment such as jsdom replaces Node's timers
    }
    #abandon(failure) {
        this.#failure = failure;
        this.#end();
        this.reject(failure);
        this.#abort?.(failure);
    }
    #end() {
        clearTimeout(this.#timer);
        this.#unlisten();
    }
}
export function dispatch(dispatcher, request) {
    return new Promise((resolve, reject) => {
        const { gateway, target, method, headers } = request;
        const transfer = new Transfer(request, resolve, reject);
        let body = request.body;
        if (request.body && request.body.length > pieceBytes) {
            const bytes = typeof request.body === "string" ? toBytes(request.body) : request.body;
            headers["Content-Length"] = String(bytes.length);
            body = transfer.pieces(bytes);
        }
        const prefixAt = gateway.indexOf("/", "https://".length);
        const origin = prefixAt < 0 ? gateway : gateway.slice(0, prefixAt);
        const path = gateway.slice(origin.length) + target;
        // The transfer's timer replaces the dispatcher's two.
        const options = { origin, path, method, headers, body, headersTimeout: 0, bodyTimeout: 0 };
        dispatcher.dispatch(options, transfer);
    });
}
