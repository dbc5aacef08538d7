// SPDX-License-Identifier: Apache-2.0

import type { ClusterEvent, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { type Listing, useQuery, useSlices } from "../../hooks/query";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Search, Select } from "../../ui/form";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

const subject = (e: ClusterEvent) => (e.log ? `${realName(e.log)} #${e.shard ?? 0}` : e.node);

const allKinds = "All kinds";

function EventTable({ listing, empty }: { listing: Listing<ClusterEvent>; empty?: string }) {
  return (
    <Table
      listing={listing}
      id={(e) => e.id}
      empty={
        <Empty title={empty ?? "No events"}>
          Outages of brokers, elections, moves and losses are recorded here.
        </Empty>
      }
      columns={[
        { title: "When", cell: (e) => <Ago time={e.time} /> },
        { title: "Event", cell: (e) => <Badge state={e.kind} /> },
        { title: "Subject", cell: subject },
        { title: "Details", kind: "prose", cell: (e) => e.message },
      ]}
    />
  );
}

/** Loads the cluster's timeline, newest first. */
function useEvents() {
  const { data, error } = useQuery<Page<ClusterEvent>>("/v1/events", 4000);
  return { all: data && (data.items ?? []).toReversed(), error };
}

export function RecentEvents() {
  const { all, error } = useEvents();
  return (
    <Card title="Recent events" tools={<a href="#/cluster/events">All events</a>}>
      <EventTable listing={{ data: all && { items: all.slice(0, 5) }, error }} />
    </Card>
  );
}

export function Events() {
  const param = useParams();
  const [search, kind] = [param("filter").trim().toLowerCase(), param("kind")];
  const { all, error } = useEvents();
  const items = all
    ?.filter((e) => !kind || e.kind === kind)
    .filter((e) => `${e.kind} ${subject(e) ?? ""} ${e.message}`.toLowerCase().includes(search));
  const listing = useSlices({ data: items && { items }, error }, `${kind} ${search}`);
  const kinds = new Set([kind, ...(all ?? []).map((e) => e.kind)].filter(Boolean).sort());
  const tools = (
    <>
      <Select
        label="Kind"
        value={kind || allKinds}
        options={[allKinds, ...kinds]}
        onChange={(chosen) => setParams({ kind: chosen === allKinds ? "" : chosen })}
      />
      <Search label="Filter events" />
    </>
  );
  return (
    <Card title="Events" tools={tools}>
      <EventTable listing={listing} empty={search || kind ? "No events match" : undefined} />
    </Card>
  );
}
