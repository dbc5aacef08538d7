// SPDX-License-Identifier: Apache-2.0

import { get, logPath, may, send, withQuery } from "../../api/client";
import { session } from "../../api/session";
import type { Group, Log, Page } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery } from "../../hooks/query";
import { useStore } from "../../hooks/store";
import { hasParts } from "../../text/filters";
import { count, plural } from "../../text/format";
import { Action, type Review } from "../../ui/dialog";
import { Warning } from "../../ui/feedback";
import type { Fields } from "../../ui/form";
import {
  describePosition,
  formatPosition,
  type Position,
  PositionFields,
  positionOf,
} from "../../ui/position";

/** Names a group or subscription, and its log in full. */
interface Target {
  log: string;
  name: string;
}

export const groupsPath = (log: { log: string }) => `${logPath(log, "logs")}/groups`;
export const groupPath = (log: { log: string }, group: string) =>
  `${groupsPath(log)}/${encodeURIComponent(group)}`;
/** The path of a patch. The gateway serves it below "queues", whatever the log's kind. */
export const settingsPath = (log: { log: string }, group: string) =>
  `${logPath(log, "queues")}/groups/${encodeURIComponent(group)}/settings`;

export const lagOf = (g: Group) => g.ready + g.in_flight + g.delayed;

/** Without a filter, an estimate is uncertain only about which of the messages are delayed. */
export const isLagExact = (g: Group) => g.exact || !hasParts(g.settings.filter);

export function PauseGroup({ log, name, paused }: Target & { paused?: boolean }) {
  const run = async () => {
    await send("POST", `${groupPath({ log }, name)}/${paused ? "resume" : "pause"}`);
    return `${paused ? "Resumed" : "Paused"} ${name}`;
  };
  const verb = paused ? "Resume" : "Pause";
  return (
    <Action label={verb} title={`${verb} group ${name}`} run={run}>
      <p>
        This {paused ? "restarts" : "stops"} deliveries from {realName(log)} to the consumers of{" "}
        {name}.
      </p>
    </Action>
  );
}

function seekWarnings(group: Group, to: Position, queue: boolean): Review["warnings"] {
  const final = queue ? " The queue may then delete them. This cannot be undone." : "";
  const skipped = `will count as settled, and this group will not receive them.${final}`;
  const waiting = plural(lagOf(group), "waiting message");
  const selected = hasParts(group.settings.filter) ? " if they match the group's filter" : "";
  const repeated = `will be delivered${selected}, including settled ones and dead letters.`;
  switch (to.kind) {
    case "earliest":
      return [`All stored messages ${repeated}`];
    case "latest":
      return [`${isLagExact(group) ? "" : "Up to "}${waiting} ${skipped}`];
    case "time":
      return [
        `Those of the ${waiting} that were stored before that time ${skipped}`,
        `Later messages ${repeated}`,
      ];
    case "offset": {
      const shard = group.shards.find((s) => s.shard === to.shard);
      if (!shard) throw new Error(`shard ${to.shard} does not exist`);
      if (to.offset < shard.earliest || to.offset > shard.latest)
        throw new Error(`shard ${to.shard} has offsets ${shard.earliest} to ${shard.latest}`);
      return [
        to.offset > shard.next &&
          `Up to ${plural(Math.min(to.offset - shard.next, lagOf(group)), "earlier message")} ${skipped}`,
        to.offset < shard.latest && `${laterMessages(shard.latest - to.offset)} ${repeated}`,
      ];
    }
  }
}

/** A range of more offsets than this has the skip of a restore, and so is no useful bound. */
const maxCounted = 2 ** 40;

function laterMessages(offsets: number) {
  return offsets > maxCounted ? "Later messages" : `Up to ${plural(offsets, "later message")}`;
}

export function SeekGroup({ log, name, queue }: Target & { queue: boolean }) {
  const path = groupPath({ log }, name);
  const review = async (fields: Fields): Promise<Review> => {
    const to = positionOf(fields);
    const group = await get<Group>(path);
    // The counted ends spare the messages that are pushed during the review.
    const positions =
      to.kind === "latest"
        ? group.shards.map((s) => `${s.shard}/${s.latest}`)
        : [formatPosition(to)];
    return {
      summary: (
        <p>
          This moves {name} to {describePosition(to)} in {realName(log)}. Its totals restart, and
          consumers lose the messages that they hold.
        </p>
      ),
      warnings: seekWarnings(group, to, queue),
      confirm: "Seek",
      run: async () => {
        for (const position of positions) await send("POST", `${path}/seek`, { to: position });
        return `Moved ${name}`;
      },
    };
  };
  return (
    <Action label="Seek" title={`Seek group ${name}`} confirm="Review" run={review}>
      <PositionFields label="Move to" kinds={["earliest", "latest", "time", "offset"]} />
    </Action>
  );
}

/** Without lag, the confirmation gives no figures. */
export function DeleteGroup({
  log,
  name,
  lag,
  dead,
  queue,
}: Target & { lag?: number; dead?: number; queue: boolean }) {
  const run = () => send("DELETE", groupPath({ log }, name)).then(() => `Deleted ${name}`);
  return (
    <Action label="Delete" title={`Delete group ${name}`} tone="danger" run={run}>
      <p>
        This deletes {name} from {realName(log)} and ends its consumers.
      </p>
      <Warning>
        The group loses its position,{" "}
        {lag === undefined
          ? "its waiting messages and its dead letters"
          : `${plural(lag, "waiting message")} and ${plural(dead ?? 0, "dead letter")}`}
        .{queue && " The queue may then delete the messages that its other groups have settled."}{" "}
        This cannot be undone.
      </Warning>
    </Action>
  );
}

/** Reports whether the caller may delete a subscription: as its log's manager, or under its name. */
function useMayDelete({ log, name }: Target) {
  const { caller } = useStore(session);
  const certain = caller?.operator || caller?.name === name;
  const logs = useQuery<Page<Log>>(certain ? undefined : withQuery("/v1/logs", { log }), 60_000);
  return certain || logs.data?.items?.some((l) => l.log === log && may(l, "manage"));
}

export function DeleteSubscription({ log, name, lag }: Target & { lag?: number }) {
  if (!useMayDelete({ log, name })) return null;
  const path = `${logPath({ log }, "logs")}/cursors/${encodeURIComponent(name)}`;
  const run = () => send("DELETE", path).then(() => `Deleted ${name}`);
  return (
    <Action label="Delete" title={`Delete subscription ${name}`} tone="danger" run={run}>
      <p>
        This deletes {name} from {realName(log)} and ends its reader. The records stay.
      </p>
      <Warning>
        Its position in every shard is lost{lag ? `, with ${count(lag)} unread` : ""}. This cannot
        be undone.
      </Warning>
    </Action>
  );
}
