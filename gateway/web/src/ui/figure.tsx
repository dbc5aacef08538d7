// SPDX-License-Identifier: Apache-2.0

import type { Measured } from "../api/types";
import { count } from "../text/format";

interface FigureProps {
  of?: Measured;
  value?: number;
  /** The value may include skipped offsets, expired messages, or those that no filter selects. */
  upperBound?: boolean;
  format(value?: number): string;
}

/** A measured value, marked if it is old or only a bound. */
export function Figure({ of, value, upperBound, format }: FigureProps) {
  if (upperBound) {
    const note =
      "May include skipped offsets, or messages that are yet to be filtered or removed as expired.";
    const mark = of?.state === "current" ? "≤" : "≈";
    return (
      <span title={of?.reason ?? note}>
        {mark} {format(value)}
      </span>
    );
  }
  if (of?.state === "current" && value !== undefined)
    return <span class={value ? "" : "muted"}>{format(value)}</span>;
  const marks = { current: "", unknown: "", partial: "≥ ", stale: "≈ " };
  return (
    <span class="muted" title={of?.reason}>
      {of && value !== undefined && marks[of.state]}
      {format(value)}
    </span>
  );
}

/** A count that the brokers have not finished. */
export function Estimate({ value }: { value: number }) {
  return <span title="The messages are still being counted.">≈ {count(value)}</span>;
}

/** The share of a limit that is used. */
export function Meter({ used, limit }: { used: number; limit: number }) {
  const share = used / limit;
  const tone = share >= 1 ? "bad" : "warn";
  return (
    <span class={`meter ${share < 0.8 ? "good" : tone}`}>
      <span class="track">
        <i style={{ width: `${Math.min(share, 1) * 100}%` }} />
      </span>
      {Math.floor(share * 100)}%
    </span>
  );
}

/** A small plot of recent values, from zero to their maximum. */
export function Trend({ values: withGaps }: { values: (number | null)[] }) {
  const values = withGaps.filter((value) => value !== null);
  const [first = 0, last = 0] = [values[0], values.at(-1)];
  const top = Math.max(...values, 1);
  const shown = values.length === 1 ? [first, last] : values;
  const points = shown.map((v, i) => `${1 + (78 * i) / (shown.length - 1)},${19 - (18 * v) / top}`);
  const line = values.length > 0 ? points.join(" ") : "1,20";
  const change = last < first ? "falling" : "rising";
  return (
    <svg
      class="trend"
      viewBox="0 0 80 20"
      role="img"
      aria-label={last === first ? "steady" : change}
    >
      <polygon points={`1,20 ${line} 79,20`} />
      <polyline points={line} />
    </svg>
  );
}
