// SPDX-License-Identifier: Apache-2.0

import { logAddress, withQuery } from "../../api/client";
import type { Consumer, ConsumerPage, ConsumerTotals, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { usePages, useQuery } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { count, listSome, plural } from "../../text/format";
import { Badge, Empty, Warning } from "../../ui/feedback";
import { Trend } from "../../ui/figure";
import { Search, Select } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { blockText, processorAddress } from "../processors/processors";
import { DeleteGroup, DeleteSubscription, PauseGroup, SeekGroup } from "./actions";
import { Delayed, kafkaGroupAddress, Lag, Lost } from "./lag";
import { StuckMark } from "./stuck";
import { KafkaTransactions } from "./transactions";

const kinds: Record<string, string> = {
  "": "All kinds",
  group: "Consumer group",
  subscription: "Subscription",
  kafka: "Kafka group",
  processor: "Processor",
};

const trendMinutes = 15;

export const idOf = (c: Consumer) => `${c.kind} ${c.log} ${c.name}`;

function addressOf(c: Consumer) {
  if (c.kind === "kafka") return kafkaGroupAddress(c);
  // Only a block names the processor's cache.
  if (c.kind === "processor") return c.blocked ? processorAddress(c.blocked.cache) : "#/processors";
  if (c.kind === "group") return withQuery(`${logAddress(c)}/groups`, { group: c.name });
  return withQuery(`${logAddress(c)}/activity`, { subscription: c.name });
}

export function Name({ consumer: c }: { consumer: Consumer }) {
  const name = escapeControls(c.name);
  const log = realName(c.log, c.kafka_name);
  const block = c.blocked && blockText(c.blocked.shards, c.blocked.first);
  return (
    <>
      <a class="clip" href={addressOf(c)} title={name}>
        {name}
      </a>
      <small class="clip" title={log}>
        {log}
      </small>
      {block && (
        <small class="clip" title={block}>
          {block}
        </small>
      )}
    </>
  );
}

function State({ consumer: c }: { consumer: Consumer }) {
  const activity = c.active ? "active" : "idle";
  if (c.state !== "current")
    return (
      <span title={c.reason}>
        <Badge state={c.state} />
      </span>
    );
  if (c.blocked) return <Badge state="blocked" />;
  if (c.stuck) return <StuckMark consumer={c} />;
  if (c.paused) return <Badge state="paused" />;
  return <Badge state={c.throttled ? "throttled" : activity} />;
}

export function Dead({ consumer: c }: { consumer: Consumer }) {
  if (!c.dead) return null;
  return (
    <a class="chip bad" href={withQuery(`${logAddress(c)}/dead-letters`, { group: c.name })}>
      {count(c.dead)} dead
    </a>
  );
}

function LagTrend({ consumer: { history } }: { consumer: Consumer }) {
  if (!history?.omitted_beyond) return <Trend values={history?.series.lag ?? []} />;
  const note = `Only the ${count(history.omitted_beyond)} largest backlogs have a history.`;
  return <small title={note}>not kept</small>;
}

function Actions({ consumer: c }: { consumer: Consumer }) {
  // An inexact figure would misstate what a deletion loses.
  const lag = c.state === "current" && !c.lag_is_upper_bound ? c.lag : undefined;
  if (c.kind === "subscription") return <DeleteSubscription {...c} lag={lag} />;
  if (c.kind === "processor") return <a href={addressOf(c)}>Members and shards</a>;
  if (c.kind === "kafka") return <a href={addressOf(c)}>Members and offsets</a>;
  return (
    <>
      <PauseGroup {...c} />
      <SeekGroup {...c} queue={c.preset === "queue"} />
      <DeleteGroup {...c} lag={lag} queue={c.preset === "queue"} />
    </>
  );
}

/** The column is absent if no group has delayed messages. */
function delayedColumn(page?: Page<Consumer>): Column<Consumer>[] {
  if (!page?.items?.some((c) => c.delayed || c.delayed_is_lower_bound)) return [];
  return [{ title: "Delayed", kind: "number", cell: (c) => <Delayed consumer={c} /> }];
}

function Summary({ totals: { lag, dead, exact } }: { totals: ConsumerTotals }) {
  const about = exact ? "" : "about ";
  return (
    <>
      <span>
        Total lag {about}
        {count(lag)}
      </span>
      <span class={dead ? "chip bad" : "chip"}>
        {about}
        {plural(dead, "dead letter")}
      </span>
    </>
  );
}

/** The consumers with the most lag, and the sums over all of them. */
export function LaggingConsumers() {
  const consumers = useQuery<ConsumerPage>("/v1/consumers?limit=5", 10_000);
  const totals = consumers.data?.totals;
  const tools = (
    <>
      {totals && <Summary totals={totals} />}
      <a href="#/consumers">All by lag</a>
    </>
  );
  return (
    <Card title="Consumer lag" tools={tools}>
      <Table
        listing={consumers}
        id={idOf}
        empty={<Empty title="No consumers yet" command="margay group create QUEUE NAME" />}
        columns={[
          { title: "Consumer", kind: "fill", cell: (c) => <Name consumer={c} /> },
          {
            title: "State",
            folds: true,
            cell: (c) => (
              <div class="line">
                <State consumer={c} />
                <Lost records={c.lost} />
              </div>
            ),
          },
          { title: "Dead letters", cell: (c) => <Dead consumer={c} /> },
          { title: "Lag", kind: "number", cell: (c) => <Lag consumer={c} /> },
          ...delayedColumn(consumers.data),
        ]}
      />
    </Card>
  );
}

/** Every reader whose position Margay stores, on all logs that the caller may use. */
export function ConsumersPage() {
  const param = useParams();
  const [search, kind, sort] = [param("filter").trim(), param("kind"), param("sort") || "lag"];
  const consumers = usePages<Consumer, ConsumerPage>(
    withQuery("/v1/consumers", { search, kind, sort, history: trendMinutes }),
    undefined,
  );
  const incomplete = consumers.data?.incomplete ?? [];
  const choose = (label: string) =>
    setParams({ kind: Object.keys(kinds).find((k) => kinds[k] === label) ?? "" });
  const tools = (
    <>
      <Select
        label="Kind"
        value={kinds[kind] ?? ""}
        options={Object.values(kinds)}
        onChange={choose}
      />
      <Search label="Filter by name or log" />
    </>
  );
  return (
    <>
      <PageHeader
        title="Consumers"
        subtitle="How many records each group, durable subscription and processor has yet to process"
      />
      <Card title="All consumers" tools={tools}>
        {incomplete.length > 0 && (
          <Warning>
            Consumers may be missing, because some shards did not report:{" "}
            {listSome(incomplete.map((log) => realName(log)))}.
          </Warning>
        )}
        <Table
          listing={consumers}
          id={idOf}
          sort={sort}
          empty={
            search || kind ? (
              <Empty title="No consumers match">
                The filter looks at the names of consumers and logs.
              </Empty>
            ) : (
              <Empty title="No consumers yet" command="margay sub STREAM --durable NAME">
                Consumer groups, durable subscriptions and Kafka groups appear here.
              </Empty>
            )
          }
          columns={[
            { title: "Consumer", kind: "fill", sort: "name", cell: (c) => <Name consumer={c} /> },
            { title: "Kind", minor: true, cell: (c) => kinds[c.kind] },
            {
              title: "State",
              folds: true,
              sort: "stuck",
              cell: (c) => (
                <div class="line">
                  <State consumer={c} />
                  <Dead consumer={c} />
                  <Lost records={c.lost} />
                </div>
              ),
            },
            {
              title: "Lag",
              kind: "number",
              sort: "lag",
              cell: (c) => <Lag consumer={c} />,
            },
            ...delayedColumn(consumers.data),
            { title: "Trend", minor: true, cell: (c) => <LagTrend consumer={c} /> },
            { title: "Actions", kind: "actions", cell: (c) => <Actions consumer={c} /> },
          ]}
        />
      </Card>
      <KafkaTransactions />
    </>
  );
}
