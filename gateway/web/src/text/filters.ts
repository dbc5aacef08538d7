// SPDX-License-Identifier: Apache-2.0

import type { KeyFilter } from "../api/types";
import { escapeControls } from "./bytes";
import { splitList } from "./grants";

export const filterLists = ["keys", "prefixes", "patterns"] as const;

/** A group whose filter was removed may have one without parts, which selects every message. */
export const hasParts = (filter?: KeyFilter) => filterLists.some((list) => filter?.[list]?.length);

/** Returns a key, prefix or pattern as one line. It is a JSON string if plain text would hide something. */
export function formatPart(part: string): string {
  const plain = escapeControls(part.trim()) === part && !part.startsWith('"');
  return plain ? part : escapeControls(JSON.stringify(part));
}

export const formatParts = (parts: string[] = []) => parts.map(formatPart).join("\n");

/** Reverses formatParts, ignoring blank lines and the space around a line. */
export function parseParts(text: string): string[] {
  return splitList(text, "\n").map((line) => {
    try {
      return line.startsWith('"') ? JSON.parse(line) : line;
    } catch {
      throw new Error(`filter line ${line}: it starts with a quote, so it must be a JSON string`);
    }
  });
}
