// SPDX-License-Identifier: Apache-2.0

import { get, send } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Group, Log, Page, Settings } from "../../api/types";
import { bytes, plural } from "../../text/format";
import { lossesOfGroups, lossOfGrowth } from "../../text/growth";
import { exactBytes, parseBytes, parseCount, seconds } from "../../text/units";
import type { Guard } from "../../ui/conflict";
import { Action, type Review } from "../../ui/dialog";
import { Field, type Fields } from "../../ui/form";
import { Facts } from "../../ui/layout";
import { groupsPath } from "../consumers/actions";

interface Setting {
  name: keyof Settings;
  label: string;
  /** The current value as the form shows it. Empty means unlimited. */
  initial: string;
  hint?: string;
  /** From the safest to the weakest. */
  options?: string[];
  parse?(text: string): string | number | boolean;
  /** Returns what a new value can lose. */
  risk?(text: string): string | false;
}

const limit = (duration?: string) => (duration === "0s" ? "" : (duration ?? ""));
const duration = (text: string) => text || "0s";

/** Reports whether a limit may have become tighter. 0 is no limit, and NaN could be any. */
const tightens = (before: number, after: number) => after !== 0 && !(before > 0 && after >= before);

function tombstones({ tombstone_retention: initial = "0s" }: Settings): Setting {
  return {
    name: "tombstone_retention",
    label: "Tombstone retention",
    initial,
    hint: "How long a deleted key's tombstone is kept",
    risk: (text) =>
      initial !== "0s" &&
      !(seconds(text) >= seconds(initial)) &&
      `Readers that lag by more than ${text} can then miss deletions.`,
  };
}

function retention(d: Settings): Setting[] {
  if (d.keep === "newest")
    return [
      {
        name: "ttl",
        label: "Time to live",
        initial: limit(d.ttl),
        parse: duration,
        hint: "Applies to keys put from now on",
      },
      {
        name: "max_keys",
        label: "Keys per shard",
        initial: String(d.max_keys),
        parse: parseCount,
        hint: "Lowering it deletes no keys",
        risk: (text) =>
          tightens(d.max_keys ?? 0, parseCount(text)) &&
          `A shard that has ${plural(parseCount(text), "key")} or more will refuse new keys.`,
      },
      ...(d.storage === "disk" ? [tombstones(d)] : []),
    ];
  const unread = "permanently deleted, even if consumers have not read them.";
  const isQueue = d.keep === "unsettled";
  const refusesAtLimit = isQueue && d.on_full === "refuse";
  const full = isQueue ? "a disk fills up or a shard reaches its size" : "a disk fills up";
  return [
    {
      name: "max_age",
      label: "Retention",
      initial: limit(d.max_age),
      hint: "Such as 30m, 12h or 7d",
      parse: duration,
      risk: (text) =>
        tightens(seconds(d.max_age), seconds(duration(text))) &&
        `Records older than ${text} will be ${unread}`,
    },
    {
      name: "max_bytes",
      label: "Size per shard",
      initial: exactBytes(d.max_bytes),
      hint: "Such as 500MB or 10GiB",
      parse: parseBytes,
      risk: (text) =>
        !refusesAtLimit &&
        tightens(d.max_bytes, parseBytes(text)) &&
        `The oldest records beyond ${text} in each shard will be ${unread}`,
    },
    {
      name: "on_full",
      label: "When full",
      initial: d.on_full,
      options: ["refuse", "drop-oldest"],
      risk: (text) => text !== "refuse" && `If ${full}, the oldest records will be deleted.`,
    },
  ];
}

export const unmatchedField = {
  name: "unmatched",
  label: "Unmatched messages",
  options: ["keep", "refuse", "drop"],
  hint: "If no group selects a new message",
} satisfies Partial<Setting>;

function unmatched(d: Settings): Setting[] {
  if (d.keep !== "unsettled") return [];
  const risks: Record<string, string> = {
    refuse: "A push will fail if no group selects its message.",
    drop: "New messages that no group selects will be permanently deleted, although their push succeeds.",
  };
  return [
    { ...unmatchedField, initial: d.unmatched ?? "keep", risk: (text) => risks[text] ?? false },
  ];
}

/** Only a stream on disk that keeps all records can be tiered. Its local limits delete no records. */
function tiering(log: Log, d: Settings): Setting[] {
  if (log.preset !== "stream" || d.keep !== "all" || d.storage !== "disk") return [];
  if (!d.tiered)
    return [
      {
        name: "tiered",
        label: "Tiered",
        initial: "no",
        options: ["no", "yes"],
        hint: "Copies closed segments to the brokers' store",
        parse: (text) => text === "yes",
        risk: () =>
          "Tiering cannot be turned off. Gets, watches, conditions and counters stop working. " +
          "Retention on disk becomes 1d, and older records are read from the store.",
      },
    ];
  return [
    {
      name: "local_max_age",
      label: "Retention on disk",
      initial: limit(d.local_max_age),
      hint: "Older records are read from the store",
      parse: duration,
    },
    {
      name: "local_max_bytes",
      label: "Size on disk per shard",
      initial: exactBytes(d.local_max_bytes ?? 0),
      hint: "Such as 500MB or 10GiB",
      parse: parseBytes,
    },
  ];
}

