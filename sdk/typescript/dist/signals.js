// SPDX-License-Identifier: Apache-2.0
import { MargayError } from "./errors.js";
export const callNames = { signal: true };
// Thousands of calls may share a signal. Node warns of more than ten listeners, and searches them
// linearly, so each signal gets only one.
const listeners = new WeakMap();
function notify() {
    for (const listener of listeners.get(this) ?? [])
        listener();
}
const nothing = () => { };
/** Calls `listener` if the signal aborts from now on, until the result is called. */
export function onAbort(signal, listener) {
    if (!signal)
        return nothing;
    const all = listeners.get(signal) ?? new Set();
    listeners.set(signal, all.add(listener));
    if (all.size === 1)
        signal.addEventListener("abort", notify);
    return () => {
        all.delete(listener);
        if (all.size === 0)
            signal.removeEventListener("abort", notify);
    };
}
export const cancelled = (signal, mayHaveHappened = false) => new MargayError("cancelled", "the call's signal has aborted", {
    mayHaveHappened,
    cause: signal?.reason,
});
export function checkSignal(signal) {
    if (signal?.aborted)
        throw cancelled(signal);
}
/** Waits for an operation but throws as soon as the signal aborts. The operation continues. */
export function unlessAborted(operation, signal, writes = false) {
    if (!signal)
        return operation;
    return new Promise((resolve, reject) => {
        const cancel = () => reject(cancelled(signal, writes));
        if (signal.aborted)
            cancel();
        void operation.then(resolve, reject).finally(onAbort(signal, cancel));
    });
}
/** Like setTimeout, which would fire at once for more than 24 days. */
export const after = (ms, action) => setTimeout(action, Math.min(ms, 2 ** 31 - 1));
/** Waits, but no longer than until the signal aborts. */
export function sleep(ms, signal) {
    return new Promise((resolve) => {
        const wake = () => {
            clearTimeout(timer);
            unlisten();
            resolve();
        };
        const timer = after(signal?.aborted ? 0 : ms, wake);
        const unlisten = onAbort(signal, wake);
    });
}
