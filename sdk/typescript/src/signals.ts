// SPDX-License-Identifier: Apache-2.0

import { MargayError } from "./errors.js";

export interface CallOptions {
  /**
   * Ends the call at once with the error "cancelled", whose `cause` is the signal's reason. A write that
   * was already sent may still be applied, which the error's `mayHaveHappened` reports.
   */
  signal?: AbortSignal;
}

export const callNames = { signal: true } as const;

// Thousands of calls may share a signal. Node warns of more than ten listeners, and searches them
// linearly, so each signal gets only one.
const listeners = new WeakMap<AbortSignal, Set<() => void>>();

function notify(this: AbortSignal) {
  for (const listener of listeners.get(this) ?? []) listener();
}

const nothing = () => {};

/** Calls `listener` if the signal aborts from now on, until the result is called. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (!signal) return nothing;
  const all = listeners.get(signal) ?? new Set();
  listeners.set(signal, all.add(listener));
  if (all.size === 1) signal.addEventListener("abort", notify);
  return () => {
    all.delete(listener);
    if (all.size === 0) signal.removeEventListener("abort", notify);
  };
}

export const cancelled = (signal: AbortSignal | undefined, mayHaveHappened = false) =>
  new MargayError("cancelled", "the call's signal has aborted", {
    mayHaveHappened,
    cause: signal?.reason,
  });

export function checkSignal(signal: AbortSignal | undefined) {
  if (signal?.aborted) throw cancelled(signal);
}

/** Waits for an operation but throws as soon as the signal aborts. The operation continues. */
export function unlessAborted<T>(
  operation: Promise<T>,
  signal?: AbortSignal,
  writes = false,
): Promise<T> {
  if (!signal) return operation;
  return new Promise((resolve, reject) => {
    const cancel = () => reject(cancelled(signal, writes));
    if (signal.aborted) cancel();
    void operation.then(resolve, reject).finally(onAbort(signal, cancel));
  });
}

/** Like setTimeout, which would fire at once for more than 24 days. */
export const after = (ms: number, action: () => void) =>
  setTimeout(action, Math.min(ms, 2 ** 31 - 1));

/** Waits, but no longer than until the signal aborts. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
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
