// SPDX-License-Identifier: Apache-2.0

import { useEffect, useState } from "preact/hooks";
import { request, withQuery } from "../api/client";
import { toError } from "../api/http";
import type { SearchPage, StoredRecord } from "../api/types";
import { type Listing, pageSize, revision, usePager } from "./query";
import { useStore } from "./store";

/** The gateway bounds each request, and this bounds a page. */
const maxRequests = 10;

type State = Listing<StoredRecord, SearchPage> & { busy?: boolean };

/** Fills one page of a search at a time, and shows matches as they arrive. */
export function useSearch(path: string): State {
  const pager = usePager(path);
  const { cursor } = pager;
  const id = `${useStore(revision)} ${cursor} ${path}`;
  const [state, setState] = useState<State & { id?: string }>({});
  useEffect(() => {
    const stop = new AbortController();
    let data: SearchPage | undefined;
    const load = async () => {
      for (let n = 1, busy = true; busy; n++) {
        const items = data?.items ?? [];
        const params = { limit: pageSize - items.length, cursor: data?.next ?? cursor };
        const signal = AbortSignal.any([stop.signal, AbortSignal.timeout(30_000)]);
        const page: SearchPage = await (await request(withQuery(path, params), { signal })).json();
        if (stop.signal.aborted) return;
        const searched = (data?.searched ?? 0) + page.searched;
        data = { ...page, items: [...items, ...page.items], searched };
        busy = Boolean(data.next) && data.items.length < pageSize && n < maxRequests;
        setState({ id, data, busy });
      }
    };
    load().catch((error) => stop.signal.aborted || setState({ id, data, error: toError(error) }));
    return () => stop.abort();
  }, [id, path, cursor]);
  return { ...(state.id === id ? state : { busy: true }), pager };
}
