import type { Reply } from "./reply.js";
export interface Outcome {
    action: "ack" | "reply" | "error" | "nack" | "reject" | "release" | "postpone" | "extend";
    delay?: string;
    reason?: string;
    value?: string;
    encoding?: "base64";
    type?: string;
    message?: string;
}
/** The worker failed, perhaps because of this message. By that reason, brokers make it a suspect. */
export declare const lostOutcome: Outcome;
export type Item = Outcome & {
    receipt: string;
};
/** A settlement that is not confirmed yet. */
export interface Result {
    gateway: string;
    item: Item;
    /** When its claim has ended for certain, by `performance.now`. */
    until: number;
    /** The delivery, without its contents. */
    id: string;
    attempt: number;
}
/** Returns how many of the first results, up to `most`, fit in one request. The first always does. */
export declare function fitting(results: Result[], most: number): number;
/** Returns the settlement that replies with a handler's result, or throws as a handler would. */
export declare function replyWith(result: unknown): Outcome;
/** Returns the settlement for what a handler threw. Reading that runs the user's code. */
export declare function outcomeOf(failure: unknown): Outcome;
export declare function isDeliberate(failure: unknown): failure is Error;
/** Returns the codes of a settlement's failed items by index. All others took effect. */
export declare function failedItems(reply: Reply): Map<number, string>;
