// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { parseCount, parseTime } from "../text/units";
import { Field, type Fields } from "./form";

export type Position =
  | { kind: "earliest" | "latest" }
  | { kind: "time"; time: string }
  | { kind: "offset"; shard: number; offset: number };

const choices = { earliest: "The start", latest: "The end", time: "A time", offset: "An offset" };

/** The fields for a position in a log, which positionOf reads. */
export function PositionFields({ label, kinds }: { label: string; kinds: Position["kind"][] }) {
  const options = kinds.map((kind) => choices[kind]);
  const [chosen, choose] = useState(options[0]);
  return (
    <>
      <Field
        label={label}
        name="position"
        options={options}
        onInput={(e) => choose(e.currentTarget.value)}
      />
      {chosen === choices.time && (
        <Field
          label="Time"
          name="time"
          required
          hint="An age such as -15m, or a local time such as 2026-01-31 12:00"
        />
      )}
      {chosen === choices.offset && (
        <div class="fields">
          <Field label="Shard" name="shard" initial="0" required pattern="[0-9]{1,4}" />
          <Field label="Offset" name="offset" required />
        </div>
      )}
    </>
  );
}

/** Refuses a time in the future: it would include arrivals that no review has counted. */
function pastTime(text: string): string {
  const time = parseTime(text);
  if (Date.parse(time) > Date.now())
    throw new Error(
      `time "${text}" is in the future: enter an earlier one, or choose "${choices.latest}"`,
    );
  return time;
}

export function positionOf(fields: Fields): Position {
  switch (fields("position")) {
    case choices.time:
      return { kind: "time", time: pastTime(fields("time")) };
    case choices.offset:
      return {
        kind: "offset",
        shard: Number(fields("shard")),
        offset: parseCount(fields("offset")),
      };
    default:
      return { kind: fields("position") === choices.latest ? "latest" : "earliest" };
  }
}

/** Returns a position as the API takes it. */
export function formatPosition(p: Position): string {
  if (p.kind === "offset") return `${p.shard}/${p.offset}`;
  return p.kind === "time" ? p.time : p.kind;
}

export function describePosition(p: Position): string {
  if (p.kind === "offset") return `offset ${p.offset} of shard ${p.shard}`;
  if (p.kind !== "time") return choices[p.kind].toLowerCase();
  return new Date(p.time).toLocaleString("en", {
    dateStyle: "medium",
    timeStyle: "long",
    hour12: false,
  });
}
