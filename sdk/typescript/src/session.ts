// SPDX-License-Identifier: Apache-2.0

import { ConfigError, fromNetwork, fromResponse, MargayError } from "./errors.js";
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
   * If false, writes get no idempotency key unless you pass one, and are not repeated after an
   * unknown outcome. Use it for bulk loads.
   */
  deduplicate?: boolean;
  /** Receives failures that are retried, and handlers' exceptions. The default is console.warn. */
  onWarning?: (message: string, cause?: unknown) => void;
  fetch?: typeof fetch;
}

/** Parameters that are undefined are left out. */
export type Query = [name: string, value: Data | number | bigint | undefined][];

export interface Call {
  method: "GET" | "POST" | "PUT" | "DELETE";
  path: string;
  query?: Query;
  body?: Uint8Array<ArrayBuffer> | string;
  headers?: Record<string, string>;
  /** Whether the call must not be repeated after an unknown outcome. */
  once?: boolean;
  /** Instead of the client's. */
  retryForMs?: number;
  /** Instead of the client's. */
  token?: string;
  /** Selects the error responses that are results. */
  accepts?: (reply: Reply) => boolean;
}

export class Reply {
  constructor(
    readonly status: number,
    readonly headers: Headers,
    readonly body: Uint8Array,
  ) {}

  json<T>(): T {
    return JSON.parse(toText(this.body));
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
  return parts.length > 0 ? `?${parts.join("&")}` : "";
}

function parseUrls(address: string, allowPlain = false): string[] {
  // MARGAY_ADDRESS may also list brokers, for the margay command.
  const texts = String(address)
    .split(",")
    .filter((text) => /^\s*https?:\/\//i.test(text));
  if (texts.length === 0) {
    throw new ConfigError(`no gateway in "${address}": want http(s)://HOST:PORT`);
  }
  return texts.map((text) => {
    const url = URL.canParse(text) ? new URL(text) : undefined;
    if (!url || url.username || url.password || url.search || url.hash) {
      throw new ConfigError("a gateway's address must have the form http(s)://HOST:PORT");
    }
    const local = /^(localhost|127(\.\d+){3}|\[::1\])$/.test(url.hostname);
    if (url.protocol === "http:" && !local && !allowPlain) {
      throw new ConfigError(`${url.origin} would expose the credential: use https, or allowPlain`);
    }
    return url.href.replace(/\/+$/, "");
  });
}

/** Refuses what cannot be a header's value, since fetch would quote it in its error. */
function checkToken(token: string): string {
  if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) {
    throw new ConfigError("the credential is missing, or has characters that no key or token has");
  }
  return token.trim();
}

export const backoffMs = (failures: number) =>
  Math.min(50 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);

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
  readonly urls: string[];
  url: string;
  /** Whether a gateway has responded. */
  reached = false;
  readonly #options: ClientOptions; // private, so that logging a client does not show the token

  constructor(options: ClientOptions) {
    this.#options = options;
    this.urls = parseUrls(options.url, options.allowPlain);
    this.url = this.urls[0] as string;
    if (typeof options.token !== "function") checkToken(options.token);
  }

  get renewsToken() {
    return typeof this.#options.token === "function";
  }

  async token(): Promise<string> {
    const { token } = this.#options;
    return checkToken(typeof token === "function" ? await token() : token);
  }

