// SPDX-License-Identifier: Apache-2.0

import { get, namespacePath, send, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Consumer, KafkaGroup, KafkaOffset } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { useQuery, useSlices } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { absent, capitalize, count, listSome, plural, sum } from "../../text/format";
import { changedOffsets, idOf, resetEffect } from "../../text/offsets";
import { Data } from "../../ui/content";
import { Action, type Review } from "../../ui/dialog";
import { Ago, Badge, Empty, Progress, Warning } from "../../ui/feedback";
import { Field, type Fields, Select } from "../../ui/form";
import { Card, Facts, PageHeader, Stat } from "../../ui/layout";
import { describePosition, formatPosition, PositionFields, positionOf } from "../../ui/position";
import { Table } from "../../ui/table";
import { ConsumerPlots, useHistories } from "./history";
import { uncommittedNote } from "./lag";
import { StuckNotice } from "./stuck";

interface Props {
  path: string;
  group: KafkaGroup;
}

const allTopics = "All topics";

const atLeast = (lag: number, lowerBound?: boolean) => `${lowerBound ? "≥ " : ""}${count(lag)}`;
const lagOf = (g: KafkaGroup) => atLeast(g.lag, g.lag_is_lower_bound || g.incomplete);

const partitionsOf = (g: KafkaGroup) => [...g.offsets, ...(g.unassigned ?? [])];

/** The members of a share group read from queue groups, which have its positions and settings. */
const isShare = (g: KafkaGroup) => g.protocol === "share";

const stillRunning = ({ members }: KafkaGroup) =>
  `This fails while the group has ${plural(members.length, "member")}. Stop its consumers first.`;

function Running({ group }: { group: KafkaGroup }) {
  return group.members.length > 0 ? <Warning>{stillRunning(group)}</Warning> : null;
}

function ResetOffsets({ path, group }: Props) {
  const name = escapeControls(group.name);
  const logs = group.resettable ?? [];
  // A reset of all topics needs the same grants as a deletion.
  const topics = logs.length > 1 && group.deletable ? [allTopics, ...logs] : logs;
  const review = async (fields: Fields): Promise<Review> => {
    const to = positionOf(fields);
    const log = fields("log") === allTopics ? undefined : fields("log");
    const shard = to.kind === "offset" ? to.shard : undefined;
    if (to.kind === "offset" && !log) throw new Error("an offset needs one topic");
    const body = { log, shard, to: to.kind === "offset" ? String(to.offset) : formatPosition(to) };
    const before = await get<KafkaGroup>(path);
    const after = await send<KafkaGroup>("POST", `${path}/reset`, { ...body, dry_run: true });
    const { skipped, repeated } = resetEffect(partitionsOf(before), after.offsets);
    // The previewed offsets spare the records that are produced during the review.
    const resets =
      to.kind === "latest"
        ? changedOffsets(before.offsets, after.offsets).map((o) => ({
            log: o.topic,
            shard: o.shard,
            to: String(o.offset),
          }))
        : [body];
    const facts = {
      Group: name,
      Topics: log ?? listSome(logs),
      "Move to": capitalize(describePosition(to)),
      Lag: `${lagOf(before)} → ${lagOf(after)}`,
    };
    return {
      summary: <Facts facts={facts} />,
      warnings: [
        before.members.length > 0 && stillRunning(before),
        skipped > 0 && `The group will skip ${plural(skipped, "unread record")}.`,
        repeated > 0 && `The group will read ${plural(repeated, "record")} again.`,
      ],
      confirm: "Reset offsets",
      run: async () => {
        for (const reset of resets) await send("POST", `${path}/reset`, reset);
        return `Reset the offsets of ${name}`;
      },
    };
  };
  return (
    <Action label="Reset offsets" confirm="Review" run={review}>
      <Running group={group} />
      <Field label="Topic" name="log" options={topics} />
      <PositionFields label="Move to" kinds={["earliest", "latest", "time", "offset"]} />
    </Action>
  );
}

function DeleteKafkaGroup({ path, group }: Props) {
  const name = escapeControls(group.name);
  const run = async () => {
    await send("DELETE", path);
    location.hash = "#/consumers";
    return `Deleted ${name}`;
  };
  return (
    <Action label="Delete group" tone="danger" run={run}>
      <p>This deletes {name}. The records stay.</p>
      <Running group={group} />
      {isShare(group) ? (
        <Warning>
          This fails until you have deleted {group.queue_group} in each of its topics.
        </Warning>
      ) : (
        <Warning>
          Its committed offsets in {plural(group.offsets.length, "partition")} are lost, so its
          consumers will start where their auto.offset.reset says. This cannot be undone.
        </Warning>
      )}
    </Action>
  );
}

const topicOf = (c: Consumer) => c.kafka_name ?? c.log.slice(c.log.lastIndexOf("/") + 1);

/** The group's last hour in one of its topics. */
function TopicHistory({ topics }: { topics: Consumer[] }) {
  const chosen = useParams()("topic");
  const shown = topics.find((c) => topicOf(c) === chosen) ?? topics[0];
  if (!shown) return null;
  return (
    <>
      {topics.length > 1 && (
        <div class="row section">
          <h2>History</h2>
          <Select
            label="History of topic"
            value={topicOf(shown)}
            options={topics.map(topicOf)}
            onChange={(topic) => setParams({ topic })}
          />
        </div>
      )}
      <ConsumerPlots consumer={shown} />
    </>
  );
}

const clip = (text?: string) => (
  <div class="clip key">
    <Data text={text} />
  </div>
);

