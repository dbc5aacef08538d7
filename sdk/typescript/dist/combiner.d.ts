import type { Ack } from "./records.js";
import type { Call } from "./request.js";
import { type FlightContext } from "./shared.js";
/** The largest value that shares a request. A larger one would gain less than its encoding costs. */
export declare const maxSharedBytes: number;
export declare class Combiner {
    #private;
    private readonly session;
    constructor(session: FlightContext);
    /** Stores a record, which is given both as a line of NDJSON and as a call of its own. */
    publish(log: string, line: string, alone: Call): Promise<Ack>;
}
