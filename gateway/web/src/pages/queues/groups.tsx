// SPDX-License-Identifier: Apache-2.0

import { may, namespacePath, withQuery } from "../../api/client";
import type { Consumer, Group, KafkaGroup, Log, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { type Query, usePages, useQuery, useSlices } from "../../hooks/query";
import { useSamples } from "../../hooks/samples";
import { hasParts } from "../../text/filters";
import { count, rate } from "../../text/format";
import { Data } from "../../ui/content";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Estimate } from "../../ui/figure";
import { Select } from "../../ui/form";
import { Card } from "../../ui/layout";
import { Plot } from "../../ui/plot";
import { Table } from "../../ui/table";
import {
  DeleteGroup,
  groupPath,
  groupsPath,
  isLagExact,
  lagOf,
  PauseGroup,
  SeekGroup,
} from "../consumers/actions";
import { FilterFacts } from "../consumers/filter";
import { ConsumerHistory } from "../consumers/history";
import { KafkaGroups, kafkaGroupAddress, Lost } from "../consumers/lag";
import { CreateGroup, EditGroup } from "../consumers/settings";
import { useStuck } from "../consumers/stuck";
import { ThrottleCard } from "../consumers/throttle";
import { linkToJobs } from "../jobs/link";

export function NoGroups({ log }: { log: Log }) {
  return (
    <Empty
      title="No consumer groups"
      command={`margay consume ${realName(log.log)} --group workers --count 1`}
    >
      A group is created when its first consumer connects.
    </Empty>
  );
}

/** Sets the parameter "group". The name may be that of a missing group. */
export function GroupChoice({ groups, name }: { groups: Group[]; name: string }) {
  const names = groups.map((g) => g.name);
  return (
    <>
      <div class="row section">
        <h2>Group</h2>
        <Select
          label="Group"
          value={name}
          options={names}
          onChange={(group) => setParams({ group })}
        />
      </div>
      {!names.includes(name) && <Empty title="Group not found">It may have been deleted.</Empty>}
    </>
  );
}

const counted = (g: Group, n: number) => (g.exact ? count(n) : <Estimate value={n} />);

/** For a group without a history. These plots begin when the page opens. */
function LivePlots({ group }: { group: Group }) {
  const { times, values, rates } = useSamples(group);
  return (
    <div class="columns">
      <Plot
        title="Backlog"
        times={times}
        format={count}
        series={{
          Ready: values((g) => g.ready),
          "In flight": values((g) => g.in_flight),
          Delayed: values((g) => g.delayed),
        }}
      />
      <Plot
        title="Outcomes"
        times={times}
        format={rate}
        series={{
          Acked: rates((g) => g.totals.acked),
          Failed: rates((g) => g.totals.failed_attempts),
        }}
      />
    </div>
  );
}

/** Links to the Kafka share group that reads through a group, if there is one. */
function ShareGroupLink({ log, name }: { log: Log; name: string }) {
  const [tenant = "", namespace = "", stored] = log.log.split("/");
  const path = withQuery(`${namespacePath(tenant, namespace)}/kafka-groups`, { log: stored });
  const groups = useQuery<Page<KafkaGroup>>(
    may(log, "subscribe", "manage") && !log.patterns ? path : undefined,
    60_000,
  );
  const share = groups.data?.items.find((g) => g.queue_group === name);
  if (!share) return null;
  return <a href={kafkaGroupAddress({ log: log.log, name: share.name })}>Kafka share group</a>;
}

function Consumers({ log, name }: { log: Log; name: string }) {
  const { data, error } = useQuery<Group>(groupPath(log, name), 4000);
  const consumers = useSlices({
    error,
    data: data && { items: (data.consumers ?? []).map((c, index) => ({ ...c, index })) },
  });
  return (
    <Card title="Consumers" tools={<ShareGroupLink log={log} name={name} />}>
      <Table
        listing={consumers}
        id={(c) => c.index}
        empty={
          <Empty
            title="No consumer is connected"
            command={`margay consume ${realName(log.log)} --group ${name} --count 1`}
          />
        }
        columns={[
          { title: "Name", kind: "prose", cell: (c) => <Data text={c.name} /> },
          { title: "State", cell: (c) => <Badge state={c.room ? "active" : "busy"} /> },
          { title: "In flight", kind: "number", cell: (c) => count(c.in_flight) },
        ]}
      />
    </Card>
  );
}