  warn(message: string, cause?: unknown) {
    if (this.#options.onWarning) this.#options.onWarning(message, cause);
    else console.warn(`margay: ${message}`, cause ?? "");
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

  /** Sends a write, with the header that makes it safe to repeat. */
  write(call: Call, idempotencyKey: string | undefined): Promise<Reply> {
    if (idempotencyKey === undefined && this.#options.deduplicate === false) {
      return this.send({ ...call, once: true });
    }
    const key = idempotencyKey ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
    if (!/^[!-~]([ -~]{0,253}[!-~])?$/.test(key)) {
      throw new TypeError(`idempotency key "${key}": want 1 to 255 printable ASCII characters`);
    }
    return this.send({ ...call, headers: { ...call.headers, "Idempotency-Key": key } });
  }

  async send(call: Call): Promise<Reply> {
    const attempts = new Attempts(
      this,
      call,
      call.retryForMs ?? this.#options.retryForMs ?? 60_000,
    );
    for (;;) {
      try {
        const exchange = this.exchange();
        const response = await exchange.open(call);
        const reply = await exchange.reply(response);
        if (response.ok || call.accepts?.(reply)) return reply;
        throw reply.error();
      } catch (failure) {
        await sleep(attempts.pauseMs(failure));
      }
    }
  }

  exchange(): Exchange {
    return new Exchange(this, this.#options.fetch ?? fetch, this.#options.timeoutMs ?? 40_000);
  }
}

/** One request and its response. */
export class Exchange {
  // AbortSignal.timeout and AbortSignal.any leak or never fire in some versions of Node.
  readonly #controller = new AbortController();
  readonly #url: string;

  constructor(
    private readonly session: Session,
    private readonly fetcher: typeof fetch,
    private readonly timeoutMs: number,
  ) {
    this.#url = session.url;
  }

  async open({ method, path, query, body, headers, token }: Call): Promise<Response> {
    const { fetcher } = this; // a browser's fetch must not be called as a method
    const init: RequestInit = {
      method,
      body,
      headers: { Authorization: `Bearer ${token ?? (await this.session.token())}`, ...headers },
      redirect: "manual", // following one would turn a write into a GET
      signal: this.#controller.signal,
    };
    const response = await this.wait(fetcher(this.#url + path + encodeQuery(query), init));
    this.session.reached = true;
    return response;
  }

  async reply(response: Response): Promise<Reply> {
    const body = new Uint8Array(await this.wait(response.arrayBuffer()));
    return new Reply(response.status, response.headers, body);
  }

  /** Waits for the network within the timeout, and translates its failures. */
  async wait<T>(operation: Promise<T>): Promise<T> {
    const expire = () => this.#controller.abort(new Error("", { cause: { code: "ETIMEDOUT" } }));
    const timer = setTimeout(expire, Math.min(this.timeoutMs, 2 ** 31 - 1));
    try {
      return await operation;
    } catch (failure) {
      // Receipts are local to a gateway, so all requests move to the next one together.
      const { session } = this;
      if (session.url === this.#url && this.#controller.signal.reason !== closed) {
        session.url = session.urls[session.urls.indexOf(this.#url) + 1] ?? session.urls[0] ?? "";
      }
      throw fromNetwork(failure, this.#url);
    } finally {
      clearTimeout(timer);
    }
  }

  close() {
    this.#controller.abort(closed);
  }
}

const closed = new Error("the response was closed");

/** The attempts of one call, or of one connection of a subscription. */
export class Attempts {
  readonly #end: number;
  #failures = 0;
  #inDoubt = false;
  #renewed = false;

  constructor(
    private readonly session: Session,
    private readonly call: Call,
    retryForMs: number,
  ) {
    this.#end = performance.now() + retryForMs;
  }

  /** Returns the time to wait before the next attempt, or throws the call's error. */
  pauseMs(error: unknown): number {
    if (!(error instanceof MargayError)) throw error;
    this.#failures++;
    // A later refusal does not undo an earlier attempt.
    this.#inDoubt ||= error.mayHaveHappened && this.call.method !== "GET";
    error.mayHaveHappened = this.#inDoubt;
    error.idempotencyKey = this.call.headers?.["Idempotency-Key"];
    const pause = Math.max(error.retryAfterMs, backoffMs(this.#failures));
    if (!this.#mayRetry(error) || performance.now() + pause > this.#end) throw error;
    return pause;
  }

  #mayRetry(error: MargayError): boolean {
    const { session } = this;
    if (this.#inDoubt && this.call.once) return false;
    if (error.code === "unauthenticated" && session.renewsToken && !this.#renewed) {
      this.#renewed = true; // the token may have expired in flight
      return true;
    }
    if (error.code === "unavailable" && !session.reached) {
      // A wrong address must not take a minute to show.
      return error.retryable && this.#failures < session.urls.length;
    }
    return error.retryable;
  }
}
