import { type CallOptions } from "./signals.js";
/** The names of an options type. The compiler refuses a list that lacks one. */
export type Names<T> = Record<keyof T, true>;
/** Returns the known name that an unknown one probably stands for. */
export declare function intended(name: string, known: string[]): string | undefined;
export declare function unknownOption(what: string, name: string, known: string[]): TypeError;
export declare function checkObject(what: string, options: unknown): void;
type Known = Record<string, true>;
/**
 * Throws a TypeError if a name resembles that of a missing option, or if a write would ignore a
 * condition or a dedup id. Other names are ignored, because programs pass a database's rows and
 * their own settings. `refused` lists the options of related operations that would silently have no
 * effect here.
 */
export declare function checkOptions(what: string, options: object, known: Known, refused?: object): void;
/** Refuses every unknown name. No release of the operations that use it has accepted any. */
export declare const checkStrictly: (what: string, options: object, known: Known) => void;
/** Returns the signal of a write, unless that is a row's own data. */
export declare const realSignal: ({ signal }: CallOptions) => AbortSignal | undefined;
export declare function checkSignalOption(what: string, options: CallOptions): void;
/** Returns the signal of an operation that has no other option. */
export declare function signalOf(what: string, options: CallOptions | undefined): AbortSignal | undefined;
/** Refuses a time that timers and comparisons would silently misread, such as "5s". */
export declare function checkMs(name: string, ms: number | undefined): void;
export {};
