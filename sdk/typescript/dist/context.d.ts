declare const fields: readonly ["addresses", "api_key", "ca", "http", "name", "namespace", "tenant"];
/** The text fields of a context file. */
export type Context = Partial<Record<(typeof fields)[number], string>>;
/** Finds a context by its name or path, or else the current one, as the margay command does. */
export declare function findContext(name: string | undefined): Context;
export declare function readText(path: string): string;
/** Reads a context file. Its errors never quote the API key. */
export declare function readContext(path: string): Context;
export {};
