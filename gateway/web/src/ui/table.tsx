// SPDX-License-Identifier: Apache-2.0

import { ArrowDown, ArrowUp } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { setParams } from "../hooks/browser";
import type { Listing } from "../hooks/query";
import { Store, useStore } from "../hooks/store";
import { count } from "../text/format";
import { Empty, Progress } from "./feedback";

export interface Column<T> {
  title: string;
  cell(item: T): ComponentChildren;
  /** A fill column takes the remaining width and is clipped to it. A prose column wraps. */
  kind?: "number" | "fill" | "prose" | "actions";
  /** Whether a compact table leaves the column out. */
  minor?: boolean;
  /** Whether a compact table shows its cells inside those of the fill column, or else of the first. */
  folds?: boolean | "titled";
  /** The value of the parameter "sort" that the heading sets. Numbers sort largest first. */
  sort?: string;
}

interface Props<T> {
  listing: Listing<T>;
  columns: (Column<T> | false)[];
  id(item: T): string | number;
  empty: ComponentChildren;
  /** The current order, if the columns can be sorted. */
  sort?: string;
  /** Replaces the total in the footer. */
  note?: string;
}

const narrowScreen = matchMedia("(width < 800px)");
const isNarrow = new Store(narrowScreen.matches);
narrowScreen.addEventListener("change", () => isNarrow.set(narrowScreen.matches));

/**
 * Reports whether a table must be compact: on a phone, and wherever its columns would push its names
 * or actions out of view. The width that they need depends on the rows, so it is measured.
 */
function useCompact(scroller: { current: HTMLElement | null }, hasRows: boolean) {
  const narrow = useStore(isNarrow);
  const [width, setWidth] = useState(0);
  const [needed, setNeeded] = useState(0);
  const compact = narrow || width < needed;
  useLayoutEffect(() => {
    const element = hasRows && scroller.current;
    if (!element) return;
    // A change of layout inside the observer's callback would be reported as an error.
    const observer = new ResizeObserver(() =>
      requestAnimationFrame(() => setWidth(element.clientWidth)),
    );
    observer.observe(element);
    return () => observer.disconnect();
  }, [scroller, hasRows]);
  useLayoutEffect(() => {
    const element = scroller.current;
    if (compact || !element || element.scrollWidth <= element.clientWidth) return;
    setWidth(element.clientWidth);
    setNeeded(element.scrollWidth);
  });
  return compact;
}

const classOf = <T,>({ kind, minor }: Column<T>) => `${kind ?? ""} ${minor ? "minor" : ""}`;

function Heading<T>({ column, sort }: { column: Column<T>; sort?: string }) {
  const { title, kind, sort: own } = column;
  if (!sort || !own)
    return (
      <th class={classOf(column)}>
        <span>{title}</span>
      </th>
    );
  const order = kind === "number" ? "descending" : "ascending";
  return (
    <th class={classOf(column)} aria-sort={own === sort ? order : undefined}>
      <button type="button" class="sort" onClick={() => setParams({ sort: own })}>
        {title}
        {kind === "number" ? <ArrowDown /> : <ArrowUp />}
      </button>
    </th>
  );
}

/** A listing with its loading, error and empty states. */
export function Table<T>({ listing, columns, id, empty, sort, note }: Props<T>) {
  // A sortable table keeps its rows while others load, or its heading would lose the focus.
  const previous = useRef<T[]>([]);
  const waiting = Boolean(sort) && !listing.data && !listing.error && previous.current.length > 0;
  const items = waiting ? previous.current : (listing.data?.items ?? []);
  previous.current = items;
  const scroller = useRef<HTMLDivElement>(null);
  const compact = useCompact(scroller, items.length > 0);
  const all = columns.filter((column) => column !== false);
  const folded = all.filter((column) => compact && column.folds);
  const shown = all.filter((column) => !folded.includes(column));
  const host = shown.find((column) => column.kind === "fill") ?? shown[0];
  return (
    <>
      {!waiting && <Progress query={listing} />}
      {listing.data &&
        items.length === 0 &&
        (listing.pager?.index && !note ? <Empty title="No further results" /> : empty)}
      {items.length > 0 && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
        <div class={compact ? "scroller compact" : "scroller"} ref={scroller} tabIndex={0}>
          <table aria-busy={waiting}>
            <thead>
              <tr>
                {shown.map((c) => (
                  <Heading key={c.title} column={c} sort={sort} />
                ))}
              </tr>
            </thead>
            <tbody>
              {items.map((item) => (
                <tr key={id(item)}>
                  {shown.map((c) => (
                    <td key={c.title} class={classOf(c)}>
                      {c.cell(item)}
                      {c === host &&
                        folded.map((f) => (
                          <div key={f.title} class="folded">
                            {f.folds === "titled" && <span class="muted">{f.title} </span>}
                            {f.cell(item)}
                          </div>
                        ))}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <Pagination listing={listing} note={note} />
    </>
  );
}

function Pagination({
  listing: { data, pager },
  note,
}: {
  listing: Listing<unknown>;
  note?: string;
}) {
  const next = data?.next;
  if (!pager || (pager.index === 0 && !next && !note)) return null;
  // A disabled button would lose the focus while the next page loads.
  return (
    <footer>
      <span class="muted">
        Page {pager.index + 1}
        {data?.total !== undefined && ` · ${count(data.total)} in total`}
        {note && ` · ${note}`}
      </span>
      <div class="row">
        <button type="button" aria-disabled={pager.index === 0} onClick={pager.back}>
          Previous
        </button>
        <button type="button" aria-disabled={!next} onClick={() => next && pager.forward(next)}>
          Next
        </button>
      </div>
    </footer>
  );
}
