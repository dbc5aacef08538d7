// SPDX-License-Identifier: Apache-2.0
import { Attempts } from "./attempts.js";
import { checkConnections, holdConnection, inBrowser, timeoutHint } from "./browser.js";
import { Combiner } from "./combiner.js";
import { buffered } from "./dispatch.js";
import { ConfigError, fromNetwork, fromResponse, MargayError } from "./errors.js";
import { Gateways } from "./gateways.js";
import { checkMs, checkOptions } from "./options.js";
import { Producers } from "./producers.js";
import { toBytes, toText } from "./records.js";
export const clientNames = {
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
export class Reply {
    status;
    headers;
    body;
    gateway;
    constructor(status, headers, body, gateway) {
        this.status = status;
        this.headers = headers;
        this.body = body;
        this.gateway = gateway;
    }
    json() {
        try {
            return JSON.parse(toText(this.body));
        }
        catch {
            throw this.#foreign();
        }
    }
    /** Returns a header that every such response of a gateway has. */
    header(name) {
        const value = this.headers.get(name);
        if (value === null)
            throw this.#foreign();
        return value;
    }
    #foreign() {
        const message = `${this.gateway} did not respond as a gateway`;
        return new MargayError("protocol", message, { mayHaveHappened: true });
    }
    error() {
        return fromResponse(this.status, this.headers, toText(this.body));
    }
}
/** Returns a name as one segment of a path. */
export function segment(name) {
    // fetch would resolve these to another route.
    if (!name || name === "." || name === "..")
        throw new TypeError(`"${name}" is not a name`);
    return encodeURIComponent(name);
}
function encodeQuery(query = []) {
    const encodeByte = (byte) => /[\w.-]/.test(String.fromCharCode(byte))
        ? String.fromCharCode(byte)
        : `%${byte.toString(16).padStart(2, "0")}`;
    const parts = query.flatMap(([name, value]) => {
        if (value === undefined)
            return [];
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
function checkToken(token) {
    if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) {
        throw new ConfigError("the credential is missing, or has characters that no key or token has");
    }
    return token.trim();
}
/** Waits, but no longer than until the signal aborts. */
export function sleep(ms, signal) {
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
    gateways;
    producers;
    combiner;
    #options; // private, so that logging a client does not show the token
    constructor(options) {
        checkOptions("new Client", options, clientNames);
        checkMs("timeoutMs", options.timeoutMs);
        checkMs("retryForMs", options.retryForMs);
        this.#options = options;
        this.gateways = new Gateways(options);
        this.producers = new Producers(this, options.deduplicate !== false);
        this.combiner = new Combiner(this, this.producers);
        if (typeof options.token !== "function")
            checkToken(options.token);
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
    async token() {
        const { token } = this.#options;
        return checkToken(typeof token === "function" ? await token() : token);
    }
    /** Reports a failure. It never throws, because its callers are in the middle of recovering. */
    warn(message, cause) {
        const plainly = () => console.warn(`margay: ${message}`);
        try {
            const { onWarning } = this.#options;
            if (onWarning)
                Promise.resolve(onWarning.call(this.#options, message, cause)).catch(plainly);
            else
                console.warn(`margay: ${message}`, cause ?? "");
        }
        catch {
            plainly();
        }
    }
    /** Returns the path of a log's collection, and the last part of [[TENANT/]NAMESPACE/]NAME. */
    locate(kind, name) {
        const levels = name.split("/").reverse();
        if (levels.length > 3) {
            throw new TypeError(`name "${name}": want name, namespace/name or tenant/namespace/name`);
        }
        const namespace = segment(levels[1] ?? (this.#options.namespace || "default"));
        const tenant = segment(levels[2] ?? (this.#options.tenant || "default"));
        return [`/v1/tenants/${tenant}/namespaces/${namespace}/${kind}`, levels[0]];
    }
    async send(call) {
        const attempts = new Attempts(this, call, call.retryForMs ?? this.retryForMs);
        for (;;) {
            try {
                const exchange = this.exchange(attempts.begin(), buffered(this.#options.fetch ?? fetch));
                const query = call.queryOf?.(attempts.inDoubt);
                const response = await exchange.open(query ? { ...call, query } : call);
                const reply = await exchange.reply(response);
                if (response.ok || call.accepts?.(reply))
                    return reply;
                throw reply.error();
            }
            catch (failure) {
                await sleep(attempts.pauseMs(failure));
            }
        }
    }
    exchange(url, fetcher = this.#options.fetch ?? fetch) {
        return new Exchange(this, url, fetcher, this.#options.timeoutMs ?? 40_000);
    }
}
/** One request and its response. */
export class Exchange {
    session;
    url;
    fetcher;
    timeoutMs;
    // AbortSignal.timeout and AbortSignal.any leak or never fire in some versions of Node.
    #controller = new AbortController();
    #release; // set while a browser's connection is held
    constructor(session, url, fetcher, timeoutMs) {
        this.session = session;
        this.url = url;
        this.fetcher = fetcher;
        this.timeoutMs = timeoutMs;
    }
    async open({ method, path, query, body, headers, token }) {
        const { fetcher } = this; // a browser's fetch must not be called as a method
        const target = this.url + path + encodeQuery(query);
        const sent = {
            Authorization: `Bearer ${token ?? (await this.session.token())}`,
            ...headers,
        };
        // An older gateway would refuse a page's preflight request for this header.
        if (inBrowser)
            checkConnections(this.url);
        else
            sent[echoHeader] = Math.random().toString(36).slice(2);
        const init = {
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
        if (inBrowser && !this.#controller.signal.aborted)
            this.#release ??= holdConnection(this.url);
    }
    async reply(response) {
        const body = new Uint8Array(await this.wait(response.arrayBuffer()));
        return new Reply(response.status, response.headers, body, this.url);
    }
    /** Waits for the network within the timeout, and translates its failures. */
    async wait(operation) {
        const expire = () => this.#controller.abort(new Error("", { cause: { code: "ETIMEDOUT" } }));
        const timer = setTimeout(expire, Math.min(this.timeoutMs, 2 ** 31 - 1));
        try {
            return await operation;
        }
        catch (failure) {
            const timedOut = this.#controller.signal.aborted;
            throw fromNetwork(failure, this.url, inBrowser && timedOut ? timeoutHint(this.url) : "");
        }
        finally {
            clearTimeout(timer);
        }
    }
    close() {
        this.#controller.abort();
        this.#release?.();
        this.#release = undefined;
    }
}
