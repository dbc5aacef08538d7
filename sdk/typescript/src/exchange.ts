// SPDX-License-Identifier: Apache-2.0

import { dispatcherOption } from "./agents.js";
import { checkConnections, holdConnection, inBrowser, timeoutHint } from "./browser.js";
import { fromNetwork, networkFailure } from "./errors.js";
import { toBytes } from "./records.js";
import { concatenate, Reply } from "./reply.js";
import { after, cancelled, onAbort } from "./signals.js";

// fetch does not show an upload's progress, so a body adds the time that it takes at this rate.
const slowBytesPerMs = 32;

/** One attempt of a call, ready to be sent. */
export interface Outgoing {
  gateway: string;
  /** The path and the query. */
  target: string;
  method: string;
  headers: Record<string, string>;
  body?: Uint8Array<ArrayBuffer> | string;
  /** The longest time without progress. */
  timeoutMs: number;
  signal?: AbortSignal;
}

/** One request and its response, through fetch. */
export class Exchange {
  readonly #controller = new AbortController();
  #release?: () => void; // set while a browser's connection is held

  constructor(
    private readonly fetcher: typeof fetch,
    readonly request: Outgoing,
  ) {}

  get url() {
    return this.request.gateway;
  }

  /** Sends the request, and reads the whole response. */
  async complete(): Promise<Reply> {
    const { signal } = this.request;
    const unlisten = onAbort(signal, () => this.close());
    try {
      return await this.reply(await this.open());
    } catch (failure) {
      throw signal?.aborted ? cancelled(signal, true) : failure;
    } finally {
      unlisten();
    }
  }

  open(): Promise<Response> {
    const { fetcher } = this; // a browser's fetch must not be called as a method
    const { target, method, headers, body } = this.request;
    if (inBrowser) checkConnections(this.url);
    const init: RequestInit = {
      method,
      // fetch would give a string a type of its own.
      body: typeof body === "string" && !headers["Content-Type"] ? toBytes(body) : body,
      headers,
      redirect: "manual", // following one would turn a write into a GET
      signal: this.#controller.signal,
      ...dispatcherOption(fetcher),
    };
    return this.wait(fetcher(this.url + target, init), (body?.length ?? 0) / slowBytesPerMs);
  }

  /** Notes that the response lasts until {@link close}. */
  hold() {
    if (inBrowser && !this.#controller.signal.aborted) this.#release ??= holdConnection(this.url);
  }

  async reply(response: Response): Promise<Reply> {
    const began = performance.now();
    return new Reply(
      response.status,
      response.headers,
      await this.#read(response),
      this.url,
      began,
    );
  }

  async #read(response: Response): Promise<Uint8Array> {
    const reader = response.body?.getReader?.(); // node-fetch and React Native have no web streams
    if (!reader) return new Uint8Array(await this.wait(response.arrayBuffer()));
    const chunks: Uint8Array[] = [];
    for (;;) {
      const { value } = await this.wait(reader.read());
      if (!value) return concatenate(chunks);
      chunks.push(value);
    }
  }

  /** Waits for the network within the timeout, and translates its failures. */
  async wait<T>(operation: Promise<T>, extraMs = 0): Promise<T> {
    const expire = () => this.#controller.abort(networkFailure("ETIMEDOUT"));
    const timer = after(this.request.timeoutMs + extraMs, expire);
    try {
      return await operation;
    } catch (failure) {
      const timedOut = this.#controller.signal.aborted;
      throw fromNetwork(failure, this.url, inBrowser && timedOut ? timeoutHint(this.url) : "");
    } finally {
      clearTimeout(timer);
    }
  }

  close() {
    this.#controller.abort();
    this.#release?.();
    this.#release = undefined;
  }
}
