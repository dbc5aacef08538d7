// SPDX-License-Identifier: Apache-2.0

import type { Log, Page, Usage } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { count } from "../../text/format";
import { Estimate, Figure } from "../../ui/figure";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";
import { LogLink } from "../logs/list";

/** The messages that a queue keeps because no group selects them. */
export function Unmatched({ usage }: { usage?: Usage }) {
  const value = usage?.unmatched ?? 0;
  if (usage?.unmatched_is_estimate) return <Estimate value={value} />;
  return <Figure of={usage} value={value} format={count} />;
}

const topQueues = (sort: string) => `/v1/logs?preset=queue&sort=${sort}&limit=5`;

/** The queues with the most messages that no group selects. It is absent if there are none. */
export function StrandedMessages() {
  const keeping = useQuery<Page<Log>>(topQueues("unmatched"), 10_000);
  const dropping = useQuery<Page<Log>>(topQueues("dropped"), 10_000);
  const both = [...(keeping.data?.items ?? []), ...(dropping.data?.items ?? [])];
  const items = both.filter(
    ({ log, usage }, i) =>
      (usage?.unmatched || usage?.dropped) && both.findIndex((other) => other.log === log) === i,
  );
  if (items.length === 0) return null;
  return (
    <Card title="Messages that no group selects">
      <Table
        listing={{ data: { items }, error: keeping.error ?? dropping.error }}
        id={(l) => l.log}
        empty={null}
        columns={[
          { title: "Queue", kind: "fill", cell: (l) => <LogLink log={l} /> },
          { title: "Kept", kind: "number", cell: (l) => <Unmatched usage={l.usage} /> },
          {
            title: "Dropped",
            kind: "number",
            cell: ({ usage }) => <Figure of={usage} value={usage?.dropped ?? 0} format={count} />,
          },
        ]}
      />
    </Card>
  );
}
