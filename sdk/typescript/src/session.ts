// SPDX-License-Identifier: Apache-2.0

import { dispatcherOf } from "./agents.js";
import { Attempts } from "./attempts.js";
import { Awaiter } from "./awaiter.js";
import { inBrowser } from "./browser.js";
import { Clocks, timeHeader } from "./clocks.js";
import { Combiner } from "./combiner.js";
import { dispatch } from "./dispatch.js";
import {
  blameOf,
  blameRoute,
  ConfigError,
  fromNetwork,
  MargayError,
  networkFailure,
  problemOf,
} from "./errors.js";
import { Exchange, type Outgoing } from "./exchange.js";
import { Gateways } from "./gateways.js";
import { Getter } from "./getter.js";
import { checkMs, checkOptions, type Names } from "./options.js";
import { checkKey, Producers, randomHex, withKey } from "./producers.js";
import { type Data, toBytes } from "./records.js";
import type { Reply } from "./reply.js";
import type { Call, Query, Sender } from "./request.js";
import { checkSignal, sleep, unlessAborted } from "./signals.js";
import { type Line, Slots } from "./slots.js";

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
  /** The longest time in which a request or a watch makes no progress. The default is 40 s. */
  timeoutMs?: number;
  /**
   * How long a failed request is repeated. The default is 60 s. Together with `timeoutMs`, keep it
   * below the `dedup_window` of your logs.
   */
  retryForMs?: number;
  /**
   * If false, writes without an idempotency key are not repeated after an unknown outcome, and do not
   * share requests.
   */
  deduplicate?: boolean;
  /** Receives retried failures, failed attempts and dead letters. The default is console.warn. */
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
const largeBody = 64 << 10;
const logPath = /^(?:\/[^/]+){7}/; // /v1/tenants/T/namespaces/N/KIND/NAME
const maxCommandMs = 60_000; // the least time for which a shard remembers a command
const maxPrinted = 8192; // characters of a warning's cause on the console
const maxCauses = 10; // a chain of causes may be a cycle
const echoHeader = "Margay-Echo";

/** Reports whether a 404 may be from a control plane, which lacks a gateway's routes. */
const mayLackRoute = ({ status, headers }: Reply) =>
  status === 404 && !headers.has(timeHeader) && !headers.has("Margay-Version");

/** Returns a name as one segment of a path. */
export function segment(name: string): string {
  // fetch would resolve these to another route.
  if (!name || name === "." || name === "..") throw new TypeError(`"${name}" is not a name`);
  return encodeURIComponent(name);
}

const unreserved = /^[\w.,-]*$/;

function encodeByte(byte: number): string {
  const char = String.fromCharCode(byte);
  return unreserved.test(char) ? char : `%${byte.toString(16).padStart(2, "0")}`;
}

function encodeValue(value: Data | number | bigint): string {
  const data = typeof value === "object" ? value : String(value);
  if (typeof data === "string" && unreserved.test(data)) return data;
  return Array.from(toBytes(data), encodeByte).join("");
}

