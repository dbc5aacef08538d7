import { Combiner } from "./combiner.js";
import { MargayError } from "./errors.js";
import { Gateways } from "./gateways.js";
import { type Names } from "./options.js";
import { Producers } from "./producers.js";
import { type Data } from "./records.js";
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
export declare const clientNames: Names<ClientOptions>;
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
export declare class Reply {
    #private;
    readonly status: number;
    readonly headers: Headers;
    readonly body: Uint8Array;
    readonly gateway: string;
    constructor(status: number, headers: Headers, body: Uint8Array, gateway: string);
    json<T>(): T;
    /** Returns a header that every such response of a gateway has. */
    header(name: string): string;
    error(): MargayError;
}
/** Returns a name as one segment of a path. */
export declare function segment(name: string): string;
/** Waits, but no longer than until the signal aborts. */
export declare function sleep(ms: number, signal?: AbortSignal): Promise<void>;
/** What a client's requests share. */
export declare class Session {
    #private;
    readonly gateways: Gateways;
    readonly producers: Producers;
    readonly combiner: Combiner;
    constructor(options: ClientOptions);
    get retryForMs(): number;
    get openTelemetry(): false | object | undefined;
    get renewsToken(): boolean;
    token(): Promise<string>;
    /** Reports a failure. It never throws, because its callers are in the middle of recovering. */
    warn(message: string, cause?: unknown): void;
    /** Returns the path of a log's collection, and the last part of [[TENANT/]NAMESPACE/]NAME. */
    locate(kind: string, name: string): [collection: string, name: string];
    send(call: Call): Promise<Reply>;
    exchange(url: string, fetcher?: typeof fetch): Exchange;
}
/** One request and its response. */
export declare class Exchange {
    #private;
    private readonly session;
    readonly url: string;
    private readonly fetcher;
    private readonly timeoutMs;
    constructor(session: Session, url: string, fetcher: typeof fetch, timeoutMs: number);
    open({ method, path, query, body, headers, token }: Call): Promise<Response>;
    /** Notes that the response lasts until {@link close}. */
    hold(): void;
    reply(response: Response): Promise<Reply>;
    /** Waits for the network within the timeout, and translates its failures. */
    wait<T>(operation: Promise<T>): Promise<T>;
    close(): void;
}
