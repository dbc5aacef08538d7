import { MargayError } from "./errors.js";
export declare function concatenate(chunks: Uint8Array[]): Uint8Array;
/** A whole response. */
export declare class Reply {
    #private;
    readonly status: number;
    readonly headers: Pick<Headers, "get" | "has">;
    readonly body: Uint8Array;
    readonly gateway: string;
    /** When the headers arrived, by `performance.now`. */
    readonly began: number;
    constructor(status: number, headers: Pick<Headers, "get" | "has">, body: Uint8Array, gateway: string, 
    /** When the headers arrived, by `performance.now`. */
    began: number);
    get ok(): boolean;
    json<T>(): T;
    /** Returns a header that every such response of a gateway has. */
    header(name: string): string;
    error(): MargayError;
}
