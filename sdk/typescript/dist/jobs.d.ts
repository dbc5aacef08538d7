import type { Query } from "./request.js";
import type { CallOptions } from "./signals.js";
/** A message's state in a group. */
export interface MessageState {
    id: string;
    /** "settled" means acked, cancelled, discarded, expired or deleted. */
    state: "ready" | "delayed" | "in_flight" | "dead" | "settled";
    /** The failed attempts so far, or 0 once the message is settled. */
    attempts: number;
    /** When a delayed message is due. */
    due?: Date;
    /** The name of the worker that holds a message in flight. */
    worker?: string;
    /** Why the last attempt failed, unless the message is in flight. */
    error?: string;
}
/** A group's unsettled messages. */
export interface Depth {
    ready: number;
    delayed: number;
    inFlight: number;
    dead: number;
    /** If false, some delayed messages may count as ready. */
    exact: boolean;
    paused: boolean;
}
/** A queue's messages that no group has selected. */
export interface Unmatched {
    /** Those that wait for a group that selects them. */
    kept: number;
    /** Those that the setting `unmatched: "drop"` has ever dropped. */
    dropped: number;
    /** False while a broker is still counting, or if one has not reported. */
    exact: boolean;
}
/** The control plane's list of the logs that have one name. */
export interface UsageList {
    items: {
        usage?: {
            state: string;
            unmatched?: number;
            dropped?: number;
            unmatched_is_estimate?: true;
        };
    }[];
}
export declare function unmatchedOf(name: string, { items: [log] }: UsageList): Unmatched;
export interface CancelOptions extends CallOptions {
    /** Changes the message only for this group. The default is every group. */
    group?: string;
}
export type RescheduleOptions = CancelOptions & ({
    delayMs: number;
} | {
    at: Date;
});
/** The ids of dead letters, or all of them. */
export type DeadLetterSelection = readonly string[] | "all";
export declare function checkedId(id: string): string;
export declare function rescheduleQuery(options: CancelOptions & {
    delayMs?: number;
    at?: Date;
}): Query;
export declare function encodeSelection(ids: DeadLetterSelection): {
    all?: true;
    ids?: string[];
};
