// SPDX-License-Identifier: Apache-2.0
const globalDispatcher = Symbol.for("undici.globalDispatcher.1");
const builtinFetch = globalThis.fetch;
const latin1 = (text) => text.toString("latin1");
/** The dispatchers of fetch functions that have their own. */
export const dispatchers = new WeakMap();
function dispatcherOf(fetcher) {
    if (fetcher !== builtinFetch)
        return dispatchers.get(fetcher); // a user's function must be called
    // Node sets it at the first fetch. Other runtimes never do.
    return globalThis[globalDispatcher];
}
/**
 * Returns a function like `fetcher`, or else `fetcher` itself. Its responses have only `ok`, `status`,
 * `arrayBuffer`, and `get` and `has` of `headers`.
 */
export function buffered(fetcher) {
    const dispatcher = dispatcherOf(fetcher);
    if (!dispatcher)
        return fetcher;
    return (url, init) => dispatch(dispatcher, url, init);
}
function dispatch(dispatcher, url, init) {
    return new Promise((resolve, reject) => {
        const { method, headers, body, signal } = init;
        const fields = new Map();
        const chunks = [];
        let status = 0;
        let abort;
        signal?.addEventListener("abort", () => {
            reject(signal.reason);
            abort?.(signal.reason);
        });
        const handler = {
            onConnect(abortRequest) {
                abort = abortRequest;
                if (signal?.aborted)
                    abort(signal.reason); // the caller has given up, so nothing is sent
            },
            onHeaders(code, raw) {
                status = code;
                for (let i = 0; i < raw.length; i += 2) {
                    fields.set(latin1(raw[i]).toLowerCase(), latin1(raw[i + 1]));
                }
                return true;
            },
            onData: (chunk) => chunks.push(chunk) > 0,
            onComplete: () => resolve(responseOf(status, fields, chunks)),
            onError: (cause) => reject(new TypeError("fetch failed", { cause })),
        };
        const at = url.indexOf("/", "https://".length);
        const request = { origin: url.slice(0, at), path: url.slice(at), method, headers, body };
        dispatcher.dispatch(request, handler);
    });
}
function responseOf(status, fields, chunks) {
    const body = new Uint8Array(chunks.reduce((size, chunk) => size + chunk.length, 0));
    let at = 0;
    for (const chunk of chunks) {
        body.set(chunk, at);
        at += chunk.length;
    }
    const headers = {
        get: (name) => fields.get(name.toLowerCase()) ?? null,
        has: (name) => fields.has(name.toLowerCase()),
    };
    const ok = status >= 200 && status < 300;
    return { ok, status, headers, arrayBuffer: async () => body.buffer };
}
