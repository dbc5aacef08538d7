// SPDX-License-Identifier: Apache-2.0

// An editor reads its resource again before it saves, and passes the fields that it will write to a
// guard. It then overwrites no value that the user has not seen.

import { createContext } from "preact";
import { useContext } from "preact/hooks";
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

/** The values that a dialog's conflicts have reported, by label. */
export const Reported = createContext<ReadonlyMap<string, string>>(new Map());

/** Returns a guard that knows what has been reported, and passes that to report with each addition. */
export function guardOf(
  reported: ReadonlyMap<string, string>,
  report: (values: ReadonlyMap<string, string>) => void,
): Guard {
  return (edits) => {
    const changed = edits.filter((e) => e.current !== (reported.get(e.label) ?? e.shown));
    if (changed.length === 0) return;
    report(new Map([...reported, ...changed.map((e) => [e.label, e.current] as const)]));
    throw new Conflict(changed);
  };
}

/** Updates the values with which an editor opened. It must describe what a save keeps with these. */
export function useCurrent<T extends Record<string, string>>(shown: T): T {
  return { ...shown, ...Object.fromEntries(useContext(Reported)) };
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
