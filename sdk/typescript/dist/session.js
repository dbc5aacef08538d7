// SPDX-License-Identifier: Apache-2.0
import { ConfigError, fromNetwork, fromResponse, MargayError } from "./errors.js";
import { toBytes, toText } from "./records.js";
export class Reply {
    status;
    headers;
    body;
    constructor(status, headers, body) {
        this.status = status;
        this.headers = headers;
        this.body = body;
    }
    json() {
        return JSON.parse(toText(this.body));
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
    return parts.length > 0 ? `?${parts.join("&")}` : "";
}
function parseUrls(address, allowPlain = false) {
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
function checkToken(token) {
    if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) {
        throw new ConfigError("the credential is missing, or has characters that no key or token has");
    }
    return token.trim();
}
export const backoffMs = (failures) => Math.min(50 * 2 ** failures, 2000) * (0.5 + Math.random() / 2);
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
    urls;
    url;
    /** Whether a gateway has responded. */
    reached = false;
    #options; // private, so that logging a client does not show the token
    constructor(options) {
        this.#options = options;
        this.urls = parseUrls(options.url, options.allowPlain);
        this.url = this.urls[0];
        if (typeof options.token !== "function")
            checkToken(options.token);
    }
    get renewsToken() {
        return typeof this.#options.token === "function";
    }
    async token() {
        const { token } = this.#options;
        return checkToken(typeof token === "function" ? await token() : token);
    }
    warn(message, cause) {
        if (this.#options.onWarning)
            this.#options.onWarning(message, cause);
        else
            console.warn(`margay: ${message}`, cause ?? "");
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
    /** Sends a write, with the header that makes it safe to repeat. */
    write(call, idempotencyKey) {
        if (idempotencyKey === undefined && this.#options.deduplicate === false) {
            return this.send({ ...call, once: true });
        }
        const key = idempotencyKey ?? crypto.getRandomValues(new Uint32Array(4)).join("-");
        if (!/^[!-~]([ -~]{0,253}[!-~])?$/.test(key)) {
            throw new TypeError(`idempotency key "${key}": want 1 to 255 printable ASCII characters`);
        }
        return this.send({ ...call, headers: { ...call.headers, "Idempotency-Key": key } });
    }
    async send(call) {
        const attempts = new Attempts(this, call, call.retryForMs ?? this.#options.retryForMs ?? 60_000);
        for (;;) {
            try {
                const exchange = this.exchange();
                const response = await exchange.open(call);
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
    exchange() {
        return new Exchange(this, this.#options.fetch ?? fetch, this.#options.timeoutMs ?? 40_000);
    }
}
/** One request and its response. */
export class Exchange {
    session;
    fetcher;
    timeoutMs;
    // AbortSignal.timeout and AbortSignal.any leak or never fire in some versions of Node.
    #controller = new AbortController();
    #url;
    constructor(session, fetcher, timeoutMs) {
        this.session = session;
        this.fetcher = fetcher;
        this.timeoutMs = timeoutMs;
        this.#url = session.url;
    }
    async open({ method, path, query, body, headers, token }) {
        const { fetcher } = this; // a browser's fetch must not be called as a method
        const init = {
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
    async reply(response) {
        const body = new Uint8Array(await this.wait(response.arrayBuffer()));
        return new Reply(response.status, response.headers, body);
    }
    /** Waits for the network within the timeout, and translates its failures. */
    async wait(operation) {
        const expire = () => this.#controller.abort(new Error("", { cause: { code: "ETIMEDOUT" } }));
        const timer = setTimeout(expire, Math.min(this.timeoutMs, 2 ** 31 - 1));
        try {
            return await operation;
        }
        catch (failure) {
            // Receipts are local to a gateway, so all requests move to the next one together.
            const { session } = this;
            if (session.url === this.#url && this.#controller.signal.reason !== closed) {
                session.url = session.urls[session.urls.indexOf(this.#url) + 1] ?? session.urls[0] ?? "";
            }
            throw fromNetwork(failure, this.#url);
        }
        finally {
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
    session;
    call;
    #end;
    #failures = 0;
    #inDoubt = false;
    #renewed = false;
    constructor(session, call, retryForMs) {
        this.session = session;
        this.call = call;
        this.#end = performance.now() + retryForMs;
    }
    /** Returns the time to wait before the next attempt, or throws the call's error. */
    pauseMs(error) {
        if (!(error instanceof MargayError))
            throw error;
        this.#failures++;
        // A later refusal does not undo an earlier attempt.
        this.#inDoubt ||= error.mayHaveHappened && this.call.method !== "GET";
        error.mayHaveHappened = this.#inDoubt;
        error.idempotencyKey = this.call.headers?.["Idempotency-Key"];
        const pause = Math.max(error.retryAfterMs, backoffMs(this.#failures));
        if (!this.#mayRetry(error) || performance.now() + pause > this.#end)
            throw error;
        return pause;
    }
    #mayRetry(error) {
        const { session } = this;
        if (this.#inDoubt && this.call.once)
            return false;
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
