// SPDX-License-Identifier: Apache-2.0

import { may, namespacePath, type Params, withQuery } from "../../api/client";
import { toError } from "../../api/http";
import type { Log, Page, SchedulePage, ScheduleSummary } from "../../api/types";
import { realName } from "../../hooks/names";
import { pageSize, readJson, usePager, useQuery } from "../../hooks/query";
import { Empty, Warning } from "../../ui/feedback";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";
import { tickColumns, timetableText } from "./schedules";

/** Returns each TENANT/NAMESPACE in which the caller may see schedules, in order. */
async function readScopes(signal: AbortSignal): Promise<string[]> {
  const scopes = new Set<string>();
  let cursor: string | undefined;
  do {
    // A stream can have schedules too, if it keeps unsettled records.
    const page: Page<Log> = await readJson(withQuery("/v1/logs", { limit: 1000, cursor }), signal);
    for (const log of page.items ?? []) {
      if (may(log, "publish", "consume", "manage"))
        scopes.add(log.log.slice(0, log.log.lastIndexOf("/")));
    }
    cursor = page.next;
  } while (cursor);
  return [...scopes].sort();
}

/** Reads a page across namespaces. A position is a scope, a space, and the cursor in that scope. */
async function readRows(position: string, signal: AbortSignal): Promise<SchedulePage> {
  const [first = "", within] = position.split(" ");
  const rows: SchedulePage = { items: [], unreachable: [] };
  // Each request that meets an outage takes seconds, so a page may have to end early.
  const end = performance.now() + 8000;
  for (const scope of (await readScopes(signal)).filter((s) => s >= first)) {
    let cursor = scope === first ? within : undefined;
    do {
      const limit = pageSize - rows.items.length;
      if (limit === 0 || performance.now() > end)
        return { ...rows, next: `${scope} ${cursor ?? ""}` };
      const page = await readScope(scope, { limit, cursor, warnings: true }, signal);
      const inFull = <T extends { queue: string }>(x: T) => ({
        ...x,
        queue: `${scope}/${x.queue}`,
      });
      rows.items.push(...page.items.map(inFull));
      rows.unreachable.push(...page.unreachable.map(inFull));
      cursor = page.next;
    } while (cursor);
  }
  return rows;
}

async function readScope(
  scope: string,
  params: Params,
  signal: AbortSignal,
): Promise<SchedulePage> {
  const [tenant = "", namespace = ""] = scope.split("/");
  try {
    return await readJson(
      withQuery(`${namespacePath(tenant, namespace)}/schedules`, params),
      signal,
    );
  } catch (error) {
    if (signal.aborted) throw error;
    return { items: [], unreachable: [{ queue: "*", error: toError(error).message }] };
  }
}

function When({ row }: { row: ScheduleSummary }) {
  return (
    <>
      <div>{timetableText(row)}</div>
      <small>{row.problem ? `Waiting: ${row.problem}` : row.warning}</small>
    </>
  );
}

export function SchedulesPage() {
  const pager = usePager("schedules");
  const rows = useQuery(pager.cursor ?? " ", 10_000, readRows);
  const unreachable = rows.data?.unreachable ?? [];
  const complete = unreachable.length === 0 && !rows.data?.next;
  return (
    <>
      <PageHeader title="Schedules" subtitle="The recurring messages of all queues" />
      {unreachable.map((q) => (
        <Warning key={q.queue}>
          The schedules of {realName(q.queue)} are missing: {q.error}
        </Warning>
      ))}
      <Card title="All schedules">
        <Table<ScheduleSummary>
          listing={{ ...rows, pager }}
          id={(s) => `${s.queue}/${s.name}`}
          empty={
            complete && (
              <Empty
                title="No schedules"
                command="margay schedule create QUEUE nightly report --cron @daily"
              >
                This page lists the schedules of the queues on which your key has a grant.
              </Empty>
            )
          }
          columns={[
            {
              title: "Queue",
              cell: (s) => <a href={`#/queues/${s.queue}/schedules`}>{realName(s.queue)}</a>,
            },
            { title: "Name", cell: (s) => s.name },
            { title: "When", kind: "prose", cell: (s) => <When row={s} /> },
            ...tickColumns,
          ]}
        />
      </Card>
    </>
  );
}
