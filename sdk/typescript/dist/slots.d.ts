import { type MargayError } from "./errors.js";
/** A log has a line for each kind of request, so that a stalled kind or log holds up no other. */
declare const widths: {
    first: number;
    retry: number;
    large: number;
};
interface Waiter {
    deadline: number;
    resume: (error?: MargayError) => void;
}
export interface Line {
    readonly id: string;
    readonly width: number;
    readonly waiting: Set<Waiter>;
    active: number;
}
export declare class Slots {
    #private;
    /** Takes a slot, and returns the line to {@link release}. The signal must not have aborted. */
    acquire(log: string, kind: keyof typeof widths, deadline: number, signal?: AbortSignal): Line | Promise<Line>;
    /**
     * Frees a slot. `outage` is the error of a call that no gateway has served in time. The line's calls
     * that are overdue then fail too, instead of each waiting for its own timeout. While requests succeed,
     * a deadline ends no wait, so a burst is only slow.
     */
    release(line: Line, outage?: MargayError): void;
}
export {};
