// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { logPath, send } from "../../api/client";
import type { Group, Log, Page } from "../../api/types";
import { useQuery, useSlices } from "../../hooks/query";
import { useSamples } from "../../hooks/samples";
import { count, rate, sum } from "../../text/format";
import { Data } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Select } from "../../ui/form";
import { Card } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Table } from "../../ui/table";

export const groupsPath = (log: Log) => `${logPath(log, "logs")}/groups`;
export const groupPath = (log: Log, group: string) =>
  `${groupsPath(log)}/${encodeURIComponent(group)}`;

export function NoGroups({ log }: { log: Log }) {
  return (
    <Empty title="No consumer groups" command={`margay consume ${log.log} --group workers`}>
      A group is created when its first consumer connects.
    </Empty>
  );
}

function Pause({ log, group: { name, paused } }: { log: Log; group: Group }) {
  const run = async () => {
    await send("POST", `${groupPath(log, name)}/${paused ? "resume" : "pause"}`);
    return `${paused ? "Resumed" : "Paused"} ${name}`;
  };
  return (
    <Action label={paused ? "Resume" : "Pause"} run={run}>
      <p>
        This {paused ? "restarts" : "stops"} deliveries to the consumers of {name}.
      </p>
    </Action>
  );
}

function Plots({ groups }: { groups: Group[] }) {
  const { times, values, rates } = useSamples(groups);
  const total = (pick: (group: Group) => number) => (all: Group[]) => sum(all, pick);
  return (
    <div class="columns">
      <Plot
        title="Depth"
        times={times}
        format={count}
        series={{
          Ready: values(total((g) => g.ready)),
          "In flight": values(total((g) => g.in_flight)),
          Delayed: values(total((g) => g.delayed)),
        }}
      />
      <Plot
        title="Outcomes"
        times={times}
        format={rate}
        series={{
          Acked: rates(total((g) => g.totals.acked)),
          Failed: rates(total((g) => g.totals.failed_attempts)),
        }}
      />
    </div>
  );
}

function Consumers({ log, names }: { log: Log; names: string[] }) {
  const [chosen, choose] = useState("");
  const name = names.find((n) => n === chosen) ?? names[0] ?? "";
  const { data, error } = useQuery<Group>(groupPath(log, name), 4000);
  const consumers = useSlices({
    error,
    data: data && { items: (data.consumers ?? []).map((c, index) => ({ ...c, index })) },
  });
  return (
    <Card
      title="Consumers"
      tools={<Select label="Group" value={name} options={names} onChange={choose} />}
    >
      <Table
        listing={consumers}
        id={(c) => c.index}
        empty={
          <Empty
            title="No consumer is connected"
            command={`margay consume ${log.log} --group ${name}`}
          />
        }
        columns={[
          { title: "Name", cell: (c) => <Data text={c.name} /> },
          { title: "State", cell: (c) => <Badge state={c.room ? "active" : "busy"} /> },
          { title: "In flight", kind: "number", cell: (c) => count(c.in_flight) },
        ]}
      />
    </Card>
  );
}

export function Groups({ log }: { log: Log }) {
  const query = useQuery<Page<Group>>(groupsPath(log));
  const listing = useSlices(query);
  const groups = query.data?.items ?? [];
  return (
    <>
      {groups.length > 0 && <Plots groups={groups} />}
      <Card title="Consumer groups">
        <Table
          listing={listing}
          id={(g) => g.name}
          empty={<NoGroups log={log} />}
          columns={[
            {
              title: "Name",
              cell: (g) => (
                <>
                  <strong>{g.name}</strong> {g.paused && <Badge state="paused" />}
                </>
              ),
            },
            { title: "Ready", kind: "number", cell: (g) => count(g.ready) },
            { title: "In flight", kind: "number", cell: (g) => count(g.in_flight) },
            { title: "Delayed", kind: "number", minor: true, cell: (g) => count(g.delayed) },
            {
              title: "Dead",
              kind: "number",
              cell: (g) => <span class={g.dead ? "chip bad" : ""}>{count(g.dead)}</span>,
            },
            { title: "Acked", kind: "number", minor: true, cell: (g) => count(g.totals.acked) },
            { title: "Oldest", kind: "number", minor: true, cell: (g) => <Ago time={g.oldest} /> },
            { title: "Actions", kind: "actions", cell: (g) => <Pause log={log} group={g} /> },
          ]}
        />
      </Card>
      {groups.length > 0 && <Consumers log={log} names={groups.map((g) => g.name)} />}
    </>
  );
}
