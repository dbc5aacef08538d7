// SPDX-License-Identifier: Apache-2.0

import { logPath } from "../../api/client";
import type { Cursor, Log, Offsets, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { useQuery, useSlices } from "../../hooks/query";
import { useSamples } from "../../hooks/samples";
import { count, rate, sum } from "../../text/format";
import { isKept, timelineOf } from "../../text/history";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Select } from "../../ui/form";
import { Omitted } from "../../ui/history";
import { Card } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Table } from "../../ui/table";
import { DeleteSubscription } from "../consumers/actions";
import { ConsumerHistory } from "../consumers/history";
import { Lost } from "../consumers/lag";
import { useStuck } from "../consumers/stuck";
import { useLogHistory } from "../logs/history";
import { cursorPrefix } from "../processors/processors";

/** After a restore, the sum of a few shards' offsets would pass 2^53. Their remainders rise alike. */
const offsetCycle = 2 ** 40;

export function Activity({ log }: { log: Log }) {
  const offsets = useQuery<Page<Offsets>>(`${logPath(log, "streams")}/offsets`);
  const shards = useSlices(offsets);
  const live = useSamples(offsets.data);
  const { query, history } = useLogHistory(log);
  const lacksHistory = Boolean(query.data) && !isKept(history);
  const recorded = timelineOf(history);
  // Without a history, the plot begins when the page opens.
  const times = lacksHistory ? live.times : recorded.times;
  const [label, values] = lacksHistory
    ? ["Published", live.rates((page) => sum(page.items, (o) => o.latest % offsetCycle))]
    : ["In (attempts)", recorded.of("records_in")];
  return (
    <>
      {lacksHistory && <Omitted history={history} of="logs" />}
      <div class="columns">
        <Plot title="Throughput" times={times} format={rate} series={{ [label]: values }} />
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

/** Returns the consumer to which a cursor belongs. */
const consumerOf = (cursor: string) =>
  cursor.startsWith(cursorPrefix)
    ? ({ kind: "processor", name: cursor.slice(cursorPrefix.length) } as const)
    : ({ kind: "subscription", name: cursor } as const);

function Subscriptions({ log }: { log: Log }) {
  const query = useQuery<Page<Cursor>>(`${logPath(log, "logs")}/cursors`);
  const all = (query.data?.items ?? []).toSorted((a, b) => a.name.localeCompare(b.name));
  const cursors = useSlices({ ...query, data: query.data && { items: all } });
  const lagOf = (name: string) => sum(all, (c) => (c.name === name ? c.lag : 0));
  const stuck = { subscription: useStuck("subscription"), processor: useStuck("processor") };
  const stateOf = (c: Cursor) => {
    const { kind, name } = consumerOf(c.name);
    if (stuck[kind](name, c.shard)) return "stuck";
    if (kind === "processor") return "processor"; // it never holds its cursor
    return c.held ? "active" : "idle";
  };
  const names = [...new Set(all.map((c) => c.name))];
  const chosen = useParams()("subscription");
  const shown = names.includes(chosen) ? chosen : names[0];
  return (
    <>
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
            {
              title: "State",
              folds: true,
              cell: (c) => (
                <div class="line">
                  <Badge state={stateOf(c)} />
                  <Lost records={c.lost} />
                </div>
              ),
            },
            { title: "Shard", kind: "number", cell: (c) => c.shard },
            { title: "Offset", kind: "number", minor: true, cell: (c) => count(c.offset) },
            { title: "Lag", kind: "number", cell: (c) => count(c.lag) },
            {
              title: "Updated",
              kind: "number",
              minor: true,
              cell: (c) => <Ago time={c.updated} />,
            },
            {
              title: "Actions",
              kind: "actions",
              // A subscription has a row for each shard, but is deleted as a whole.
              cell: (c) =>
                all.find((first) => first.name === c.name) === c &&
                (consumerOf(c.name).kind === "processor" ? (
                  <a href="#/processors">Processors</a>
                ) : (
                  <DeleteSubscription log={log.log} name={c.name} lag={lagOf(c.name)} />
                )),
            },
          ]}
        />
      </Card>
      {shown && (
        <>
          <div class="row section">
            <h2>Subscription</h2>
            <Select
              label="Subscription"
              value={shown}
              options={names}
              onChange={(subscription) => setParams({ subscription })}
            />
          </div>
          <ConsumerHistory log={log.log} {...consumerOf(shown)} />
        </>
      )}
    </>
  );
}
