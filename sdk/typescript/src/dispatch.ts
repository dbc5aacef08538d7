// SPDX-License-Identifier: Apache-2.0

// In Node, most of a fetch's time goes to its streams and its Request and Response objects. Calls that
// read their whole response skip those, and use the dispatcher below fetch. They share its connections,
// and any proxy that the program has set for it.

/** The part of version 1 of undici's Dispatcher that is used here. */
export interface Dispatcher {
  dispatch(options: never, handler: never): unknown;
}

const globalDispatcher = Symbol.for("undici.globalDispatcher.1");
const builtinFetch = globalThis.fetch;
const latin1 = (text: unknown) =>
  (text as { toString(encoding: string): string }).toString("latin1");

/** The dispatchers of fetch functions that have their own. */
export const dispatchers = new WeakMap<typeof fetch, Dispatcher>();

function dispatcherOf(fetcher: typeof fetch): Dispatcher | undefined {
  if (fetcher !== builtinFetch) return dispatchers.get(fetcher); // a user's function must be called
  // Node sets it at the first fetch. Other runtimes never do.
  return (globalThis as { [globalDispatcher]?: Dispatcher })[globalDispatcher];
}

/**
 * Returns a function like `fetcher`, or else `fetcher` itself. Its responses have only `ok`, `status`,
 * `arrayBuffer`, and `get` and `has` of `headers`.
 */
export function buffered(fetcher: typeof fetch): typeof fetch {
  const dispatcher = dispatcherOf(fetcher);
  if (!dispatcher) return fetcher;
  return (url, init) => dispatch(dispatcher, url as string, init as RequestInit);
}

function dispatch(dispatcher: Dispatcher, url: string, init: RequestInit): Promise<Response> {
  return new Promise((resolve, reject) => {
    const { method, headers, body, signal } = init;
    const fields = new Map<string, string>();
    const chunks: Uint8Array[] = [];
    let status = 0;
    let abort: ((reason: unknown) => void) | undefined;
    signal?.addEventListener("abort", () => {
      reject(signal.reason);
      abort?.(signal.reason);
    });
    const handler = {
      onConnect(abortRequest: (reason: unknown) => void) {
        abort = abortRequest;
        if (signal?.aborted) abort(signal.reason); // the caller has given up, so nothing is sent
      },
      onHeaders(code: number, raw: unknown[]) {
        status = code;
        for (let i = 0; i < raw.length; i += 2) {
          fields.set(latin1(raw[i]).toLowerCase(), latin1(raw[i + 1]));
        }
        return true;
      },
      onData: (chunk: Uint8Array) => chunks.push(chunk) > 0,
      onComplete: () => resolve(responseOf(status, fields, chunks)),
      onError: (cause: unknown) => reject(new TypeError("fetch failed", { cause })),
    };
    const at = url.indexOf("/", "https://".length);
    const request = { origin: url.slice(0, at), path: url.slice(at), method, headers, body };
    dispatcher.dispatch(request as never, handler as never);
  });
}

function responseOf(status: number, fields: Map<string, string>, chunks: Uint8Array[]): Response {
  const body = new Uint8Array(chunks.reduce((size, chunk) => size + chunk.length, 0));
  let at = 0;
  for (const chunk of chunks) {
    body.set(chunk, at);
    at += chunk.length;
  }
  const headers = {
    get: (name: string) => fields.get(name.toLowerCase()) ?? null,
    has: (name: string) => fields.has(name.toLowerCase()),
  };
  const ok = status >= 200 && status < 300;
  return { ok, status, headers, arrayBuffer: async () => body.buffer } as unknown as Response;
}
