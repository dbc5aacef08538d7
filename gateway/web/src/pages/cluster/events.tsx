// SPDX-License-Identifier: Apache-2.0

import type { ClusterEvent, Page } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery, useSlices } from "../../hooks/query";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

const subject = (e: ClusterEvent) => (e.log ? `${realName(e.log)} #${e.shard ?? 0}` : e.node);

/** The cluster's timeline, or only its latest few events. */
export function Events({ latest }: { latest?: number }) {
  const { data, error } = useQuery<Page<ClusterEvent>>("/v1/events", 4000);
  const events = useSlices({
    error,
    data: data && { items: (data.items ?? []).toReversed().slice(0, latest) },
  });
  return (
    <Card
      title={latest ? "Recent events" : "Events"}
      tools={latest && <a href="#/cluster/events">All events</a>}
    >
      <Table
        listing={events}
        id={(e) => e.id}
        empty={<Empty title="No events">Elections, moves and losses are recorded here.</Empty>}
        columns={[
          { title: "When", cell: (e) => <Ago time={e.time} /> },
          { title: "Event", cell: (e) => <Badge state={e.kind} /> },
          { title: "Subject", cell: subject },
          { title: "Details", kind: "prose", cell: (e) => e.message },
        ]}
      />
    </Card>
  );
}
