// SPDX-License-Identifier: Apache-2.0

import { Attempts } from "./attempts.js";
import { checkConnections, holdConnection, inBrowser, timeoutHint } from "./browser.js";
import { Combiner } from "./combiner.js";
import { buffered } from "./dispatch.js";
import { ConfigError, fromNetwork, fromResponse, MargayError } from "./errors.js";
import { Gateways } from "./gateways.js";
import { checkMs, checkOptions, type Names } from "./options.js";
import { Producers } from "./producers.js";
import { type Data, toBytes, toText } from "./records.js";

export interface ClientOptions {
  /** The gateway, or several separated by commas. */
  url: string;
  /**
   * An API key, a token, or a function that returns a current token for each request. Never put an
   * API key in a web page.
   */
  token: string | (() => string | Promise<string>);
  /** Completes the names of logs. */
  tenant?: string;
  /** Completes the names of logs. */
  namespace?: string;
  /** Allows http:// to other hosts than this one, which exposes the credential. */
  allowPlain?: boolean;
  /** The longest wait for a response, or for a watch's next bytes. The default is 40 s. */
  timeoutMs?: number;
  /**
   * How long a failed request is repeated. The default is 60 s. Together with `timeoutMs`, keep it
   * below the `dedup_window` of your logs.
   */
  retryForMs?: number;
  /**
   * If false, writes without an idempotency key are not repeated after an unknown outcome, and do not
   * share requests. Only bulk loads into a cluster of an earlier release gain by it.
   */
  deduplicate?: boolean;
  /** Receives failures that are retried, and handlers' exceptions. The default is console.warn. */
  onWarning?: (message: string, cause?: unknown) => void;
  fetch?: typeof fetch;
  /**
   * The module "@opentelemetry/api", to trace pushes and handlers. `connect` uses it by default if it
   * is installed; false turns that off.
   */
  openTelemetry?: object | false;
}

export const clientNames: Names<ClientOptions> = {
  url: true,
  token: true,
  tenant: true,
  namespace: true,
  allowPlain: true,
  timeoutMs: true,
  retryForMs: true,
  deduplicate: true,
  onWarning: true,
  fetch: true,
  openTelemetry: true,
};

const maxQuery = 96 << 10; // bytes; the largest valid key, shard key and headers take 72 KiB
const echoHeader = "Margay-Echo";

/** Parameters that are undefined are left out. */
export type Query = [name: string, value: Data | number | bigint | undefined][];

export interface Call {
  method: "GET" | "POST" | "PUT" | "DELETE";
  path: string;
  query?: Query;
  /** Returns the query of each attempt instead, given whether an earlier one may have been applied. */
  queryOf?: (inDoubt: boolean) => Query;
  body?: Uint8Array<ArrayBuffer> | string;
  headers?: Record<string, string>;
  /** Whether the call must not be repeated after an unknown outcome. */
  once?: boolean;
  /** Instead of the client's. */
  retryForMs?: number;
  /** Instead of the client's. */
  token?: string;
  /** The gateway that issued the receipts or the holder in the call. It is used while it is up. */
  gateway?: string;
  /** Selects the error responses that are results. */
  accepts?: (reply: Reply) => boolean;
}

export class Reply {
  constructor(
    readonly status: number,
    readonly headers: Headers,
    readonly body: Uint8Array,
    readonly gateway: string,
  ) {}

  json<T>(): T {
    try {
      return JSON.parse(toText(this.body));
    } catch {
      throw this.#foreign();
    }
  }

  /** Returns a header that every such response of a gateway has. */
  header(name: string): string {
    const value = this.headers.get(name);
    if (value === null) throw this.#foreign();
    return value;
  }

  #foreign() {
    const message = `${this.gateway} did not respond as a gateway`;
    return new MargayError("protocol", message, { mayHaveHappened: true });
  }

  error(): MargayError {
    return fromResponse(this.status, this.headers, toText(this.body));
  }
}

/** Returns a name as one segment of a path. */
export function segment(name: string): string {
  // fetch would resolve these to another route.
  if (!name || name === "." || name === "..") throw new TypeError(`"${name}" is not a name`);
  return encodeURIComponent(name);
}

function encodeQuery(query: Query = []): string {
  const encodeByte = (byte: number) =>
    /[\w.-]/.test(String.fromCharCode(byte))
      ? String.fromCharCode(byte)
      : `%${byte.toString(16).padStart(2, "0")}`;
  const parts = query.flatMap(([name, value]) => {
    if (value === undefined) return [];
    const bytes = toBytes(typeof value === "object" ? value : String(value));
    return `${name}=${Array.from(bytes, encodeByte).join("")}`;
  });
  const text = parts.join("&");
  if (text.length > maxQuery) {
    // A server would close the connection without a reason.
    throw new MargayError("too_large", "the key or the headers exceed a record's limits");
  }
  return text && `?${text}`;
}

/** Refuses what cannot be a header's value, since fetch would quote it in its error. */
function checkToken(token: string): string {
  if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) {
    throw new ConfigError("the credential is missing, or has characters that no key or token has");
  }
  return token.trim();
}