function Members({ group }: { group: KafkaGroup }) {
  const members = useSlices({ data: { items: group.members } });
  const owns = !isShare(group); // any member of a share group reads any partition
  const assigned = (member: string) => group.offsets.filter((o) => o.member === member);
  return (
    <Card title="Members">
      <Table
        listing={members}
        id={(m) => m.id}
        empty={
          group.members_hidden ? (
            <Empty title="Your key cannot see the members">
              That needs a grant on each of the group's topics. The other topics are left out too.
            </Empty>
          ) : (
            <Empty title="No consumer is connected">The group keeps its position.</Empty>
          )
        }
        columns={[
          {
            title: "Member",
            kind: "fill",
            cell: (m) => (
              <div class="clip">
                <Data text={m.instance_id ?? m.id} />
              </div>
            ),
          },
          { title: "Client", folds: true, cell: (m) => clip(m.client_id) },
          { title: "Host", minor: true, cell: (m) => clip(m.host) },
          owns && {
            title: "Partitions",
            kind: "number",
            cell: (m) => count(assigned(m.id).length),
          },
          owns && {
            title: "Lag",
            kind: "number",
            cell: (m) =>
              atLeast(
                sum(assigned(m.id), (o) => o.lag ?? 0),
                assigned(m.id).some((o) => o.uncommitted),
              ),
          },
        ]}
      />
    </Card>
  );
}

function Details({ group, namespace }: { group: KafkaGroup; namespace: string }) {
  const share = isShare(group);
  const consumer = share
    ? { kind: "group", name: group.queue_group }
    : { kind: "kafka", name: group.name };
  const histories = useHistories({ prefix: `${namespace}/`, ...consumer });
  // Other queues may have a group of the same name.
  const topics = (histories.data?.items ?? []).filter((c) =>
    group.offsets.some((o) => c.log === `${namespace}/${o.log}`),
  );
  const addressOf = ({ log }: KafkaOffset) =>
    withQuery(`#/logs/${namespace}/${log}${share ? "/groups" : ""}`, { group: group.queue_group });
  const isStuck = (o: KafkaOffset) =>
    topics.some((c) => c.log === `${namespace}/${o.log}` && c.stuck?.shards?.includes(o.shard));
  const partitions = partitionsOf(group).sort(
    (a, b) =>
      Number(isStuck(b)) - Number(isStuck(a)) ||
      a.topic.localeCompare(b.topic) ||
      a.shard - b.shard,
  );
  const offsets = useSlices({ data: { items: partitions } });
  return (
    <>
      <StuckNotice consumers={topics} nameOf={(c) => `Topic ${topicOf(c)}`} />
      <div class="stats">
        <Stat label="Lag" value={lagOf(group)} />
        <Stat label="Members" value={group.members_hidden ? absent : count(group.members.length)} />
        <Stat label="Partitions" value={count(partitions.length)} />
        {share ? (
          <Stat label="Topics" value={count(new Set(partitions.map((o) => o.log)).size)} />
        ) : (
          <Stat label="Generation" value={count(group.generation)} />
        )}
      </div>
      {group.uncommitted ? <Warning>{uncommittedNote(group.uncommitted)}</Warning> : null}
      {share && (
        <p class="muted">
          Its jobs, dead letters and settings are those of the group {group.queue_group} in each
          topic. Follow a topic's link to see or move that group.
        </p>
      )}
      <TopicHistory topics={topics} />
      <Members group={group} />
      <Card title="Offsets">
        <Table
          listing={offsets}
          id={idOf}
          empty={<Empty title="No committed offsets" />}
          columns={[
            {
              title: "Topic",
              kind: "fill",
              cell: (o) => (
                <div class="line">
                  <a class="clip" title={o.topic} href={addressOf(o)}>
                    {o.topic}
                  </a>
                  {isStuck(o) && <Badge state="stuck" />}
                </div>
              ),
            },
            { title: "Partition", kind: "number", cell: (o) => o.shard },
            !share && {
              title: "Member",
              minor: true,
              cell: (o) => (o.member ? clip(o.member) : absent),
            },
            {
              title: share ? "First unsettled" : "Committed",
              kind: "number",
              minor: true,
              cell: (o) => count(o.offset),
            },
            { title: "End", kind: "number", minor: true, cell: (o) => count(o.latest) },
            {
              title: "Lag",
              kind: "number",
              cell: (o) => (o.uncommitted ? `≤ ${count(o.uncommitted)}` : count(o.lag)),
            },
            !share && {
              title: "Updated",
              kind: "number",
              minor: true,
              cell: (o) => <Ago time={o.updated} />,
            },
          ]}
        />
      </Card>
    </>
  );
}

/** A Kafka group. Its name can be any text, so it is a parameter and not part of the path. */
export function KafkaGroupPage({ tenant, namespace }: { tenant: string; namespace: string }) {
  const name = useParams()("group");
  const path = `${namespacePath(tenant, namespace)}/kafka-groups/${encodeURIComponent(name)}`;
  const query = useQuery<KafkaGroup>(name ? path : undefined);
  const notFound = hasStatus(query.error, 404);
  const group = notFound ? undefined : query.data;
  return (
    <>
      <PageHeader
        title={escapeControls(name) || "Kafka group"}
        parent="consumers"
        badge={group && <Badge state={query.error ? "unknown" : group.state} />}
        subtitle={`${group && isShare(group) ? "Share" : "Kafka"} group in ${tenant}/${namespace}`}
      >
        {group?.resettable && <ResetOffsets path={path} group={group} />}
        {group?.deletable && <DeleteKafkaGroup path={path} group={group} />}
      </PageHeader>
      {!name && <Empty title="The address names no group" />}
      {name && !notFound && <Progress query={query} />}
      {notFound && (
        <Empty title="Group not found">
          It does not exist, or your key has no grant on any of its topics.
        </Empty>
      )}
      {group && <Details group={group} namespace={`${tenant}/${namespace}`} />}
    </>
  );
}
