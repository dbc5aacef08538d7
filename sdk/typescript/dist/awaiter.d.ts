import type { CallOutcome } from "./calls.js";
import type { Sender } from "./request.js";
export declare class Awaiter {
    #private;
    private readonly session;
    constructor(session: Sender);
    /** Returns a call's outcome, which is "pending" if the deadline, by `performance.now`, comes first. */
    wait(log: string, ticket: string, deadline: number, signal?: AbortSignal): Promise<CallOutcome>;
}
