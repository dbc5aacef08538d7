// SPDX-License-Identifier: Apache-2.0

import { logPath, send, withQuery } from "../../api/client";
import type { Log, Page, Shard } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { usePages, useQuery, useSlices } from "../../hooks/query";
import { absent, count } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Badge, Empty } from "../../ui/feedback";
import { Field, type Fields, Search } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { LogName } from "./name";

function Replica({ shard, name }: { shard: Shard; name: string }) {
  if (shard.lost?.includes(name)) return <span class="chip bad">{name} lost</span>;
  if (!shard.lagging?.includes(name)) return <span class="chip">{name}</span>;
  const behind = shard.behind?.[name];
  const lag = behind
    ? `${count(behind)} ${behind === 1 ? "batch" : "batches"} behind`
    : "out of sync";
  return (
    <span class="chip warn">
      {name}: {lag}
    </span>
  );
}

function ChangeLeader({ shard }: { shard: Shard }) {
  const followers = shard.replicas.filter((name) => name !== shard.leader);
  if (followers.length === 0) return null;
  const run = async (fields: Fields) => {
    await send("POST", `${logPath(shard, "logs")}/shards/${shard.shard}/move`, {
      leader: fields("leader"),
    });
    return `Moving the leadership to ${fields("leader")}`;
  };
  return (
    <Action label="Change leader" run={run}>
      <Field
        label={`New leader of ${realName(shard.log)}, shard ${shard.shard}`}
        name="leader"
        options={followers}
      />
    </Action>
  );
}

const columns: Column<Shard>[] = [
  { title: "Shard", cell: (s) => s.shard },
  {
    title: "State",
    cell: (s) => (
      <>
        <Badge state={s.state} />
        {s.reason && <small class="wraps">{s.reason}</small>}
      </>
    ),
  },
  { title: "Leader", cell: (s) => <strong>{s.leader || absent}</strong> },
  {
    title: "Replicas",
    cell: (s) => s.replicas.map((name) => <Replica key={name} shard={s} name={name} />),
  },
  { title: "Generation", kind: "number", minor: true, cell: (s) => s.generation },
];

const actions: Column<Shard> = {
  title: "Actions",
  kind: "actions",
  cell: (s) => <ChangeLeader shard={s} />,
};

export function AllShards() {
  const search = useParams()("filter");
  const shards = usePages<Shard>(withQuery("/v1/shards", { search: search.trim() }));
  return (
    <Card title="Shards" tools={<Search label="Filter by log" />}>
      <Table
        listing={shards}
        id={(s) => `${s.log}/${s.shard}`}
        empty={
          <Empty title="No shards">
            {search ? "No log has that name." : "Create a stream, cache or queue."}
          </Empty>
        }
        columns={[{ title: "Log", cell: (s) => <LogName name={s.log} /> }, ...columns, actions]}
      />
    </Card>
  );
}

export function LogShards({ log, operator }: { log: Log; operator: boolean }) {
  const shards = useSlices(useQuery<Page<Shard>>(`${logPath(log, "logs")}/shards`));
  return (
    <Card title="Shards">
      <Table
        listing={shards}
        id={(s) => s.shard}
        empty={null}
        columns={[...columns, operator && actions]}
      />
    </Card>
  );
}
