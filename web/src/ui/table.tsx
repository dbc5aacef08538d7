// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import type { Listing } from "../hooks/query";
import { count } from "../text/format";
import { Empty, Progress } from "./feedback";

export interface Column<T> {
  title: string;
  cell(item: T): ComponentChildren;
  /** A fill column takes the remaining width and is clipped to it. A prose column wraps. */
  kind?: "number" | "fill" | "prose" | "actions";
  /** Whether narrow screens leave the column out. */
  minor?: boolean;
}

interface Props<T> {
  listing: Listing<T>;
  columns: (Column<T> | false)[];
  id(item: T): string | number;
  empty: ComponentChildren;
}

const classOf = <T,>({ kind, minor }: Column<T>) => `${kind ?? ""} ${minor ? "minor" : ""}`;

/** A listing with its loading, error and empty states. */
export function Table<T>({ listing, columns, id, empty }: Props<T>) {
  const items = listing.data?.items ?? [];
  const shown = columns.filter((column) => column !== false);
  return (
    <>
      <Progress query={listing} />
      {listing.data &&
        items.length === 0 &&
        (listing.pager?.index ? <Empty title="No further results" /> : empty)}
      {items.length > 0 && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it
        <div class="scroller" tabIndex={0}>
          <table>
            <thead>
              <tr>
                {shown.map((c) => (
                  <th key={c.title} class={classOf(c)}>
                    <span>{c.title}</span>
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {items.map((item) => (
                <tr key={id(item)}>
                  {shown.map((c) => (
                    <td key={c.title} class={classOf(c)}>
                      {c.cell(item)}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
      <Pagination listing={listing} />
    </>
  );
}

function Pagination({ listing: { data, pager } }: { listing: Listing<unknown> }) {
  const next = data?.next;
  if (!pager || (pager.index === 0 && !next)) return null;
  // A disabled button would lose the focus while the next page loads.
  return (
    <footer>
      <span class="muted">
        Page {pager.index + 1}
        {data?.total !== undefined && ` · ${count(data.total)} in total`}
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
