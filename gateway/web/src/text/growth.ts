// SPDX-License-Identifier: Apache-2.0

// What a log loses if it gets more shards. The CLI has the same texts and rules.

import type { Group } from "../api/types";
import { listSome } from "./format";

export const lossOfGrowth =
  "Keys move to other shards, so a key's order and a group's key limits do not hold across the change. " +
  "Conditions, counters, touches, watches and a named producer's records with a key are refused permanently. " +
  "A get by key can be refused once old records are deleted, and a repeated margay log replay duplicates records. " +
  "Order, priorities, atomic batches and AckAndPublish work only within a shard, a message's id needs its shard, " +
  "and the shards divide a group's throttle. Shards cannot be removed.";

/** Returns a warning for each loss that some of a queue's groups would have now. */
export function lossesOfGroups(groups: Group[], shards: number): string[] {
  const backlog = (g: Group) => g.ready + g.delayed;
  const warn = (affected: (g: Group) => unknown, loss: string, remedy: string) => {
    const names = groups.filter(affected).map((g) => g.name);
    return names.length > 0 ? [`In ${listSome(names)}, ${loss}. To avoid that, ${remedy}.`] : [];
  };
  return [
    ...warn(
      (g) => {
        const { order, throttle } = g.settings;
        const byKey = order === "key" || throttle?.key_max_running || throttle?.key_rate;
        return byKey && backlog(g) + g.in_flight > 0;
      },
      "a key's new messages can run before its unsettled ones, and beyond its limits",
      "stop the publishers and drain the groups",
    ),
    ...warn(
      (g) => (g.settings.throttle?.max_running || g.settings.throttle?.rate) && backlog(g) > 0,
      "the backlog stays in its shard, with only a part of the throttle",
      "drain the groups",
    ),
    ...warn(
      (g) => (g.settings.throttle?.max_running || shards) < shards,
      `${shards} messages can run at once, one in each shard`,
      "raise max_running",
    ),
  ];
}
