// SPDX-License-Identifier: Apache-2.0

import { useEffect, useMemo, useState } from "preact/hooks";
import { readEvents } from "../api/events";
import { ApiError, hasStatus, toError } from "../api/http";
import { visible } from "./browser";
import { useStore } from "./store";

const maxItems = 100;
const maxCharacters = 8_000_000;
const renderMs = 250;
const retryMs = 1000;

/** The newest messages of a tail. Only those that are shown get parsed. */
class Recent<T> {
  /** The position to resume from. */
  id = "";
  received = 0;
  private characters = 0;
  private readonly kept: { json: string; serial: number; item?: T & { serial: number } }[] = [];

  constructor(readonly path: string) {}

  add(json: string) {
    this.kept.push({ json, serial: this.received++ });
    this.characters += json.length;
    while (this.kept.length > (this.characters > maxCharacters ? 1 : maxItems)) {
      this.characters -= this.kept.shift()?.json.length ?? 0;
    }
  }

  newestFirst() {
    return this.kept.toReversed().map((entry) => {
      entry.item ??= { ...(JSON.parse(entry.json) as T), serial: entry.serial };
      return entry.item;
    });
  }
}

/** A tail also ends when its token expires, and then continues with the next one. */
const isFatal = (error: unknown) =>
  error instanceof ApiError && error.problem.class === "fatal" && !hasStatus(error, 401);

/** Follows a tail or watch. After a pause or a failure, it resumes where it stopped. */
export function useTail<T>(path: string) {
  const recent = useMemo(() => new Recent<T>(path), [path]);
  const [status, setStatus] = useState<{ state: string; error?: Error }>({ state: "connecting" });
  const [paused, setPaused] = useState(false);
  const [, render] = useState("");
  const active = useStore(visible) && !paused;
  useEffect(() => {
    if (!active) return;
    const stop = new AbortController();
    const renderer = setInterval(() => render(`${recent.path} ${recent.received}`), renderMs);
    let retry = 0;
    const connect = async () => {
      const error = await readEvents(recent.path, recent, stop.signal, {
        ready: () => setStatus({ state: "live" }),
        message: (json) => recent.add(json),
      }).catch(toError);
      if (stop.signal.aborted) return;
      if (isFatal(error)) return setStatus({ state: "stopped", error: toError(error) });
      // The end of a token or a connection is routine. Any other failure explains an empty list.
      const explains = error instanceof ApiError && !hasStatus(error, 401);
      setStatus({ state: "reconnecting", error: explains ? error : undefined });
      retry = window.setTimeout(connect, retryMs);
    };
    setStatus({ state: "connecting" });
    void connect();
    return () => {
      stop.abort();
      clearInterval(renderer);
      clearTimeout(retry);
    };
  }, [recent, active]);
  return { ...status, paused, setPaused, items: recent.newestFirst(), received: recent.received };
}
