// SPDX-License-Identifier: Apache-2.0

import type { KafkaOffset } from "../api/types";
import { sum } from "./format";

/** Identifies a partition among the offsets of one Kafka group. */
export const idOf = (o: KafkaOffset) => `${o.log}/${o.shard}`;

/** A commit's position in records. A restore skips far more offsets than a log has records. */
const recordsBefore = (o?: KafkaOffset) =>
  o?.offset === undefined ? undefined : o.offset - (o.skipped_offsets ?? 0);

/** Counts the records that a reset of a Kafka group skips, and those that it repeats. */
export function resetEffect(before: KafkaOffset[], after: KafkaOffset[]) {
  const committed = new Map(before.map((o) => [idOf(o), o]));
  const moves = after.map((o) => {
    const [from, to] = [recordsBefore(committed.get(idOf(o))), recordsBefore(o)];
    return from === undefined || to === undefined ? 0 : to - from;
  });
  return {
    skipped: sum(moves, (n) => Math.max(n, 0)),
    repeated: sum(moves, (n) => Math.max(-n, 0)),
  };
}
