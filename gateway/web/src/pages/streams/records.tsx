// SPDX-License-Identifier: Apache-2.0

import { useLayoutEffect, useRef } from "preact/hooks";
import { logPath, type Params, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Log, SearchPage, StoredRecord } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { reloadAll, useQuery } from "../../hooks/query";
import { useSearch } from "../../hooks/search";
import { count, listSome, plural, timestamp } from "../../text/format";
import { parseEndOfTime, parseTime } from "../../text/units";
import { contentColumns } from "../../ui/content";
import { Alert, Badge, Empty, Warning } from "../../ui/feedback";
import { Field, fieldsOf, Search } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { keyFilter, Tail } from "../../ui/tail";

const columns = (find?: string): Column<StoredRecord>[] => [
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
  ...contentColumns<StoredRecord>(
    "Record",
    (r) => ({
      Position: `shard ${r.shard}, offset ${r.offset}`,
      Appended: r.append_time,
      "Gap before it": r.gap && `offsets ${r.gap.from} to ${r.gap.to - 1} (${r.gap.reason})`,
    }),
    find,
  ),
];

/** Without a filter, a key that is limited to some topics reads those. */
function readPath(log: Log, route: string, filter: string, params: Params) {
  const keys = filter ? keyFilter(filter) : { pattern: log.patterns };
  return withQuery(`${logPath(log, "streams")}/${route}`, { ...keys, ...params });
}

function MissingShards({ shards }: { shards: number[] }) {
  return (
    <Warning>
      Records may be missing, because some shards are unavailable:{" "}
      {listSome(shards.map((id) => `shard ${id}`))}.
    </Warning>
  );
}

export function LiveTail({ log }: { log: Log }) {
  const filter = useParams()("filter");
  // A tail waits silently for a shard. This search reads no records, and names those that do not respond.
  const probe = useQuery<SearchPage>(
    readPath(log, "search", "", { order: "oldest", from: "latest", limit: 1, partial: true }),
    5000,
  );
  const missing = probe.data?.missing;
  // Earlier records are found from the offsets of all shards.
  const start = missing
    ? { shard: [...Array(log.shards).keys()].filter((id) => !missing.includes(id)).map(String) }
    : { last: Math.ceil(50 / log.shards) };
  let warning = missing && <MissingShards shards={missing} />;
  if (hasStatus(probe.error, 503)) warning = <Alert error={probe.error} />;
  return (
    <Tail
      title="Newest records"
      columns={columns()}
      path={readPath(log, "records", filter, { ...start, skip_lost: true })}
      warning={warning}
      order={(a, b) => Date.parse(b.append_time) - Date.parse(a.append_time)}
      filter={<Search label="Key prefix or pattern" />}
      empty={
        <Empty title="Waiting for records" command={`margay pub ${realName(log.log)} hello`}>
          {filter ? "Matching" : "New"} records appear here as they are published.
        </Empty>
      }
    />
  );
}

const [newestFirst, oldestFirst] = ["Newest first", "Oldest first"];

/** The server would read a time without a zone as UTC. It reports what is not a time at all. */
function withZone(from: string, oldest: boolean) {
  if (from.startsWith("-")) return from;
  try {
    // The table truncates times, so a search backwards from one would miss its record.
    return oldest ? parseTime(from) : parseEndOfTime(from);
  } catch {
    return from;
  }
}

export function Browse({ log }: { log: Log }) {
  const param = useParams();
  // A start such as -1h means "since then", unless the user chooses to read backwards from it.
  const oldest = param("order") ? param("order") === "oldest" : Boolean(param("from"));
  const query = {
    from: param("from"),
    shard: param("shard"),
    filter: param("filter"),
    text: param("text").trim(),
  };
  const { from, shard, filter, text } = query;
  const order = oldest ? "oldest" : "newest";
  const found = useSearch(
    readPath(log, "search", filter, {
      order,
      from: withZone(from, oldest),
      shard,
      contains: text,
      partial: true,
    }),
  );
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => {
    // The Back button changes the query too.
    const values = { order: oldest ? oldestFirst : newestFirst, from, shard, filter, text };
    for (const [name, value] of Object.entries(values))
      Object.assign(form.current?.elements.namedItem(name) ?? {}, { value });
  }, [oldest, from, shard, filter, text]);
  const orderChosen = useRef(Boolean(param("order")));
  const submit = (fields: (name: string) => string) => {
    const shown = fields("order") === oldestFirst ? "oldest" : "newest";
    const order = orderChosen.current ? shown : "";
    const entries = Object.keys(query).map((name) => [name, fields(name)]);
    setParams({ ...Object.fromEntries(entries), from: fields("from").trim(), order }, "push");
    reloadAll();
  };

  const { data, busy } = found;
  const verb = busy ? "Searching:" : "Searched";
  const progress =
    data &&
    `${verb} ${plural(data.searched, "record")}, ${data.left ? count(data.left) : "none"} left`;
  let empty = <Empty title="No records yet" command={`margay pub ${realName(log.log)} hello`} />;
  if (Object.values(query).some(Boolean) || log.patterns)
    empty = (
      <Empty title="No records match">Try another start, the other order or a wider filter.</Empty>
    );
  if (data?.missing) empty = <Empty title="No records found in the available shards" />;
  if (found.pager?.index) empty = <Empty title="No further records match" />;
  if (data?.next)
    empty = (
      <Empty title={busy ? "Searching…" : "No match so far"}>
        Each page searches a bounded part of the log. Next continues the search.
      </Empty>
    );
  return (
    <Card title="Stored records">
      <form
        class="fields query"
        ref={form}
        onSubmit={(event) => {
          event.preventDefault();
          submit(fieldsOf(event.currentTarget));
        }}
      >
        <Field label="Value contains" name="text" placeholder="Any text" />
        <Field label="Key prefix or pattern" name="filter" placeholder="device/+/heat" />
        <Field label="Start at" name="from" placeholder="-15m, a time or an offset" />
        <Field label="Shard" name="shard" placeholder="All" pattern="[0-9]+" />
        <Field
          label="Order"
          name="order"
          options={[newestFirst, oldestFirst]}
          onInput={() => {
            orderChosen.current = true;
          }}
        />
        <button type="submit">Show</button>
      </form>
      {(text || filter) && (
        <p class="query-note muted">
          The search reads the stored bytes, not decoded JSON. In a record with a schema, it can
          miss field names and numbers.
        </p>
      )}
      {data?.missing && <MissingShards shards={data.missing} />}
      <Table
        listing={found}
        columns={columns(text)}
        id={(r) => `${r.shard}/${r.offset}`}
        empty={empty}
        note={filter || text ? progress : data?.next && `${count(data.left)} more`}
      />
    </Card>
  );
}
