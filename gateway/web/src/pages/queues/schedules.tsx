// SPDX-License-Identifier: Apache-2.0

import { create, get, logPath, may, send } from "../../api/client";
import type { Log, Schedule, ScheduleSummary } from "../../api/types";
import { realName } from "../../hooks/names";
import { usePages } from "../../hooks/query";
import { Store, useStore } from "../../hooks/store";
import { withEncoding } from "../../text/bytes";
import { capitalize, count } from "../../text/format";
import type { Guard } from "../../ui/conflict";
import { Data, ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Ago, Badge, Empty, Warning } from "../../ui/feedback";
import { Field, type Fields, NameField } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";

/** What a schedule has in common with its row in the listing of a namespace. */
type Summary = Omit<ScheduleSummary, "queue">;

export const timetableText = (s: Summary) =>
  s.cron ? `${s.cron} in ${s.zone ?? "UTC"}` : `every ${s.every}`;

export const tickColumns: Column<Summary>[] = [
  {
    title: "Next",
    cell: (s) => (s.paused ? <Badge state="paused" /> : <Ago time={s.next} />),
  },
  { title: "Last tick", minor: true, cell: (s) => <Ago time={s.last} /> },
  { title: "Ticks", kind: "number", minor: true, cell: (s) => count(s.ticks) },
];

const schedulesPath = (log: Log) => `${logPath(log, "queues")}/schedules`;

/** The latest run of each schedule from this page, by its path. Brokers record only the ticks. */
const runs = new Store<Record<string, { id: string; time: string }>>({});

function Settings({ of }: { of?: Schedule }) {
  return (
    <>
      <Field
        label="Cron expression"
        name="cron"
        initial={of?.cron}
        placeholder="0 3 * * *"
        hint="Minute, hour, day, month and weekday"
      />
      <Field label="Time zone" name="zone" initial={of?.zone} placeholder="UTC" />
      <Field
        label="Interval"
        name="every"
        initial={of?.every}
        hint="Instead of a cron expression, such as 5m"
      />
      <ValueFields initial={of?.value} binary={of?.encoding === "base64"} />
    </>
  );
}

function settingsOf(field: Fields) {
  return {
    cron: field("cron").trim(),
    zone: field("zone").trim(),
    every: field("every").trim() || undefined,
    value: field("value"),
    encoding: field("encoding"),
  };
}

/** Returns only the settings that the user has edited, so that saving undoes no other change. */
function editedSettings(field: Fields, shown: Schedule) {
  const { cron, zone, every, value, encoding } = settingsOf(field);
  const timetableEdited = cron !== (shown.cron ?? "") || every !== shown.every;
  // A text area changes line endings, which must not count as an edit.
  const lines = (text: string) => text.replace(/\r\n?/g, "\n");
  const valueEdited =
    lines(value) !== lines(shown.value) || encoding !== (shown.encoding ?? "text");
  return {
    ...(timetableEdited && { cron, every: every ?? null }),
    ...(zone !== (shown.zone ?? "") && { zone }),
    ...(valueEdited && { value, encoding }),
  };
}

/** The parts that editedSettings returns or omits as a whole, each by one of its settings. */
const parts: { name: string; label: string; text(s: Schedule): string }[] = [
  { name: "cron", label: "Timetable", text: (s) => s.cron ?? `every ${s.every}` },
  { name: "zone", label: "Time zone", text: (s) => s.zone ?? "UTC" },
  { name: "value", label: "Value", text: (s) => withEncoding(s.value, s.encoding) },
];

const mayChange = (log: Log) => may(log, "publish") && may(log, "manage");

function Create({ log }: { log: Log }) {
  const run = async (field: Fields) => {
    await create("schedule", schedulesPath(log), { name: field("name"), ...settingsOf(field) });
    return `Schedule ${field("name")} created`;
  };
  return (
    <Action label="Create schedule" run={run}>
      <NameField />
      <Settings />
    </Action>
  );
}

