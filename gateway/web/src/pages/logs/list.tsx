// SPDX-License-Identifier: Apache-2.0

import { logAddress, withQuery } from "../../api/client";
import type { Caller, Log, Page, Preset, Usage } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { usePages, useQuery } from "../../hooks/query";
import { bytes, capitalize, count, rate } from "../../text/format";
import { Badge, Empty } from "../../ui/feedback";
import { Figure } from "../../ui/figure";
import { Search } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { ConditionMarks } from "./conditions";
import { CreateLog } from "./create";

const descriptions = {
  log: "Streams, caches and queues, with their size and traffic",
  stream: "Ordered records that any number of subscribers can replay",
  cache: "The newest value of each key, with versions and expiry",
  queue: "Messages that consumer groups work through, with retries and dead letters",
};

const deadColumn: Column<Log> = {
  title: "Dead",
  kind: "number",
  minor: true,
  cell: ({ usage }) => (
    <span class={usage?.dead ? "chip bad" : ""}>
      <Figure of={usage} value={usage?.dead} format={count} />
    </span>
  ),
};

export function LogLink({ log }: { log: Log }) {
  const name = realName(log.log, log.kafka_name);
  const split = name.lastIndexOf("/") + 1;
  return (
    <a class="log-name" href={logAddress(log)} title={name}>
      <span class="muted">{name.slice(0, split)}</span>
      <span>{name.slice(split)}</span>
    </a>
  );
}

function columnsOf(preset?: Preset): (Column<Log> | false)[] {
  const figure = (
    title: string,
    sort: string,
    pick: (u: Usage) => number | undefined,
    format = count,
  ): Column<Log> => ({
    title,
    sort,
    kind: "number",
    minor: sort === "records" || sort === "rate",
    cell: ({ usage }) => (
      <Figure
        of={usage}
        value={usage && pick(usage)}
        upperBound={
          (sort === "depth" && usage?.depth_is_upper_bound) ||
          (sort === "records" && usage?.records_is_upper_bound)
        }
        format={format}
      />
    ),
  });
  return [
    { title: "Name", kind: "fill", sort: "name", cell: (l) => <LogLink log={l} /> },
    !preset && { title: "Kind", minor: true, cell: (l) => l.preset },
    {
      title: "State",
      folds: true,
      cell: (l) => (
        <div class="line">
          <Badge state={l.state} />
          <ConditionMarks usage={l.usage} />
        </div>
      ),
    },
    { title: "Shards", kind: "number", minor: true, cell: (l) => l.shards },
    preset !== undefined && {
      title: "Replicas",
      kind: "number",
      minor: true,
      cell: (l) => l.replicas,
    },
    preset === "cache" && figure("Keys", "keys", (u) => u.keys),
    preset === "queue" && figure("Depth", "depth", (u) => u.depth),
    preset === "queue" && deadColumn,
    figure("Records", "records", (u) => u.records),
    figure("Size", "bytes", (u) => u.bytes, bytes),
    figure("Rate in", "rate", (u) => u.rates?.records_in, rate),
  ];
}

/** The logs that the caller may use, of one kind or of all. */
export function LogTable({ preset }: { preset?: Preset }) {
  const param = useParams();
  const [search, sort] = [param("filter").trim(), param("sort") || "name"];
  const logs = usePages<Log>(withQuery("/v1/logs", { preset, search, sort, usage: true }), 4000);
  const noun = `${preset ?? "log"}s`;
  const empty = search ? (
    <Empty title={`No ${noun} match`}>The filter looks at tenant, namespace and name.</Empty>
  ) : (
    <Empty title={`No ${noun} yet`} command={`margay ${preset ?? "stream"} create NAME`}>
      This page lists the {noun} on which your key has a grant.
    </Empty>
  );
  return (
    <Card title={`All ${noun}`} tools={<Search label="Filter by name" />}>
      <Table
        listing={logs}
        id={(l) => l.log}
        empty={empty}
        sort={sort}
        columns={columnsOf(preset)}
      />
    </Card>
  );
}

export function LargestLogs() {
  const logs = useQuery<Page<Log>>("/v1/logs?sort=bytes&limit=5", 10_000);
  return (
    <Card title="Largest logs" tools={<a href="#/logs?sort=bytes">All by size</a>}>
      <Table
        listing={logs}
        id={(l) => l.log}
        empty={<Empty title="No logs yet" command="margay stream create NAME" />}
        columns={columnsOf()}
      />
    </Card>
  );
}

export function LogListPage({ preset, caller }: { preset?: Preset; caller: Caller }) {
  return (
    <>
      <PageHeader
        title={capitalize(`${preset ?? "log"}s`)}
        subtitle={descriptions[preset ?? "log"]}
      >
        {preset && <CreateLog preset={preset} caller={caller} />}
      </PageHeader>
      <LogTable preset={preset} />
    </>
  );
}
