import type { StoredEntry } from "./records.js";
import type { Sender } from "./request.js";
/** A key's result in a shared request. A "skipped" key needs a request of its own. */
export interface Got extends StoredEntry {
    state: "found" | "missing" | "skipped";
}
export declare class Getter {
    #private;
    private readonly session;
    constructor(session: Sender);
    get(cache: string, key: string): Got | Promise<Got>;
}