/** Waits, but no longer than until the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", wake);
  });
}

/** What a client's requests share. */
export class Session {
  readonly gateways: Gateways;
  readonly producers: Producers;
  readonly combiner: Combiner;
  readonly #options: ClientOptions; // private, so that logging a client does not show the token

  constructor(options: ClientOptions) {
    checkOptions("new Client", options, clientNames);
    checkMs("timeoutMs", options.timeoutMs);
    checkMs("retryForMs", options.retryForMs);
    this.#options = options;
    this.gateways = new Gateways(options);
    this.producers = new Producers(this, options.deduplicate !== false);
    this.combiner = new Combiner(this, this.producers);
    if (typeof options.token !== "function") checkToken(options.token);
  }

  get retryForMs() {
    return this.#options.retryForMs ?? 60_000;
  }

  get openTelemetry() {
    return this.#options.openTelemetry;
  }

  get renewsToken() {
    return typeof this.#options.token === "function";
  }

  async token(): Promise<string> {
    const { token } = this.#options;
    return checkToken(typeof token === "function" ? await token() : token);
  }

  /** Reports a failure. It never throws, because its callers are in the middle of recovering. */
  warn(message: string, cause?: unknown) {
    const plainly = () => console.warn(`margay: ${message}`);
    try {
      const { onWarning } = this.#options;
      if (onWarning) Promise.resolve(onWarning.call(this.#options, message, cause)).catch(plainly);
      else console.warn(`margay: ${message}`, cause ?? "");
    } catch {
      plainly();
    }
  }

  /** Returns the path of a log's collection, and the last part of [[TENANT/]NAMESPACE/]NAME. */
  locate(kind: string, name: string): [collection: string, name: string] {
    const levels = name.split("/").reverse();
    if (levels.length > 3) {
      throw new TypeError(`name "${name}": want name, namespace/name or tenant/namespace/name`);
    }
    const namespace = segment(levels[1] ?? (this.#options.namespace || "default"));
    const tenant = segment(levels[2] ?? (this.#options.tenant || "default"));
    return [`/v1/tenants/${tenant}/namespaces/${namespace}/${kind}`, levels[0] as string];
  }

  async send(call: Call): Promise<Reply> {
    const attempts = new Attempts(this, call, call.retryForMs ?? this.retryForMs);
    for (;;) {
      try {
        const exchange = this.exchange(attempts.begin(), buffered(this.#options.fetch ?? fetch));
        const query = call.queryOf?.(attempts.inDoubt);
        const response = await exchange.open(query ? { ...call, query } : call);
        const reply = await exchange.reply(response);
        if (response.ok || call.accepts?.(reply)) return reply;
        throw reply.error();
      } catch (failure) {
        await sleep(attempts.pauseMs(failure));
      }
    }
  }

  exchange(url: string, fetcher = this.#options.fetch ?? fetch): Exchange {
    return new Exchange(this, url, fetcher, this.#options.timeoutMs ?? 40_000);
  }
}

/** One request and its response. */
export class Exchange {
  // AbortSignal.timeout and AbortSignal.any leak or never fire in some versions of Node.
  readonly #controller = new AbortController();
  #release?: () => void; // set while a browser's connection is held

  constructor(
    private readonly session: Session,
    readonly url: string,
    private readonly fetcher: typeof fetch,
    private readonly timeoutMs: number,
  ) {}

  async open({ method, path, query, body, headers, token }: Call): Promise<Response> {
    const { fetcher } = this; // a browser's fetch must not be called as a method
    const target = this.url + path + encodeQuery(query);
    const sent: Record<string, string> = {
      Authorization: `Bearer ${token ?? (await this.session.token())}`,
      ...headers,
    };
    // An older gateway would refuse a page's preflight request for this header.
    if (inBrowser) checkConnections(this.url);
    else sent[echoHeader] = Math.random().toString(36).slice(2);
    const init: RequestInit = {
      method,
      body,
      headers: sent,
      redirect: "manual", // following one would turn a write into a GET
      signal: this.#controller.signal,
    };
    const response = await this.wait(fetcher(target, init));
    this.session.gateways.reached = true;
    const echo = response.headers.get(echoHeader); // proxies and older gateways echo nothing
    if (echo !== null && echo !== sent[echoHeader] && !inBrowser) {
      this.close();
      const cause = { code: "the response belongs to another request" };
      throw fromNetwork(new Error("", { cause }), this.url);
    }
    return response;
  }

  /** Notes that the response lasts until {@link close}. */
  hold() {
    if (inBrowser && !this.#controller.signal.aborted) this.#release ??= holdConnection(this.url);
  }

  async reply(response: Response): Promise<Reply> {
    const body = new Uint8Array(await this.wait(response.arrayBuffer()));
    return new Reply(response.status, response.headers, body, this.url);
  }

  /** Waits for the network within the timeout, and translates its failures. */
  async wait<T>(operation: Promise<T>): Promise<T> {
    const expire = () => this.#controller.abort(new Error("", { cause: { code: "ETIMEDOUT" } }));
    const timer = setTimeout(expire, Math.min(this.timeoutMs, 2 ** 31 - 1));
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