/** The groups of native consumers and those of Kafka clients. */
export function Groups({ log }: { log: Log }) {
  const native = useQuery<Page<Group>>(groupsPath(log));
  const kafka = usePages<Consumer>(
    withQuery("/v1/consumers", { log: log.log, kind: "kafka", sort: "name" }),
  );
  const hasKafka = Boolean(kafka.data?.items?.length || kafka.pager?.index);
  // Until both have responded, "No consumer groups" could be wrong.
  const undecided = !kafka.data && !kafka.error;
  const none = native.data && !native.data.items?.length;
  return (
    <>
      {hasKafka && <KafkaGroups listing={kafka} />}
      {!(none && hasKafka) && <NativeGroups log={log} query={none && undecided ? {} : native} />}
    </>
  );
}

function NativeGroups({ log, query }: { log: Log; query: Query<Page<Group>> }) {
  const jobs = linkToJobs(log);
  const listing = useSlices(query);
  const groups = query.data?.items ?? [];
  const stuck = useStuck("group");
  const chosen = useParams()("group");
  // Another group must not stand in for the chosen one, which may not be listed yet.
  const group = chosen ? groups.find((g) => g.name === chosen) : groups[0];
  const filter = group?.settings.filter;
  return (
    <>
      <Card title="Consumer groups" tools={<CreateGroup log={log.log} />}>
        <Table
          listing={listing}
          id={(g) => g.name}
          empty={<NoGroups log={log} />}
          columns={[
            {
              title: "Name",
              kind: "fill",
              cell: (g) => (
                <div class="line">
                  <strong class="clip" title={g.name}>
                    {g.name}
                  </strong>{" "}
                  {stuck(g.name) && <Badge state="stuck" />}
                  <Lost records={g.totals.lost} />
                  {g.paused && <Badge state="paused" />}
                  {g.throttled && <Badge state="throttled" />}
                  {hasParts(g.settings.filter) && <Badge state="filtered" />}
                  {g.settings.delete_after && (
                    <span title={`Deleted after ${g.settings.delete_after} without a consumer`}>
                      <Badge state="temporary" />
                    </span>
                  )}
                </div>
              ),
            },
            { title: "Ready", kind: "number", cell: jobs("ready", (g) => counted(g, g.ready)) },
            {
              title: "In flight",
              kind: "number",
              cell: jobs("in_flight", (g) => count(g.in_flight)),
            },
            {
              title: "Delayed",
              kind: "number",
              minor: true,
              cell: jobs("delayed", (g) => counted(g, g.delayed)),
            },
            {
              title: "Dead",
              kind: "number",
              cell: jobs("dead", (g) => (
                <span class={g.dead ? "chip bad" : ""}>{count(g.dead)}</span>
              )),
            },
            { title: "Acked", kind: "number", minor: true, cell: (g) => count(g.totals.acked) },
            { title: "Oldest", kind: "number", minor: true, cell: (g) => <Ago time={g.oldest} /> },
            {
              title: "Actions",
              kind: "actions",
              cell: (g) => (
                <>
                  <PauseGroup log={log.log} name={g.name} paused={g.paused} />
                  <SeekGroup log={log.log} name={g.name} queue={log.preset === "queue"} />
                  <EditGroup log={log.log} group={g} />
                  <DeleteGroup
                    log={log.log}
                    name={g.name}
                    lag={isLagExact(g) ? lagOf(g) : undefined}
                    dead={g.dead}
                    queue={log.preset === "queue"}
                  />
                </>
              ),
            },
          ]}
        />
      </Card>
      {groups.length > 0 && <GroupChoice groups={groups} name={group?.name ?? chosen} />}
      {group && (
        <>
          {filter && hasParts(filter) && (
            <Card title="Filter">
              <FilterFacts filter={filter} />
            </Card>
          )}
          <ThrottleCard log={log.log} group={group} />
          <ConsumerHistory log={log.log} kind="group" name={group.name}>
            <LivePlots key={group.name} group={group} />
          </ConsumerHistory>
          <Consumers log={log} name={group.name} />
        </>
      )}
    </>
  );
}