/** Only a stream or a queue on disk can get more shards, and not if it keeps the newest of each key. */
function shards(d: Settings): Setting[] {
  if (d.keep === "newest" || d.storage !== "disk") return [];
  const [hint, risk] = ["Can only rise", () => lossOfGrowth];
  return [
    { name: "shards", label: "Shards", initial: String(d.shards), hint, parse: parseCount, risk },
  ];
}

function replicasRisk(before: number, after: number): string | false {
  if (after >= before) return false;
  const lost = `Each shard will lose ${plural(before - after, "replica")}.`;
  if (after === 1) return `${lost} If its one disk fails, its records are lost.`;
  if (after === 2) return `${lost} It will stop while either of its two brokers is down.`;
  return lost;
}

function durability(d: Settings): Setting[] {
  const choice = (
    name: "ack" | "min_ack" | "fsync",
    label: string,
    options: string[],
    loss: string,
  ): Setting => ({
    name,
    label,
    initial: d[name],
    options,
    risk: (text) => options.indexOf(text) > options.indexOf(d[name]) && loss,
  });
  return [
    { name: "dedup_window", label: "Dedup window", initial: d.dedup_window, parse: duration },
    {
      name: "replicas",
      label: "Replicas",
      initial: String(d.replicas),
      parse: parseCount,
      risk: (text) => replicasRisk(d.replicas, parseCount(text)),
    },
    choice(
      "fsync",
      "Fsync",
      ["always", "interval", "never"],
      "A power cut can then lose acknowledged records.",
    ),
    choice(
      "ack",
      "Acknowledgement",
      ["quorum", "leader"],
      "A failover can then lose acknowledged records.",
    ),
    choice(
      "min_ack",
      "Weakest acknowledgement",
      ["quorum", "leader", "none"],
      "Publishers may then choose a weaker acknowledgement.",
    ),
  ];
}

const settingsOf = (log: Log, d: Settings) => [
  ...retention(d),
  ...unmatched(d),
  ...durability(d),
  ...shards(d),
  ...tiering(log, d),
];

export function EditSettings({
  log,
  path,
  current,
}: {
  log: Log;
  path: string;
  current: Settings;
}) {
  const settings = settingsOf(log, current);
  const review = async (fields: Fields, guard: Guard): Promise<Review> => {
    // The server lowers min_ack together with ack, so the review must list that change too.
    const lowered =
      current.ack === "quorum" && fields("ack") === "leader" && fields("min_ack") === "quorum";
    const textOf = (name: string) =>
      name === "min_ack" && lowered ? "leader" : fields(name).trim();
    const edited = settings.filter((s) => textOf(s.name) !== s.initial);
    if (edited.length === 0) throw new Error("nothing has changed");
    // A warning must compare the new value with the one that it replaces.
    const latest = await get<Settings>(path);
    const changes = edited.map((s) => ({
      ...(settingsOf(log, latest).find(({ name }) => name === s.name) ?? s),
      shown: s.initial,
      text: textOf(s.name),
    }));
    guard(changes.map(({ label, shown, initial }) => ({ label, shown, current: initial })));
    const patch = Object.fromEntries(changes.map((c) => [c.name, c.parse?.(c.text) ?? c.text]));
    const facts = changes.map((c) => [
      c.label,
      `${c.initial || "unlimited"} → ${c.text || "unlimited"}`,
    ]);
    // The review's warning is the consent.
    const body = "shards" in patch ? { ...patch, move_keys: true } : patch;
    const growsQueue = "shards" in patch && (log.preset === "queue" || latest.keep === "unsettled");
    const groups = growsQueue ? (await get<Page<Group>>(groupsPath(log))).items : [];
    const run = async () => {
      await send("PATCH", path, body, `"${latest.version}"`).catch((error) => {
        throw hasStatus(error, 412)
          ? new Error("the settings have changed during this review: press Back, and review again")
          : error;
      });
      return `Saved the settings of ${log.kafka_name ?? current.name}`;
    };
    return {
      summary: (
        <Facts facts={{ ...Object.fromEntries(facts), "Stored now": bytes(log.usage?.bytes) }} />
      ),
      warnings: [
        ...changes.map((c) => c.risk?.(c.text) ?? false),
        ...lossesOfGroups(groups, Number(patch.shards)),
      ],
      confirm: "Save",
      run,
    };
  };
  return (
    <Action label="Edit settings" confirm="Review" run={review}>
      <div class="pairs">
        {settings.map(({ name, label, initial, hint, options }) => {
          const optional = [
            "ttl",
            "max_age",
            "max_bytes",
            "local_max_age",
            "local_max_bytes",
          ].includes(name);
          return (
            <Field
              key={name}
              {...{ name, label, initial, hint, options }}
              required={!optional}
              placeholder={optional ? "Unlimited" : undefined}
            />
          );
        })}
      </div>
    </Action>
  );
}
