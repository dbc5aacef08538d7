/** The part of version 2 of undici's Dispatcher that is used here. */
export interface Dispatcher {
    dispatch(options: object, handler: object): unknown;
}
/** The dispatchers of fetch functions that have their own. */
export declare const dispatchers: WeakMap<typeof fetch, Dispatcher>;
/** Sets the dialer of new connections. This module cannot import it, because browsers load it too. */
export declare function dialWith(connector: unknown): void;
/** Returns the dispatcher that may be used instead of a fetch function, if any. */
export declare function dispatcherOf(fetcher: typeof fetch): Dispatcher | undefined;
/** Returns the options that make Node's fetch use the same dispatcher. */
export declare function dispatcherOption(fetcher: typeof fetch): {
    dispatcher?: Dispatcher;
};
