// SPDX-License-Identifier: Apache-2.0

import { withQuery } from "../../api/client";
import type { Consumer, ConsumerPage } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { count } from "../../text/format";
import { latestGrowth, stuckCause, timelineOf, timeOfDay } from "../../text/history";
import { Trend } from "../../ui/figure";
import { historyMinutes } from "../../ui/history";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";
import { Dead, idOf, Name } from "./consumers";
import { Lag } from "./lag";
import { StuckMark } from "./stuck";

const limit = 10;
const everyMs = 10_000;

/** The consumers that have got stuck most recently. It is absent if none is. */
export function StuckConsumers() {
  const { data } = useQuery<ConsumerPage>(
    withQuery("/v1/consumers", { sort: "stuck", limit }),
    everyMs,
  );
  const items = data?.items?.filter((c) => c.stuck) ?? [];
  if (items.length === 0) return null;
  const all = <a href="#/consumers?sort=stuck">All {count(data?.totals?.stuck)}</a>;
  return (
    <Card title="Stuck consumers" tools={all}>
      <Table
        listing={{ data: { items } }}
        id={idOf}
        empty={null}
        columns={[
          { title: "Consumer", kind: "fill", cell: (c) => <Name consumer={c} /> },
          { title: "Cause", folds: true, cell: (c) => c.stuck && stuckCause(c.stuck, c.kind) },
          { title: "State", cell: (c) => <StuckMark consumer={c} /> },
          { title: "Lag", kind: "number", minor: true, cell: (c) => <Lag consumer={c} /> },
        ]}
      />
    </Card>
  );
}

function describeGrowth({ history }: Consumer) {
  const period = latestGrowth(history, "dead");
  const time = (seconds: number) => timeOfDay(new Date(seconds * 1000));
  if (period) {
    const { from, to, added } = period;
    const when = from === to ? `at ${time(from)}` : `from ${time(from)} to ${time(to)}`;
    return `+${count(added)} ${when}`;
  }
  const [start] = timelineOf(history).times;
  return start ? `None since ${time(start)}` : "Unknown";
}

/** The groups with the most dead letters, and when those last grew. It is absent if none has any. */
export function GroupsWithDeadLetters() {
  const { data } = useQuery<ConsumerPage>(
    withQuery("/v1/consumers", { kind: "group", sort: "dead", limit, history: historyMinutes }),
    everyMs,
  );
  const items = data?.items?.filter((c) => c.dead) ?? [];
  if (items.length === 0) return null;
  return (
    <Card title="Groups with dead letters">
      <Table
        listing={{ data: { items } }}
        id={idOf}
        empty={null}
        columns={[
          { title: "Group", kind: "fill", cell: (c) => <Name consumer={c} /> },
          { title: "Latest growth", folds: true, cell: describeGrowth },
          {
            title: "Trend",
            minor: true,
            cell: (c) => <Trend values={timelineOf(c.history).of("dead")} />,
          },
          { title: "Dead letters", kind: "number", cell: (c) => <Dead consumer={c} /> },
        ]}
      />
    </Card>
  );
}
