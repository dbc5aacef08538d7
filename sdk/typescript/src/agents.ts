// SPDX-License-Identifier: Apache-2.0

// Chooses the undici dispatcher, a pool of connections, that a client's requests use in Node.

/** The part of version 2 of undici's Dispatcher that is used here. */
export interface Dispatcher {
  dispatch(options: object, handler: object): unknown;
}

const globalKey = Symbol.for("undici.globalDispatcher.2");
// Node sets it when it loads its fetch. Other runtimes never do.
const globalDispatcher = () => (globalThis as { [globalKey]?: Dispatcher })[globalKey];
const builtinFetch = globalThis.fetch;

/** The dispatchers of fetch functions that have their own. */
export const dispatchers = new WeakMap<typeof fetch, Dispatcher>();

const substitutes = new WeakMap<Dispatcher, Dispatcher>();
let connect: unknown;

/** Sets the dialer of new connections. This module cannot import it, because browsers load it too. */
export function dialWith(connector: unknown) {
  connect = connector;
}

/** Reports whether a dispatcher is certainly an Agent without options. No public API tells that. */
function isDefault(dispatcher: Dispatcher): boolean {
  const keys = Object.getOwnPropertySymbols(dispatcher);
  const fields = new Map(keys.map((key) => [key.description, Reflect.get(dispatcher, key)]));
  const options = fields.get("options");
  if (dispatcher.constructor.name !== "Agent" || !options) return false;
  const intercepted = dispatcher.dispatch !== Object.getPrototypeOf(dispatcher).dispatch;
  if (intercepted || fields.get("factory")?.name !== "defaultFactory") return false;
  return Object.values(options).every((value) => value === undefined || value === Infinity);
}

/**
 * Restricts a dispatcher to HTTP/1.1, where a timeout closes the request's connection. With HTTP/2,
 * which undici allows by default, the retry would use the same dead connection.
 */
function http1Only(dispatcher: Dispatcher): Dispatcher {
  return {
    dispatch: (options, handler) => dispatcher.dispatch({ ...options, allowH2: false }, handler),
  };
}

/** Returns an Agent with this package's dialer, unless the program has set a proxy or other options. */
function withDialer(global: Dispatcher): Dispatcher {
  if (!connect || !isDefault(global)) return global;
  // Node does not export its Agent, and importing the undici package would slow each program's start.
  const Agent = global.constructor as new (options: object) => Dispatcher;
  return new Agent({ connect });
}

function substitute(global: Dispatcher | undefined): Dispatcher | undefined {
  if (!global) return undefined;
  if (!substitutes.has(global)) substitutes.set(global, http1Only(withDialer(global)));
  return substitutes.get(global);
}

/** Returns the dispatcher that may be used instead of a fetch function, if any. */
export function dispatcherOf(fetcher: typeof fetch): Dispatcher | undefined {
  if (fetcher !== builtinFetch) return dispatchers.get(fetcher); // a user's function must be called
  return substitute(globalDispatcher());
}

/** Returns the options that make Node's fetch use the same dispatcher. */
export function dispatcherOption(fetcher: typeof fetch): { dispatcher?: Dispatcher } {
  if (fetcher !== builtinFetch || !connect) return {};
  if (!globalDispatcher()) new Headers(); // makes Node load its fetch
  return { dispatcher: dispatcherOf(fetcher) };
}
