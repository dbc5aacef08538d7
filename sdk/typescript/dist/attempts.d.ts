import type { Gateways } from "./gateways.js";
import type { Call, Sender } from "./request.js";
export declare const backoffMs: (failures: number) => number;
/** What attempts need of their session. */
export interface AttemptContext extends Pick<Sender, "renewsToken"> {
    readonly gateways: Gateways;
}
/** The attempts of one call, or of one connection of a subscription. */
export declare class Attempts {
    #private;
    private readonly session;
    private readonly call;
    constructor(session: AttemptContext, call: Call, deadline: number, connectedTo?: string);
    /** Whether an earlier attempt may have been applied. */
    get inDoubt(): boolean;
    /** Whether the next attempt is a retry. */
    get failed(): boolean;
    /** Begins an attempt, and returns its gateway. */
    begin(): string;
    /** Returns the time to wait before the next attempt, or throws the call's error. */
    pauseMs(error: unknown): number;
}
