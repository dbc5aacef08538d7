// SPDX-License-Identifier: Apache-2.0

import type { KeyFilter } from "../api/types";
import { filterLists, formatPart } from "./filters";

// The servers have the same rules, in wire/control/name.go.

const singular = { keys: "key", prefixes: "prefix", patterns: "pattern" };

/** Returns a * anywhere, or else a wildcard that is a whole word and has no effect in the list. */
function falseWildcard(text: string, list: keyof KeyFilter): string | undefined {
  if (text.includes("*")) return "*";
  const ordinary = list === "patterns" && isPattern(text) ? [">"] : [">", "#", "+"];
  return text.split(/[/.]/).find((word) => ordinary.includes(word));
}

const isPattern = (text: string) =>
  text
    .split("/")
    .every(
      (level, i, all) =>
        level === "+" || (level === "#" ? i === all.length - 1 : !/[+#]/.test(level)),
    );

/** Suggests a part that selects what another system would select by text. */
function rewrite(text: string): string {
  const pattern = text.replace(/\*\*|>/g, "#").replaceAll("*", "+");
  if (isPattern(pattern)) return `Did you mean the pattern "${formatPart(pattern)}"?`;
  // Keys with dots have only one level, so no pattern can select among them.
  const [, prefix] = /^([^+#]+)[+#]+$/.exec(pattern) ?? [];
  if (prefix) return `Did you mean the prefix "${formatPart(prefix)}"?`;
  return "A pattern separates levels with /, where + matches one level and a final # the rest.";
}

/** Describes each part of a filter that seems to use a wildcard which is none there. */
export const wildcardWarnings = (filter: KeyFilter): string[] =>
  filterLists.flatMap((list) =>
    (filter[list] ?? []).flatMap((text) => {
      const character = falseWildcard(text, list);
      if (!character) return [];
      return `In the ${singular[list]} "${formatPart(text)}", ${character} is not a wildcard. ${rewrite(text)}`;
    }),
  );
