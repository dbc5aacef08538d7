// SPDX-License-Identifier: Apache-2.0

import { get, send } from "../../api/client";
import type { Group, Throttle } from "../../api/types";
import { parseCount } from "../../text/units";
import type { Guard } from "../../ui/conflict";
import { Action } from "../../ui/dialog";
import { Badge } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import { Card, Facts } from "../../ui/layout";
import { groupPath, settingsPath } from "./actions";

type Limit = keyof Throttle;

const limits: Record<Limit, { label: string; hint: string }> = {
  max_running: { label: "Max running", hint: "Jobs at once; at least one for each shard" },
  rate: { label: "Rate", hint: "Jobs that start, such as 100/1m or 20/s" },
  burst: { label: "Burst", hint: "Starts at once after a pause" },
  key_max_running: { label: "Max running per key", hint: "Jobs of one key at once" },
  key_rate: { label: "Rate per key", hint: "Jobs of one key that start" },
  key_burst: { label: "Burst per key", hint: "Starts of one key at once" },
};
const names = Object.keys(limits) as Limit[];

const textOf = (throttle: Throttle | undefined, name: Limit) => String(throttle?.[name] ?? "");

/** Returns a limit as the API takes it. Empty text is no limit. The server parses rates. */
function parseLimit(name: Limit, text: string) {
  if (text === "") return undefined;
  if (name.endsWith("rate")) return text;
  try {
    return parseCount(text);
  } catch {
    throw new Error(
      `${limits[name].label} "${text}": want a whole number, or nothing for no limit`,
    );
  }
}

function EditThrottle({ log, group }: { log: string; group: Group }) {
  const { name, settings } = group;
  const run = async (fields: Fields, guard: Guard) => {
    const edited = names.filter((limit) => fields(limit) !== textOf(settings.throttle, limit));
    const changes = edited.map((limit) => [limit, parseLimit(limit, fields(limit).trim())]);
    // The brokers replace a throttle as a whole, and somebody else may have changed another limit.
    const current = (await get<Group>(groupPath({ log }, name))).settings.throttle;
    guard(
      edited.map((limit) => ({
        label: limits[limit].label,
        shown: textOf(settings.throttle, limit),
        current: textOf(current, limit),
      })),
    );
    const throttle = { ...current, ...Object.fromEntries(changes) };
    await send("PATCH", settingsPath({ log }, name), { throttle });
    return `Saved the throttle of ${name}`;
  };
  const row = (some: Limit[]) => (
    <div class="fields">
      {some.map((limit) => (
        <Field
          key={limit}
          name={limit}
          initial={textOf(settings.throttle, limit)}
          placeholder={limit.endsWith("burst") ? "1" : "No limit"}
          {...limits[limit]}
        />
      ))}
    </div>
  );
  const label = settings.throttle ? "Change throttle" : "Set throttle";
  return (
    <Action label={label} title={`Throttle of ${name}`} confirm="Save" run={run}>
      {row(names.slice(0, 3))}
      {row(names.slice(3))}
      <small>
        The limits cover all workers together, and the group's are divided among its shards.
      </small>
    </Action>
  );
}

function RemoveThrottle({ log, name }: { log: string; name: string }) {
  const run = async () => {
    await send("PATCH", settingsPath({ log }, name), { throttle: {} });
    return `Removed the throttle of ${name}`;
  };
  return (
    <Action label="Remove throttle" title={`Remove the throttle of ${name}`} run={run}>
      <p>The group's workers will get its waiting messages as fast as they can take them.</p>
    </Action>
  );
}

/** Shows a group's throttle, and lets the user set, change and remove it. */
export function ThrottleCard({ log, group }: { log: string; group: Group }) {
  const { throttle } = group.settings;
  const set = names.filter((name) => throttle?.[name]);
  return (
    <Card
      title="Throttle"
      tools={
        <>
          {group.throttled && <Badge state="throttled" />}
          <EditThrottle key={group.name} log={log} group={group} />
          {throttle && <RemoveThrottle log={log} name={group.name} />}
        </>
      }
    >
      {throttle ? (
        <Facts facts={Object.fromEntries(set.map((n) => [limits[n].label, textOf(throttle, n)]))} />
      ) : (
        <Facts facts={{ Limits: "None" }} />
      )}
    </Card>
  );
}