function encodeQuery(query: Query = []): string {
  let text = "";
  for (const [name, value] of query) {
    if (value !== undefined) text += `${text && "&"}${name}=${encodeValue(value)}`;
  }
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

/** Returns a cause for the console. If its text is long, it returns the start and the end of that. */
function printable(cause: unknown): unknown {
  const texts: string[] = [];
  let next = cause;
  for (; next instanceof Error && texts.length < maxCauses; next = next.cause) {
    texts.push(next.stack ?? next.message);
  }
  if (typeof next === "string") texts.push(next);
  const text = texts.join("\ncaused by: ");
  if (text.length <= maxPrinted) return cause;
  return `${text.slice(0, maxPrinted / 2)} [...] ${text.slice(-maxPrinted / 2)}`;
}

/** What a client's requests share. */
export class Session implements Sender {
  readonly gateways: Gateways;
  readonly producers: Producers;
  readonly combiner: Combiner;
  readonly awaiter = new Awaiter(this);
  readonly getter = new Getter(this);
  readonly #clocks = new Clocks();
  readonly #slots = new Slots();
  readonly #options: ClientOptions; // private, so that logging a client does not show the token

  constructor(options: ClientOptions) {
    checkOptions("new Client", options, clientNames);
    checkMs("timeoutMs", options.timeoutMs);
    checkMs("retryForMs", options.retryForMs);
    this.#options = options;
    this.gateways = new Gateways(options);
    this.producers = new Producers(this, options.deduplicate !== false);
    this.combiner = new Combiner(this);
    if (typeof options.token !== "function") checkToken(options.token);
  }

  get retryForMs() {
    return this.#options.retryForMs ?? 60_000;
  }

  get timeoutMs() {
    return this.#options.timeoutMs ?? 40_000;
  }

  get openTelemetry() {
    return this.#options.openTelemetry;
  }

  get renewsToken() {
    return typeof this.#options.token === "function";
  }

  token(signal?: AbortSignal): string | Promise<string> {
    const { token } = this.#options;
    if (typeof token !== "function") return checkToken(token);
    return unlessAborted(Promise.resolve(token()).then(checkToken), signal);
  }

  /** Reports a failure. It never throws, because its callers are in the middle of recovering. */
  warn(message: string, cause?: unknown) {
    const plainly = () => console.warn(`margay: ${message}`);
    try {
      const { onWarning } = this.#options;
      if (onWarning) Promise.resolve(onWarning.call(this.#options, message, cause)).catch(plainly);
      else if (cause === undefined) plainly();
      else console.warn("margay: %s:", message, printable(cause));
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

  /** Sends a call, and repeats it as long as that is safe and its time lasts. */
  async send(call: Call): Promise<Reply> {
    const deadline = performance.now() + (call.retryForMs ?? this.retryForMs);
    const attempts = new Attempts(this, call, deadline);
    for (;;) {
      let line: Line | undefined;
      let outage: MargayError | undefined;
      let pauseMs: number;
      try {
        checkSignal(call.signal);
        const token = call.token ?? (await this.token(call.signal));
        if (!call.bounded) line = await this.#slot(call, call.retry || attempts.failed, deadline);
        const gateway = attempts.begin();
        let query = call.queryOf?.(attempts.inDoubt) ?? call.query;
        if (call.replyWithin) query = [...(query ?? []), ["reply_within", call.replyWithin()]];
        const current = call.bodyOf ? { ...call, body: call.bodyOf() } : call;
        const request = this.#outgoing(current, query, gateway, token);
        const reply = await this.#transmit(request);
        this.checkResponse(request, reply.headers, reply.began);
        if (reply.ok || call.accepts?.(reply, attempts.inDoubt)) return reply;
        throw await this.errorOf(call, reply);
      } catch (failure) {
        if (failure instanceof MargayError && failure.retryable && blameOf(failure))
          outage = failure;
        pauseMs = attempts.pauseMs(failure);
        outage = undefined; // the call has a further attempt
      } finally {
        if (line) this.#slots.release(line, outage);
      }
      await sleep(pauseMs, call.signal);
    }
  }

  /** Returns the error of a call's response. It may first ask whether the server has the route. */
  async errorOf(call: Call, reply: Reply): Promise<MargayError> {
    const error = reply.error();
    if (problemOf(error) && mayLackRoute(reply) && (await this.#lacksRoute(call, reply)))
      blameRoute(error);
    return error;
  }

  async #lacksRoute({ path, signal }: Call, { gateway, headers }: Reply): Promise<boolean> {
    if (headers.has("Margay-Gateways")) return true; // only a control plane names them
    const { timeoutMs } = this;
    try {
      // A server refuses OPTIONS with 404 only if it does not serve the path at all.
      const reply = await this.#transmit({
        gateway,
        target: path,
        method: "OPTIONS",
        headers: {},
        signal,
        timeoutMs,
      });
      return reply.status === 404 && problemOf(reply.error()) !== undefined;
    } catch {
      return false; // the call's own error stands
    }
  }

  /** Sends a change of a group or a schedule. A repeat or a late copy returns the first result. */
  command(call: Call): Promise<Reply> {
    const retryForMs = Math.min(this.retryForMs, maxCommandMs);
    return this.send({ ...withKey(call, randomHex()), command: true, retryForMs });
  }

  /** Like {@link command}, for a call whose success alone is remembered. Its errors have the key. */
  keyed(call: Call, key = randomHex()): Promise<Reply> {
    const retryForMs = Math.min(this.retryForMs, maxCommandMs);
    return this.send({ ...withKey(call, checkKey(key)), retryForMs });
  }

  /** Iterates over the pages of a list. */
  async *pages<Page>(call: Omit<Call, "method">): AsyncGenerator<Page, void> {
    let cursor: string | undefined;
    do {
      const query: Query = [...(call.query ?? []), ["limit", 1000], ["cursor", cursor]];
      const reply = await this.send({ ...call, method: "GET", query });
      const page = reply.json<Page & { next?: string }>();
      yield page as Page;
      cursor = page.next;
    } while (cursor);
  }

  #slot(call: Call, retry: boolean, deadline: number) {
    checkSignal(call.signal);
    const log = logPath.exec(call.path)?.[0] ?? "";
    const small = retry ? "retry" : "first";
    const kind = (call.body?.length ?? 0) > largeBody ? "large" : small;
    return this.#slots.acquire(log, kind, deadline, call.signal);
  }

  #outgoing(call: Call, query: Query | undefined, gateway: string, token: string): Outgoing {
    const { method, body, signal } = call;
    const headers: Record<string, string> = { Authorization: `Bearer ${token}`, ...call.headers };
    // A browser pairs responses with requests itself, and its cache may hold another request's echo.
    if (!inBrowser) headers[echoHeader] = Math.floor(Math.random() * 2 ** 30).toString(36);
    if (method !== "GET") {
      // The gateway refuses a copy that arrives after the shard may have forgotten the call.
      headers["Margay-Sent"] = String(this.#clocks.timeAt(gateway));
      if (call.ids) headers.Prefer = "return=representation";
    }
    const target = call.path + encodeQuery(query);
    const timeoutMs = Math.min(call.timeoutMs ?? Infinity, this.timeoutMs);
    return { gateway, target, method, headers, body, signal, timeoutMs };
  }

  #transmit(request: Outgoing): Promise<Reply> {
    checkSignal(request.signal);
    const fetcher = this.#options.fetch ?? fetch;
    const dispatcher = dispatcherOf(fetcher);
    return dispatcher ? dispatch(dispatcher, request) : new Exchange(fetcher, request).complete();
  }

  /** Notes that a gateway has responded, and refuses a response to another request. */
  checkResponse(request: Outgoing, headers: Reply["headers"], arrived = performance.now()) {
    this.gateways.reached = true;
    const echo = headers.get(echoHeader); // proxies echo nothing
    if (echo !== null && echo !== request.headers[echoHeader] && !inBrowser) {
      throw fromNetwork(networkFailure("the response belongs to another request"), request.gateway);
    }
    this.#clocks.note(request.gateway, headers, arrived);
  }

  /** Returns an attempt of a call whose response is read as it arrives. */
  exchange(call: Call, gateway: string, token: string): Exchange {
    return new Exchange(
      this.#options.fetch ?? fetch,
      this.#outgoing(call, call.query, gateway, token),
    );
  }
}