function Actions({ log, schedule }: { log: Log; schedule: Schedule }) {
  const { name, paused } = schedule;
  const path = `${schedulesPath(log)}/${name}`;
  const request = (method: string, route: string, done: string) => async () => {
    await send(method, path + route);
    return `Schedule ${name} ${done}`;
  };
  const edit = async (field: Fields, guard: Guard) => {
    const patch = editedSettings(field, schedule);
    const current = await get<Schedule>(path);
    guard(
      parts
        .filter(({ name }) => name in patch)
        .map(({ label, text }) => ({ label, shown: text(schedule), current: text(current) })),
    );
    await send("PATCH", path, patch);
    return `Schedule ${name} changed`;
  };
  const run = async () => {
    const { id } = await send<{ id: string }>("POST", `${path}/run`);
    runs.set({ ...runs.value, [path]: { id, time: new Date().toISOString() } });
    return `Schedule ${name} has pushed its message ${id}`;
  };
  const runNow = (
    <Action label="Run now" run={run}>
      <p>The message of {name} will be pushed now, in addition to its ticks.</p>
      {schedule.warning && <Warning>{capitalize(schedule.warning)}.</Warning>}
    </Action>
  );
  if (!mayChange(log)) return runNow;
  return (
    <>
      {runNow}
      {paused ? (
        <Action label="Resume" run={request("POST", "/resume", "resumed")}>
          <p>{name} will continue with its next tick.</p>
        </Action>
      ) : (
        <Action label="Pause" run={request("POST", "/pause", "paused")}>
          <p>{name} will skip its ticks until it is resumed.</p>
        </Action>
      )}
      {/* The gateway refuses the edit of a schedule whose value is withheld. */}
      {!schedule.withheld && (
        <Action label="Edit" title={`Edit ${name}`} confirm="Save" run={edit}>
          <Settings of={schedule} />
        </Action>
      )}
      <Action label="Delete" tone="danger" run={request("DELETE", "", "deleted")}>
        <p>{name} will push no more messages. Those that it has pushed stay in the queue.</p>
      </Action>
    </>
  );
}

function Timetable({ log, schedule: s }: { log: Log; schedule: Schedule }) {
  const run = useStore(runs)[`${schedulesPath(log)}/${s.name}`];
  const value = s.withheld ? (
    "Your key may not read the value"
  ) : (
    <Data text={s.value} encoding={s.encoding} />
  );
  return (
    <>
      <div class="clip">
        <Data text={timetableText(s)} />
      </div>
      <small class="clip">{s.problem ? `Waiting: ${s.problem}` : value}</small>
      {s.warning && <small class="wraps">Warning: {s.warning}</small>}
      {run && (
        <small class="wraps">
          You ran it <Ago time={run.time} />: message {run.id}
        </small>
      )}
    </>
  );
}

export function Schedules({ log }: { log: Log }) {
  const schedules = usePages<Schedule>(`${schedulesPath(log)}?warnings=true`, 4000);
  const mayRun = may(log, "publish");
  return (
    <Card title="Schedules" tools={mayChange(log) && <Create log={log} />}>
      <Table<Schedule>
        listing={schedules}
        id={(s) => s.name}
        empty={
          <Empty
            title="No schedules"
            command={`margay schedule create ${realName(log.log)} nightly report --cron @daily`}
          >
            A schedule pushes a message again and again.
          </Empty>
        }
        columns={[
          {
            title: "Name",
            cell: (s) => (
              <div class="clip key" title={s.name}>
                {s.name}
              </div>
            ),
          },
          { title: "When", kind: "fill", cell: (s) => <Timetable log={log} schedule={s} /> },
          ...tickColumns,
          mayRun && {
            title: "Actions",
            kind: "actions",
            cell: (s) => <Actions log={log} schedule={s} />,
          },
        ]}
      />
    </Card>
  );
}
