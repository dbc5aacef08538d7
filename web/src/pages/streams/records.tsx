// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { logPath, type Params, withQuery } from "../../api/client";
import type { Log, StoredRecord } from "../../api/types";
import { pageSize, reloadAll, usePager, useQuery } from "../../hooks/query";
import { timestamp } from "../../text/format";
import { contentColumns } from "../../ui/content";
import { Badge, Empty } from "../../ui/feedback";
import { Field, fieldsOf, Search } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { keyFilter, Tail } from "../../ui/tail";

const columns: Column<StoredRecord>[] = [
  {
    title: "Time",
    minor: true,
    cell: (r) => <span class="muted">{timestamp(r.append_time)}</span>,
  },
  { title: "Shard", kind: "number", minor: true, cell: (r) => r.shard },
  {
    title: "Offset",
    kind: "number",
    cell: (r) => (
      <>
        {r.gap && <Badge state="gap" />} {r.offset}
      </>
    ),
  },
  ...contentColumns<StoredRecord>("Record", (r) => ({
    Position: `shard ${r.shard}, offset ${r.offset}`,
    Appended: r.append_time,
    "Gap before it": r.gap && `offsets ${r.gap.from} to ${r.gap.to - 1} (${r.gap.reason})`,
  })),
];

/** Without a filter, a key that is limited to some topics reads those. */
function recordsPath(log: Log, filter: string, params: Params) {
  const keys = filter ? keyFilter(filter) : { pattern: log.patterns };
  return withQuery(`${logPath(log, "streams")}/records`, { ...keys, ...params, skip_lost: true });
}

export function LiveTail({ log }: { log: Log }) {
  const [filter, setFilter] = useState("");
  return (
    <Tail
      title="Newest records"
      columns={columns}
      path={recordsPath(log, filter, { last: Math.ceil(50 / log.shards) })}
      order={(a, b) => Date.parse(b.append_time) - Date.parse(a.append_time)}
      filter={<Search label="Key prefix or pattern" onChange={setFilter} />}
      empty={
        <Empty title="Waiting for records" command={`margay pub ${log.log} hello`}>
          {filter ? "Matching" : "New"} records appear here as they are published.
        </Empty>
      }
    />
  );
}

export function Browse({ log }: { log: Log }) {
  const [{ from, shard, filter }, setRange] = useState({ from: "", shard: "", filter: "" });
  const path = recordsPath(log, filter, { shard, limit: pageSize });
  const pager = usePager(withQuery(path, { from }));
  const { data, error } = useQuery<{ items: StoredRecord[]; position: string; more: boolean }>(
    withQuery(path, { from: pager.cursor ?? from }),
    0,
  );
  const page = data && { items: data.items, next: data.more ? data.position : undefined };
  return (
    <Card title="Stored records">
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          const fields = fieldsOf(event.currentTarget);
          setRange({
            from: fields("from").trim(),
            shard: fields("shard"),
            filter: fields("filter"),
          });
          reloadAll();
        }}
      >
        <Field label="From" name="from" placeholder="earliest, -15m, an offset or a time" />
        <Field label="Shard" name="shard" placeholder="All" pattern="[0-9]+" />
        <Field label="Key prefix or pattern" name="filter" placeholder="device/+/heat" />
        <button type="submit">Show</button>
      </form>
      <Table
        listing={{ data: page, error, pager }}
        columns={columns}
        id={(r) => `${r.shard}/${r.offset}`}
        empty={<Empty title="No records">Try an earlier start or a wider filter.</Empty>}
      />
    </Card>
  );
}
