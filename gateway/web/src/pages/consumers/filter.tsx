// SPDX-License-Identifier: Apache-2.0

import type { KeyFilter } from "../../api/types";
import { filterLists, formatPart, formatParts, parseParts } from "../../text/filters";
import { capitalize } from "../../text/format";
import { Field, type Fields } from "../../ui/form";
import { Facts } from "../../ui/layout";

/** The parts of a group's filter. */
export function FilterFacts({ filter }: { filter: KeyFilter }) {
  const facts = filterLists
    .filter((list) => filter[list]?.length)
    .map((list) => [
      capitalize(list),
      filter[list]?.map((part, i) => (
        <code key={i} class="part">
          {formatPart(part)}
        </code>
      )),
    ]);
  return <Facts facts={Object.fromEntries(facts)} />;
}

/** The form fields "keys", "prefixes" and "patterns". */
export function FilterFields({ initial }: { initial?: KeyFilter }) {
  return (
    <>
      <div class="fields">
        {filterLists.map((list) => (
          <Field
            key={list}
            label={capitalize(list)}
            name={list}
            rows={3}
            initial={formatParts(initial?.[list])}
          />
        ))}
      </div>
      <small>
        The group's filter, one per line. The group receives the messages whose key matches any
        line, or every message if there is none. A line in double quotes is a JSON string.
      </small>
    </>
  );
}

/** Returns the lists that differ from those with which FilterFields started. */
export function editedLists(fields: Fields, initial?: KeyFilter): KeyFilter {
  const edited: KeyFilter = {};
  for (const list of filterLists) {
    const parts = parseParts(fields(list));
    if (formatParts(parts) !== formatParts(initial?.[list])) edited[list] = parts;
  }
  return edited;
}
