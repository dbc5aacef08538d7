import { MargayError } from "./errors.js";
import type { Reply } from "./reply.js";
export declare const echoHeader = "Margay-Echo";
/** The statuses with which a gateway refuses a request for a feature that it lacks. */
declare const refusals: {
    jobs: number[];
    schedules: number[];
    "all-schedules": number[];
    purge: number[];
    ensure: number[];
    at: number[];
    calls: number[];
    "initial-ttl": number[];
    throttles: number[];
};
export type Feature = keyof typeof refusals;
/** Reports whether the gateway that sent a response has a feature. */
export declare function supports({ headers }: Reply, feature: string): boolean;
/** Reports whether a 404 may be from a control plane, or from a gateway that lists no features. */
export declare const mayLackRoute: ({ status, headers }: Reply) => boolean;
/** Corrects a response's error. An old gateway's "not_found" would mean that a job is gone. */
export declare function orUnsupported(error: MargayError, reply: Reply, needs: Feature | undefined): MargayError;
/** Rethrows a refusal of settings. The control plane decides, so features do not tell. */
export declare function blameNewerSettings(error: unknown): never;
export declare class Features {
    #private;
    note(gateway: string, headers: Reply["headers"], arrived: number): void;
    /** Forgets a clock, because an earlier release may be about to take the gateway's address. */
    forget(gateway: string): void;
    /** Reports whether a gateway has ever shown that it knows sequences. */
    knewSequences(gateway: string): boolean;
    /** Reports whether a request may have headers that an old gateway would refuse in a preflight. */
    takesNewHeaders(gateway: string): boolean;
    /** Returns the gateway's time in Unix milliseconds. Before its first response, that is a guess. */
    timeAt(gateway: string): number;
}
export {};
