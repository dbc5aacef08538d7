import { type Data } from "./records.js";
import type { Call } from "./request.js";
import { type FlightContext, type Stored } from "./shared.js";
/** The largest value that shares a request. A larger one would gain less than its encoding costs. */
export declare const maxSharedBytes: number;
/** Returns a value as a body. A character takes at most three bytes, so short text needs no encoding. */
export declare const toBody: (value: Data) => string | Uint8Array<ArrayBuffer>;
export declare class Combiner {
    #private;
    private readonly session;
    /** The client's unfinished puts. One that starts while there is none takes the cheaper, lone request. */
    puts: number;
    constructor(session: FlightContext);
    /** Stores a record, which is given both as a line of NDJSON for `path` and as a call of its own. */
    publish(log: string, path: string, line: string, alone: Call): Promise<Stored>;
}
