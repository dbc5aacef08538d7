// SPDX-License-Identifier: Apache-2.0

import type { KafkaOffset } from "../api/types";
import { sum } from "./format";

/** Identifies a partition among the offsets of one Kafka group. */
export const idOf = (o: KafkaOffset) => `${o.log}/${o.shard}`;

/** A commit's position in records. A restore skips far more offsets than a log has records. */
const recordsBefore = (o?: KafkaOffset) =>
  o?.offset === undefined ? undefined : o.offset - (o.skipped_offsets ?? 0);

/** The group's position among the stored records. It is comparable only within one partition. */
const firstUnread = (o?: KafkaOffset) =>
  o?.latest === undefined || o.lag === undefined ? undefined : o.latest - o.lag;

/** Returns how many records a reset moves a partition forwards. Without a commit, all are unread. */
function moveOf(before: KafkaOffset | undefined, after: KafkaOffset) {
  const [from, to] = [recordsBefore(before), recordsBefore(after)];
  if (to === undefined) return 0;
  if (from === undefined) return Math.max((before?.uncommitted ?? 0) - (after.lag ?? 0), 0);
  // A commit can be older than the oldest record. The lag omits the deleted records in between.
  const [readFrom, readTo] = [firstUnread(before), firstUnread(after)];
  return readFrom === undefined || readTo === undefined ? to - from : readTo - readFrom;
}

/** Counts the records that a reset of a Kafka group skips, and those that it repeats. */
export function resetEffect(before: KafkaOffset[], after: KafkaOffset[]) {
  const partitions = new Map(before.map((o) => [idOf(o), o]));
  const moves = after.map((o) => moveOf(partitions.get(idOf(o)), o));
  return {
    skipped: sum(moves, (n) => Math.max(n, 0)),
    repeated: sum(moves, (n) => Math.max(-n, 0)),
  };
}

/** Returns the commits that a reset of a Kafka group makes or changes. */
export function changedOffsets(before: KafkaOffset[], after: KafkaOffset[]) {
  const committed = new Map(before.map((o) => [idOf(o), o.offset]));
  return after.filter((o) => o.offset !== undefined && o.offset !== committed.get(idOf(o)));
}
