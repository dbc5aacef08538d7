// SPDX-License-Identifier: Apache-2.0

import { logPath, may, send, withQuery } from "../../api/client";
import type { Log, Page, Processor, ProcessorBlock } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery, useSlices } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { absent, capitalize, count } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Ago, Badge, Empty, Progress, Warning } from "../../ui/feedback";
import { Card, Facts, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";
import { ConsumerHistory } from "../consumers/history";
import { stateOf } from "./processors";

const pathOf = (cache: string) => `${logPath({ log: cache }, "logs")}/processor`;

interface Props {
  processor: Processor;
}

interface BlockProps extends Props {
  shard: number;
  block: ProcessorBlock;
}

function Resume({ processor: p, shard, block }: BlockProps) {
  const run = async () => {
    // The offset keeps the request from passing a block that has appeared since the dialog opened.
    const blocks = [{ shard, offset: block.offset }];
    await send("POST", `${pathOf(p.state)}/resume`, { accept_loss: true, blocks });
    return `Resumed shard ${shard} of ${p.name}`;
  };
  return (
    <Action label="Accept the loss" title={`Resume shard ${shard}`} tone="danger" run={run}>
      <p>
        {p.name} is blocked at offset {block.offset}: {escapeControls(block.reason)}
      </p>
      <Warning>This {block.loss}. This cannot be undone.</Warning>
    </Action>
  );
}

function Reset({ processor: p }: Props) {
  const run = () => send("POST", `${pathOf(p.state)}/reset`).then(() => `Reset ${p.name}`);
  return (
    <Action label="Reset" title={`Reset processor ${p.name}`} tone="danger" run={run}>
      <p>
        This restarts {p.name} at the earliest record of {realName(p.input)}. Stop its members
        first.
      </p>
      <Warning>
        Every state in {realName(p.state)} is deleted, and every effect is emitted again. This
        cannot be undone.
      </Warning>
    </Action>
  );
}

function Delete({ processor: p }: Props) {
  const run = async () => {
    await send("DELETE", pathOf(p.state));
    location.hash = "#/processors";
    return `Deleted ${p.name}`;
  };
  return (
    <Action label="Delete" title={`Delete processor ${p.name}`} tone="danger" run={run}>
      <p>
        This deletes {p.name}. The states in {realName(p.state)} stay. Stop its members first.
      </p>
      <Warning>
        Its position is lost, so another start would process {realName(p.input)} again. This cannot
        be undone.
      </Warning>
    </Action>
  );
}

function Block({ manages, ...props }: BlockProps & { manages: boolean }) {
  const { shard, block } = props;
  const mayResume = manages && block.loss && !block.accepted;
  return (
    <Card title={`Shard ${shard} is blocked`} tools={mayResume && <Resume {...props} />}>
      <Facts
        facts={{
          Cause: capitalize(escapeControls(block.cause).replaceAll("_", " ")),
          Offset: block.offset,
          Since: block.since && <Ago time={block.since} />,
          Reason: escapeControls(block.reason),
          Remedy: block.remedy && capitalize(block.remedy),
          Accepted: block.accepted && "A member passes this block at its next attempt",
        }}
      />
    </Card>
  );
}

function Shards({ processor: p }: Props) {
  const shards = useSlices({ data: { items: p.shards } });
  return (
    <Card title="Shards of the input">
      <Table
        listing={shards}
        id={(s) => s.shard}
        empty={null}
        columns={[
          { title: "Shard", cell: (s) => s.shard },
          {
            title: "Owner",
            kind: "fill",
            cell: (s) => <span class="clip">{escapeControls(s.owner ?? absent)}</span>,
          },
          {
            title: "State",
            folds: true,
            cell: (s) => <Badge state={stateOf(s.owner ? 1 : 0, s.blocked ? 1 : 0)} />,
          },
          { title: "Offset", kind: "number", minor: true, cell: (s) => count(s.offset) },
          { title: "Lag", kind: "number", cell: (s) => count(p.lag_unknown ? undefined : s.lag) },
        ]}
      />
    </Card>
  );
}

function Members({ processor: p }: Props) {
  const members = useSlices({ data: { items: p.members } });
  return (
    <Card title="Members">
      <Table
        listing={members}
        id={(m) => m.name}
        empty={<Empty title="No member is running">Start the application to continue.</Empty>}
        columns={[
          {
            title: "Name",
            kind: "fill",
            cell: (m) => <span class="clip">{escapeControls(m.name)}</span>,
          },
          {
            title: "Shards",
            kind: "number",
            cell: (m) => count(p.shards.filter((s) => s.owner === m.name).length),
          },
        ]}
      />
    </Card>
  );
}

/** The processor that keeps its state in a cache, given by its full name. */
export function ProcessorDetails({ cache }: { cache: string }) {
  const query = useQuery<Processor>(pathOf(cache));
  const log = useQuery<Page<Log>>(withQuery("/v1/logs", { log: cache }), 60_000).data?.items[0];
  const p = query.data;
  if (!p) {
    return (
      <>
        <PageHeader title="Processor" parent="processors" />
        <Progress query={query} />
      </>
    );
  }
  const manages = log !== undefined && may(log, "manage");
  const blocked = p.shards.filter((s) => s.blocked);
  return (
    <>
      <PageHeader
        title={p.name}
        parent="processors"
        badge={
          <Badge state={query.error ? "unknown" : stateOf(p.members.length, blocked.length)} />
        }
        subtitle={`Reads ${realName(p.input)}, and keeps its state in ${realName(p.state)}`}
      >
        {manages && <Reset processor={p} />}
        {manages && <Delete processor={p} />}
      </PageHeader>
      <Progress query={query} />
      {p.lag_unknown && <Warning>The lag is unknown: {escapeControls(p.lag_unknown)}</Warning>}
      {blocked.map(
        ({ shard, blocked: block }) =>
          block && (
            <Block key={shard} processor={p} shard={shard} block={block} manages={manages} />
          ),
      )}
      <Shards processor={p} />
      <Members processor={p} />
      <ConsumerHistory log={p.input} kind="processor" name={p.name} />
    </>
  );
}
