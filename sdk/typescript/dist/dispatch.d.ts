/** The part of version 1 of undici's Dispatcher that is used here. */
export interface Dispatcher {
    dispatch(options: never, handler: never): unknown;
}
/** The dispatchers of fetch functions that have their own. */
export declare const dispatchers: WeakMap<typeof fetch, Dispatcher>;
/**
 * Returns a function like `fetcher`, or else `fetcher` itself. Its responses have only `ok`, `status`,
 * `arrayBuffer`, and `get` and `has` of `headers`.
 */
export declare function buffered(fetcher: typeof fetch): typeof fetch;
