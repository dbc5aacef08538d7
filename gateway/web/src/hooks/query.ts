// SPDX-License-Identifier: Apache-2.0

import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { request, withQuery } from "../api/client";
import { isPermanent, toError } from "../api/http";
import type { Page } from "../api/types";
import { visible } from "./browser";
import { Store, useStore } from "./store";

/** The latest response, and the error of the latest attempt. Neither is set at first. */
export interface Query<T> {
  data?: T;
  error?: Error;
}

/** Exceeds the gateway's 20 s, or an unavailable shard would look like a server that is down. */
const timeoutMs = 25_000;

export const revision = new Store(0);

/** Reloads everything on the page. */
export const reloadAll = () => revision.set(revision.value + 1);

export const readJson = async <T>(path: string, signal: AbortSignal): Promise<T> =>
  (await request(path, { signal })).json();

/** Loads path with read, which must not change, and reloads it everyMs after each response. */
export function useQuery<T>(
  path: string | undefined,
  everyMs = 2000,
  read = readJson<T>,
): Query<T> {
  const [state, setState] = useState<Query<T> & { path?: string }>({});
  const active = useStore(visible);
  const reloads = useStore(revision);
  // biome-ignore lint/correctness/useExhaustiveDependencies: a change of reloads restarts the query
  useEffect(() => {
    if (!path || !active) return;
    const stop = new AbortController();
    let timer = 0;
    const load = async () => {
      try {
        const signal = AbortSignal.any([stop.signal, AbortSignal.timeout(timeoutMs)]);
        const data = await read(path, signal);
        if (!stop.signal.aborted) setState({ path, data });
      } catch (error) {
        if (stop.signal.aborted) return;
        setState((old) => ({
          path,
          data: old.path === path ? old.data : undefined,
          error: toError(error),
        }));
        if (isPermanent(error)) return;
      }
      timer = window.setTimeout(load, everyMs);
    };
    void load();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, everyMs, active, reloads]);
  return state.path === path ? state : {};
}

export const pageSize = 25;

/** The position in a listing that continues by cursors. */
export interface Pager {
  cursor?: string;
  index: number;
  back(): void;
  forward(cursor: string): void;
}

/** Returns a pager that restarts when listing changes. */
export function usePager(listing: string): Pager {
  const [state, setState] = useState({ listing, cursors: [] as string[] });
  const cursors = state.listing === listing ? state.cursors : [];
  // Otherwise removing a filter would return to the page that was open before it.
  useLayoutEffect(() => setState({ listing, cursors: [] }), [listing]);
  return {
    cursor: cursors.at(-1),
    index: cursors.length,
    back: () => setState({ listing, cursors: cursors.slice(0, -1) }),
    forward: (cursor) => setState({ listing, cursors: [...cursors, cursor] }),
  };
}

export type Listing<T, Extra = unknown> = Query<Page<T> & Extra> & { pager?: Pager };

/** Loads one page of a listing at a time. */
export function usePages<T, Extra = unknown>(
  path: string,
  everyMs?: number,
  read = readJson<Page<T> & Extra>,
): Listing<T, Extra> {
  const pager = usePager(path);
  return {
    ...useQuery<Page<T> & Extra>(
      withQuery(path, { limit: pageSize, cursor: pager.cursor }),
      everyMs,
      read,
    ),
    pager,
  };
}

/** Pages through items that have all been loaded. It returns to the first page if filter changes. */
export function useSlices<T>({ data, error }: Listing<T>, filter = ""): Listing<T> {
  const pager = usePager(filter);
  const all = data?.items ?? [];
  const end = (pager.index + 1) * pageSize;
  const page = {
    items: all.slice(end - pageSize, end),
    total: all.length,
    next: end < all.length ? String(end) : undefined,
  };
  return { data: data && page, error, pager };
}
