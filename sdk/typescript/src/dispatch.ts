// SPDX-License-Identifier: Apache-2.0

// In Node, most of a fetch's time goes to its streams, its signal and its Request and Response objects.
// Calls that read their whole response skip those, and use the dispatcher below fetch.

import type { Dispatcher } from "./agents.js";
import { fromNetwork, type MargayError, networkFailure } from "./errors.js";
import type { Outgoing } from "./exchange.js";
import { toBytes } from "./records.js";
import { concatenate, Reply } from "./reply.js";
import { after, cancelled, onAbort } from "./signals.js";

const pieceBytes = 64 << 10;

/** A response's headers by their names in lower case. A repeated header has several values. */
type Fields = Record<string, string | string[] | undefined>;

class ResponseHeaders {
  constructor(private readonly fields: Fields) {}

  get(name: string): string | null {
    const value = this.fields[name.toLowerCase()];
    return (Array.isArray(value) ? value[0] : value) ?? null;
  }

  has(name: string): boolean {
    return this.get(name) !== null;
  }
}

/** The part of undici's DispatchController that is used here. */
interface Controller {
  abort(reason: Error): void;
}

/** An undici handler for one request. Progress in either direction restarts its timeout. */
class Transfer {
  readonly #chunks: Uint8Array[] = [];
  readonly #timer: NodeJS.Timeout;
  readonly #unlisten: () => void;
  #status = 0;
  #fields: Fields = {};
  #began = 0;
  #controller?: Controller; // set once the request may have been sent
  #failure?: MargayError;

  constructor(
    private readonly request: Outgoing,
    private readonly resolve: (reply: Reply) => void,
    private readonly reject: (error: MargayError) => void,
  ) {
    const { gateway, timeoutMs, signal } = request;
    this.#timer = after(timeoutMs, () =>
      this.#abandon(fromNetwork(networkFailure("ETIMEDOUT"), gateway)),
    );
    this.#unlisten = onAbort(signal, () => this.#abandon(cancelled(signal, !!this.#controller)));
  }

  /** Yields a body in pieces. The dispatcher takes the next when the socket has accepted the last. */
  *pieces(body: Uint8Array) {
    for (let at = 0; at < body.length; at += pieceBytes) {
      yield body.subarray(at, at + pieceBytes);
      this.#progress();
    }
  }

  onRequestStart(controller: Controller) {
    this.#controller = controller;
    if (this.#failure) controller.abort(this.#failure); // the call has ended, so nothing is sent
  }

  onResponseStart(_: Controller, status: number, fields: Fields) {
    this.#status = status;
    this.#fields = fields;
    this.#began = performance.now();
    this.#progress();
  }

  onResponseData(_: Controller, chunk: Uint8Array) {
    this.#chunks.push(chunk);
    this.#progress();
  }

  onResponseEnd() {
    this.#end();
    const body = concatenate(this.#chunks);
    const headers = new ResponseHeaders(this.#fields);
    this.resolve(new Reply(this.#status, headers, body, this.request.gateway, this.#began));
  }

  onResponseError(_: unknown, cause: unknown) {
    this.#end();
    this.reject(fromNetwork(new TypeError("fetch failed", { cause }), this.request.gateway));
  }

  #progress() {
    this.#timer.refresh?.(); // a test environment such as jsdom replaces Node's timers
  }

  #abandon(failure: MargayError) {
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

export function dispatch(dispatcher: Dispatcher, request: Outgoing): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const { gateway, target, method, headers } = request;
    const transfer = new Transfer(request, resolve, reject);
    let body: unknown = request.body;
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
