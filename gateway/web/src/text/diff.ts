// SPDX-License-Identifier: Apache-2.0

export interface DiffLine {
  change: "same" | "added" | "removed";
  text: string;
}

/** Bounds the table of a comparison. Beyond it, the differing middle counts as replaced. */
const maxCells = 4_000_000;

const mark = (change: DiffLine["change"], lines: string[]) =>
  lines.map((text) => ({ change, text }));

/** Compares two texts by their longest common sequence of lines. */
export function diffLines(before: string[], after: string[]): DiffLine[] {
  const shorter = Math.min(before.length, after.length);
  let head = 0;
  while (head < shorter && before[head] === after[head]) head++;
  let tail = 0;
  while (tail < shorter - head && before.at(-1 - tail) === after.at(-1 - tail)) tail++;
  const middle = (lines: string[]) => lines.slice(head, lines.length - tail);
  return mark("same", after.slice(0, head)).concat(
    diffMiddle(middle(before), middle(after)),
    mark("same", after.slice(after.length - tail)),
  );
}

function diffMiddle(before: string[], after: string[]): DiffLine[] {
  const width = after.length + 1;
  if ((before.length + 1) * width > maxCells)
    return mark("removed", before).concat(mark("added", after));
  // The number of lines that before[i..] and after[j..] have in common.
  const table = new Uint16Array((before.length + 1) * width);
  const common = (i: number, j: number) => table[i * width + j] ?? 0;
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      table[i * width + j] =
        before[i] === after[j]
          ? common(i + 1, j + 1) + 1
          : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const lines: DiffLine[] = [];
  let [i, j] = [0, 0];
  while (i < before.length && j < after.length) {
    if (before[i] === after[j]) {
      lines.push({ change: "same", text: before[i++] ?? "" });
      j++;
    } else if (common(i + 1, j) >= common(i, j + 1)) {
      lines.push({ change: "removed", text: before[i++] ?? "" });
    } else {
      lines.push({ change: "added", text: after[j++] ?? "" });
    }
  }
  return lines.concat(mark("removed", before.slice(i)), mark("added", after.slice(j)));
}
