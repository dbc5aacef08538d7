// SPDX-License-Identifier: Apache-2.0
import { fromNetwork, networkFailure } from "./errors.js";
import { toBytes } from "./records.js";
import { concatenate, Reply } from "./reply.js";
import { after, cancelled, onAbort } from "./signals.js";
const pieceBytes = 64 << 10;
class ResponseHeaders {
    fields;
    constructor(fields) {
        this.fields = fields;
    }
    get(name) {
        const value = this.fields[name.toLowerCase()];
        return (Array.isArray(value) ? value[0] : value) ?? null;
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
    #fields = {};
    #began = 0;
    #controller; // set once the request may have been sent
    #failure;
    constructor(request, resolve, reject) {
        this.request = request;
        this.resolve = resolve;
        this.reject = reject;
        const { gateway, timeoutMs, signal } = request;
        this.#timer = after(timeoutMs, () => this.#abandon(fromNetwork(networkFailure("ETIMEDOUT"), gateway)));
        this.#unlisten = onAbort(signal, () => this.#abandon(cancelled(signal, !!this.#controller)));
    }
    /** Yields a body in pieces. The dispatcher takes the next when the socket has accepted the last. */
    *pieces(body) {
        for (let at = 0; at < body.length; at += pieceBytes) {
            yield body.subarray(at, at + pieceBytes);
            this.#progress();
        }
    }
    onRequestStart(controller) {
        this.#controller = controller;
        if (this.#failure)
            controller.abort(this.#failure); // the call has ended, so nothing is sent
    }
    onResponseStart(_, status, fields) {
        this.#status = status;
        this.#fields = fields;
        this.#began = performance.now();
        this.#progress();
    }
    onResponseData(_, chunk) {
        this.#chunks.push(chunk);
        this.#progress();
    }
    onResponseEnd() {
        this.#end();
        const body = concatenate(this.#chunks);
        const headers = new ResponseHeaders(this.#fields);
        this.resolve(new Reply(this.#status, headers, body, this.request.gateway, this.#began));
    }
    onResponseError(_, cause) {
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
        this.#controller?.abort(failure);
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
