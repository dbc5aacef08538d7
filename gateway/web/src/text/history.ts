// SPDX-License-Identifier: Apache-2.0

import type { History, Stuck } from "../api/types";
import { clock, listSome } from "./format";

/** A pause of more than this many seconds separates two periods of growth. */
const quietSeconds = 60;

/** Reports whether the control plane keeps the history of a log or a consumer. */
export const isKept = (history?: History) => Boolean(history && !history.omitted_beyond);

/** Returns the times of a history in Unix seconds, and its series by name. */
export function timelineOf(history?: History) {
  const of = (name: string) => history?.series[name] ?? [];
  const length = Object.values(history?.series ?? {})[0]?.length ?? 0;
  const end = Date.parse(history?.end ?? "") / 1000;
  const step = history?.step_seconds ?? 0;
  return { times: Array.from({ length }, (_, i) => end - (length - 1 - i) * step), of };
}

/** Returns the latest period in which a series has grown, in Unix seconds, and by how much. */
export function latestGrowth(history: History | undefined, name: string) {
  const { times, of } = timelineOf(history);
  let period: { from: number; to: number; added: number } | undefined;
  let before: number | undefined;
  for (const [i, value] of of(name).entries()) {
    if (value === null) continue;
    const time = times[i] ?? 0;
    if (before !== undefined && value > before) {
      if (!period || time - period.to > quietSeconds) period = { from: time, to: time, added: 0 };
      period.to = time;
      period.added += value - before;
    }
    before = value;
  }
  return period;
}

/** Returns a local time of day, with the date unless it is today. */
export function timeOfDay(time: Date) {
  const today = time.toDateString() === new Date().toDateString();
  return today ? clock(time) : `${time.toDateString().slice(4)} ${clock(time)}`;
}

export const stuckSince = (stuck: Stuck) =>
  `since ${timeOfDay(new Date(stuck.since))}${stuck.may_be_earlier ? " or earlier" : ""}`;

/** Says in a few words why a consumer of a kind is stuck. */
export function stuckCause({ reason, shards = [] }: Stuck, kind: string): string {
  const noun = `${kind === "kafka" ? "partition" : "shard"}${shards.length > 1 ? "s" : ""}`;
  const where = shards.length > 0 ? ` in ${noun} ${listSome(shards.map(String))}` : "";
  switch (reason) {
    case "no_consumer":
      return kind === "group" ? "Messages wait, and no worker is connected" : `No reader${where}`;
    case "hung_job":
      return `A job${where} is in flight and does not finish`;
    case "dead_letter_limit":
      return "Delivery has stopped at the limit of dead letters";
    case "keys_fill_memory":
      return "Keys that must wait fill the group's memory, so other keys wait too";
    default:
      return kind === "group"
        ? "Workers are connected, and finish nothing"
        : `The reader is connected, and does not advance${where}`;
  }
}
