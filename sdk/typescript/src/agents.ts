// SPDX-License-Identifier: Apache-2.0

// Chooses the undici dispatcher, a pool of connections, that a client's requests use in Node.

/** The part of version 1 of undici's Dispatcher that is used here. */
export interface Dispatcher {
  dispatch(options: never, handler: never): unknown;
}

const globalKey = Symbol.for("undici.globalDispatcher.1");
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

/** Returns an Agent with this package's dialer, unless the program has set a proxy or other options. */
function substitute(global: Dispatcher | undefined): Dispatcher | undefined {
  if (!global || !connect) return global;
  if (!substitutes.has(global)) {
    // Its own class suits this Node's fetch, which another version of undici may not.
    const Agent = global.constructor as new (options: object) => Dispatcher;
    substitutes.set(global, isDefault(global) ? new Agent({ connect }) : global);
  }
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
  const dispatcher = dispatcherOf(fetcher);
  return dispatcher === globalDispatcher() ? {} : { dispatcher };
}
