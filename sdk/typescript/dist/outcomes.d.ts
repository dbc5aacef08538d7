import { Postpone, Reject, Retry } from "./errors.js";
import type { Reply } from "./reply.js";
export interface Outcome {
    action: "ack" | "nack" | "reject" | "release" | "postpone" | "extend";
    delay?: string;
    reason?: string;
}
export type Item = Outcome & {
    receipt: string;
};
export interface Result {
    gateway: string;
    item: Item;
}
export declare const isPostponement: (item?: Item) => boolean;
/** An old gateway refuses a whole batch for one postponement, so those are sent apart. */
export declare const shareRequest: (a: Result, b: Result) => boolean;
/** Returns the settlement for what a handler threw. Reading that runs the user's code. */
export declare function outcomeOf(failure: unknown): Outcome;
export declare function isDeliberate(failure: unknown): failure is Retry | Postpone | Reject;
/** Returns the codes of a settlement's failed items by index. All others took effect. */
export declare function failedItems(reply: Reply): Map<number, string>;
