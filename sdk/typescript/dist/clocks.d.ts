import type { Reply } from "./reply.js";
/** Every response of a gateway has this header, with its time in Unix milliseconds. */
export declare const timeHeader = "Margay-Time";
/** What each gateway's clock says, from the headers of its responses. */
export declare class Clocks {
    #private;
    note(gateway: string, headers: Reply["headers"], arrived: number): void;
    /** Returns the gateway's time in Unix milliseconds. Before its first response, that is a guess. */
    timeAt(gateway: string): number;
}
