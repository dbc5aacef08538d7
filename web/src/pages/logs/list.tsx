// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { logPath, may, mayReadAll, withQuery } from "../../api/client";
import type { Caller, Group, Log, Offsets, Page, Preset } from "../../api/types";
import { type Query, usePages, useQuery } from "../../hooks/query";
import { absent, capitalize, count, sum } from "../../text/format";
import { Badge, Empty } from "../../ui/feedback";
import { Search } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";
import { CreateLog } from "./create";

const descriptions = {
  stream: "Ordered records that any number of subscribers can replay",
  cache: "The newest value of each key, with versions and expiry",
  queue: "Messages that consumer groups work through, with retries and dead letters",
};

const cellRefreshMs = 10_000;

function Unknown({ query }: { query: Query<unknown> }) {
  return (
    <span class="muted" title={query.error?.message}>
      {absent}
    </span>
  );
}

function Written({ log }: { log: Log }) {
  const path =
    mayReadAll(log) && log.state !== "unavailable"
      ? `${logPath(log, "streams")}/offsets`
      : undefined;
  const offsets = useQuery<Page<Offsets>>(path, cellRefreshMs, true);
  if (!offsets.data || offsets.error) return <Unknown query={offsets} />;
  return <span>{count(sum(offsets.data.items, (o) => o.latest))}</span>;
}

function Backlog({ log }: { log: Log }) {
  const path =
    may(log, "consume", "manage") && log.state !== "unavailable"
      ? `${logPath(log, "logs")}/groups`
      : undefined;
  const groups = useQuery<Page<Group>>(path, cellRefreshMs, true);
  if (!groups.data || groups.error) return <Unknown query={groups} />;
  if (!groups.data.items?.length) return <span class="muted">no groups</span>;
  const dead = sum(groups.data.items, (g) => g.dead);
  return (
    <>
      {dead > 0 && <span class="chip bad">{count(dead)} dead</span>}{" "}
      {count(sum(groups.data.items, (g) => g.ready))} ready
    </>
  );
}

function LogLink({ log }: { log: Log }) {
  const split = log.log.lastIndexOf("/") + 1;
  return (
    <a class="log-name" href={`#/${log.preset}s/${log.log}`}>
      <span class="muted">{log.log.slice(0, split)}</span>
      <wbr />
      {log.log.slice(split)}
    </a>
  );
}

/** The logs that the caller may use, of one kind or of all. */
export function LogTable({ preset }: { preset?: Preset }) {
  const [search, setSearch] = useState("");
  const logs = usePages<Log>(withQuery("/v1/logs", { preset, search: search.trim() }), 5000);
  const noun = `${preset ?? "log"}s`;
  const empty = search ? (
    <Empty title={`No ${noun} match`}>The filter looks at tenant, namespace and name.</Empty>
  ) : (
    <Empty title={`No ${noun} yet`} command={preset && `margay ${preset} create NAME`}>
      This page lists the {noun} on which your key has a grant.
    </Empty>
  );
  return (
    <Card title={`All ${noun}`} tools={<Search label="Filter by name" onChange={setSearch} />}>
      <Table
        listing={logs}
        id={(l) => l.log}
        empty={empty}
        columns={[
          { title: "Name", cell: (l) => <LogLink log={l} /> },
          !preset && { title: "Kind", cell: (l) => l.preset },
          { title: "State", cell: (l) => <Badge state={l.state} /> },
          { title: "Shards", kind: "number", minor: true, cell: (l) => l.shards },
          { title: "Replicas", kind: "number", minor: true, cell: (l) => l.replicas },
          preset === "stream" && {
            title: "Published",
            kind: "number",
            cell: (l) => <Written log={l} />,
          },
          preset === "queue" && {
            title: "Depth",
            kind: "number",
            cell: (l) => <Backlog log={l} />,
          },
        ]}
      />
    </Card>
  );
}

export function LogListPage({ preset, caller }: { preset: Preset; caller: Caller }) {
  return (
    <>
      <PageHeader title={capitalize(`${preset}s`)} subtitle={descriptions[preset]}>
        <CreateLog preset={preset} caller={caller} />
      </PageHeader>
      <LogTable preset={preset} />
    </>
  );
}
