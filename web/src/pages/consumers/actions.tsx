// SPDX-License-Identifier: Apache-2.0

import { get, logPath, send } from "../../api/client";
import type { Group, KeyFilter } from "../../api/types";
import { realName } from "../../hooks/names";
import { hasParts } from "../../text/filters";
import { count, plural } from "../../text/format";
import { splitList } from "../../text/grants";
import { parseCount } from "../../text/units";
import { wildcardWarnings } from "../../text/wildcards";
import { Action, type Review } from "../../ui/dialog";
import { Warning } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import {
  describePosition,
  formatPosition,
  type Position,
  PositionFields,
  positionOf,
} from "../../ui/position";
import { editedLists, FilterFacts, FilterFields } from "./filter";

/** Names a group or subscription, and its log in full. */
interface Target {
  log: string;
  name: string;
}

export const groupsPath = (log: { log: string }) => `${logPath(log, "logs")}/groups`;
export const groupPath = (log: { log: string }, group: string) =>
  `${groupsPath(log)}/${encodeURIComponent(group)}`;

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
  const repeated = "will be delivered, including settled ones and dead letters.";
  switch (to.kind) {
    case "earliest":
      return [`All stored messages ${repeated}`];
    case "latest":
      return [`${isLagExact(group) ? "" : "Up to "}${waiting} ${skipped}`];
    case "time":
      return [`Earlier messages, of ${waiting}, ${skipped}`, `Later messages ${repeated}`];
    case "offset": {
      const shard = group.shards.find((s) => s.shard === to.shard);
      if (!shard) throw new Error(`shard ${to.shard} does not exist`);
      if (to.offset < shard.earliest || to.offset > shard.latest)
        throw new Error(`shard ${to.shard} has offsets ${shard.earliest} to ${shard.latest}`);
      return [
        to.offset > shard.next &&
          `Up to ${plural(to.offset - shard.next, "earlier message")} ${skipped}`,
        to.offset < shard.latest &&
          `Up to ${plural(shard.latest - to.offset, "later message")} ${repeated}`,
      ];
    }
  }
}

export function SeekGroup({ log, name, queue }: Target & { queue: boolean }) {
  const path = groupPath({ log }, name);
  const review = async (fields: Fields): Promise<Review> => {
    const to = positionOf(fields);
    return {
      summary: (
        <p>
          This moves {name} to {describePosition(to)} in {realName(log)}. Its totals restart, and
          consumers lose the messages that they hold.
        </p>
      ),
      warnings: seekWarnings(await get<Group>(path), to, queue),
      confirm: "Seek",
      run: () =>
        send("POST", `${path}/seek`, { to: formatPosition(to) }).then(() => `Moved ${name}`),
    };
  };
  return (
    <Action label="Seek" title={`Seek group ${name}`} confirm="Review" run={review}>
      <PositionFields label="Move to" kinds={["earliest", "latest", "time", "offset"]} />
    </Action>
  );
}

export function EditGroup({ log, group: { name, settings } }: { log: string; group: Group }) {
  const path = groupPath({ log }, name);
  const initial = {
    wait: settings.ack_wait ?? "",
    attempts: String(settings.max_attempts ?? 0),
    backoff: settings.backoff?.join(", ") ?? "",
  };
  const save = async (fields: Fields, filter?: KeyFilter) => {
    const edited = (field: keyof typeof initial) => fields(field) !== initial[field];
    // The request replaces all settings, so those that were not edited get their current values.
    await send("PUT", `${path}/settings`, {
      ...(await get<Group>(path)).settings,
      ...(edited("wait") && { ack_wait: fields("wait").trim() }),
      ...(edited("attempts") && { max_attempts: parseCount(fields("attempts")) }),
      ...(edited("backoff") && { backoff: splitList(fields("backoff")) }),
      filter, // the exception: if it is omitted, the group keeps its own
    });
    return `Saved the settings of ${name}`;
  };
  const run = async (fields: Fields): Promise<string | Review> => {
    const lists = editedLists(fields, settings.filter);
    if (Object.keys(lists).length === 0) return save(fields);
    const filter = { ...(await get<Group>(path)).settings.filter, ...lists };
    const selects = hasParts(filter);
    return {
      summary: (
        <>
          <p>
            From its current position on, {name} will receive{" "}
            {selects ? "only the messages whose key matches this filter." : "every message."} To
            apply the change to earlier messages, seek afterwards.
          </p>
          {selects && <FilterFacts filter={filter} />}
        </>
      ),
      warnings: [
        selects
          ? "The group will skip all other messages, including waiting ones."
          : "The group's consumers will get the messages of every key.",
        ...wildcardWarnings(lists),
      ],
      confirm: selects ? "Change filter" : "Remove filter",
      run: () => save(fields, filter),
    };
  };
  return (
    <Action label="Edit" title={`Edit group ${name}`} confirm="Save" run={run}>
      <div class="fields">
        <Field
          label="Ack wait"
          name="wait"
          initial={initial.wait}
          required
          hint="Time allowed to settle a message"
        />
        <Field
          label="Attempts"
          name="attempts"
          initial={initial.attempts}
          required
          hint="Before a dead letter; 0 for no limit"
        />
      </div>
      <Field
        label="Backoff"
        name="backoff"
        initial={initial.backoff}
        hint="Delays before each redelivery; the last one repeats. Empty restores the default"
      />
      <FilterFields initial={settings.filter} />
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

export function DeleteSubscription({ log, name, lag }: Target & { lag?: number }) {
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
