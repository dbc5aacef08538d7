/** The names of an options type. The compiler refuses a list that lacks one. */
export type Names<T> = Record<keyof T, true>;
/** Returns the known name that an unknown one probably stands for. */
export declare function intended(name: string, known: string[]): string | undefined;
export declare function unknownOption(what: string, name: string, known: string[]): TypeError;
export declare function checkObject(what: string, options: unknown): void;
/** Throws a TypeError that names the right option, if an unknown one has a value. */
export declare function checkOptions(what: string, options: object, known: Record<string, true>): void;
/** Refuses a time that timers and comparisons would silently misread, such as "5s". */
export declare function checkMs(name: string, ms: number | undefined): void;
