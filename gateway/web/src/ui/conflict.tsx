// SPDX-License-Identifier: Apache-2.0

// An editor reads its resource again before it saves, and passes the fields that it will write to a
// guard. It then overwrites no value that the user has not seen.

import { escapeControls } from "../text/bytes";
import { Facts } from "./layout";

/** A field that an editor will write. Equal values must have equal texts. */
export interface Edit {
  label: string;
  /** The value with which the editor opened. */
  shown: string;
  /** The value that is stored now. */
  current: string;
}

export class Conflict extends Error {
  constructor(readonly edits: Edit[]) {
    super(
      "somebody else has changed this since you opened the dialog, so nothing was saved. " +
        "Submit again to replace their change with yours",
    );
  }
}

/** Throws a Conflict if a field's current value is new to the user. It reports each value once. */
export type Guard = (edits: Edit[]) => void;

export function newGuard(): Guard {
  const reported = new Map<string, string>();
  return (edits) => {
    const changed = edits.filter((e) => e.current !== (reported.get(e.label) ?? e.shown));
    for (const e of changed) reported.set(e.label, e.current);
    if (changed.length > 0) throw new Conflict(changed);
  };
}

/** A longer value would push the form's button far out of view. */
const maxShown = 2000;

export function TheirValues({ conflict }: { conflict: Conflict }) {
  const facts = conflict.edits.map(({ label, current }) => [
    `${label} is now`,
    <code key={label} class="part">
      {escapeControls(current.slice(0, maxShown)) || "(empty)"}
      {current.length > maxShown && "…"}
    </code>,
  ]);
  return <Facts facts={Object.fromEntries(facts)} />;
}
