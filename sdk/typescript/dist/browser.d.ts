/** Whether this is a page or one of its workers. Tests may give Node a `document`. */
export declare const inBrowser: boolean;
/** Counts a watch or subscription until the result is called. */
export declare function holdConnection(url: string): () => void;
/** Refuses a request that the browser would never send. */
export declare function checkConnections(url: string): void;
/** Returns what to add to the message of a timeout. A page cannot count the feeds of other tabs. */
export declare const timeoutHint: (url: string) => "" | " (over HTTP/1.1 a browser has 6 connections to a gateway for all its tabs, and each watch or subscription keeps one; serve the gateway with TLS and HTTP/2, or open fewer)";
