import { Reply } from "./reply.js";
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
export declare class Exchange {
    #private;
    private readonly fetcher;
    readonly request: Outgoing;
    constructor(fetcher: typeof fetch, request: Outgoing);
    get url(): string;
    /** Sends the request, and reads the whole response. */
    complete(): Promise<Reply>;
    open(): Promise<Response>;
    /** Notes that the response lasts until {@link close}. */
    hold(): void;
    reply(response: Response): Promise<Reply>;
    /** Waits for the network within the timeout, and translates its failures. */
    wait<T>(operation: Promise<T>, extraMs?: number): Promise<T>;
    close(): void;
}
