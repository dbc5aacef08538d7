// SPDX-License-Identifier: Apache-2.0

import { logPath } from "../../api/client";
import type { Cursor, Log, Offsets, Page } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery, useSlices } from "../../hooks/query";
import { useSamples } from "../../hooks/samples";
import { count, rate, sum } from "../../text/format";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Table } from "../../ui/table";
import { DeleteSubscription } from "../consumers/actions";

export function Activity({ log }: { log: Log }) {
  const offsets = useQuery<Page<Offsets>>(`${logPath(log, "streams")}/offsets`);
  const shards = useSlices(offsets);
  const { times, rates } = useSamples(offsets.data);
  return (
    <>
      <div class="columns">
        <Plot
          title="Throughput"
          times={times}
          format={rate}
          series={{ Published: rates((page) => sum(page.items, (o) => o.latest)) }}
        />
        <Card title="Offsets">
          <Table
            listing={shards}
            id={(o) => o.shard}
            empty={null}
            columns={[
              { title: "Shard", cell: (o) => o.shard },
              { title: "Earliest", kind: "number", cell: (o) => count(o.earliest) },
              { title: "Next", kind: "number", cell: (o) => count(o.latest) },
            ]}
          />
        </Card>
      </div>
      <Subscriptions log={log} />
    </>
  );
}

function Subscriptions({ log }: { log: Log }) {
  const query = useQuery<Page<Cursor>>(`${logPath(log, "logs")}/cursors`);
  const all = (query.data?.items ?? []).toSorted((a, b) => a.name.localeCompare(b.name));
  const cursors = useSlices({ ...query, data: query.data && { items: all } });
  const lagOf = (name: string) => sum(all, (c) => (c.name === name ? c.lag : 0));
  return (
    <Card title="Durable subscriptions">
      <Table
        listing={cursors}
        id={(c) => `${c.name}/${c.shard}`}
        empty={
          <Empty
            title="No durable subscriptions"
            command={`margay sub ${realName(log.log)} --durable NAME`}
          />
        }
        columns={[
          {
            title: "Name",
            kind: "fill",
            cell: (c) => (
              <strong class="clip" title={c.name}>
                {c.name}
              </strong>
            ),
          },
          { title: "State", cell: (c) => <Badge state={c.held ? "active" : "idle"} /> },
          { title: "Shard", kind: "number", cell: (c) => c.shard },
          { title: "Offset", kind: "number", minor: true, cell: (c) => count(c.offset) },
          { title: "Lag", kind: "number", cell: (c) => count(c.lag) },
          { title: "Updated", kind: "number", minor: true, cell: (c) => <Ago time={c.updated} /> },
          {
            title: "Actions",
            kind: "actions",
            // A subscription has a row for each shard, but is deleted as a whole.
            cell: (c) =>
              all.find((first) => first.name === c.name) === c && (
                <DeleteSubscription log={log.log} name={c.name} lag={lagOf(c.name)} />
              ),
          },
        ]}
      />
    </Card>
  );
}
