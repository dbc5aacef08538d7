import { Awaiter } from "./awaiter.js";
import { Combiner } from "./combiner.js";
import { MargayError } from "./errors.js";
import { Exchange, type Outgoing } from "./exchange.js";
import { Gateways } from "./gateways.js";
import { Getter } from "./getter.js";
import { type Names } from "./options.js";
import { Producers } from "./producers.js";
import type { Reply } from "./reply.js";
import type { Call, Sender } from "./request.js";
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
export declare const clientNames: Names<ClientOptions>;
/** Returns a name as one segment of a path. */
export declare function segment(name: string): string;
/** What a client's requests share. */
export declare class Session implements Sender {
    #private;
    readonly gateways: Gateways;
    readonly producers: Producers;
    readonly combiner: Combiner;
    readonly awaiter: Awaiter;
    readonly getter: Getter;
    constructor(options: ClientOptions);
    get retryForMs(): number;
    get timeoutMs(): number;
    get openTelemetry(): false | object | undefined;
    get renewsToken(): boolean;
    token(signal?: AbortSignal): string | Promise<string>;
    /** Reports a failure. It never throws, because its callers are in the middle of recovering. */
    warn(message: string, cause?: unknown): void;
    /** Returns the path of a log's collection, and the last part of [[TENANT/]NAMESPACE/]NAME. */
    locate(kind: string, name: string): [collection: string, name: string];
    /** Sends a call, and repeats it as long as that is safe and its time lasts. */
    send(call: Call): Promise<Reply>;
    /** Returns the error of a call's response. It may first ask whether the server has the route. */
    errorOf(call: Call, reply: Reply): Promise<MargayError>;
    /** Sends a change of a group or a schedule. A repeat or a late copy returns the first result. */
    command(call: Call): Promise<Reply>;
    /** Like {@link command}, for a call whose success alone is remembered. Its errors have the key. */
    keyed(call: Call, key?: string): Promise<Reply>;
    /** Iterates over the pages of a list. */
    pages<Page>(call: Omit<Call, "method">): AsyncGenerator<Page, void>;
    /** Notes that a gateway has responded, and refuses a response to another request. */
    checkResponse(request: Outgoing, headers: Reply["headers"], arrived?: number): void;
    /** Returns an attempt of a call whose response is read as it arrives. */
    exchange(call: Call, gateway: string, token: string): Exchange;
}
