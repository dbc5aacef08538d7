// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { withQuery } from "../../api/client";
import { type JobState, jobsPath, readJobs } from "../../api/jobs";
import type { Group, Job, Log } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { pageSize, usePager, useQuery } from "../../hooks/query";
import { Data } from "../../ui/content";
import { Empty } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import { Card, Facts } from "../../ui/layout";
import { QueryForm } from "../../ui/query";
import { type Column, Table } from "../../ui/table";
import { keyFilter } from "../../ui/tail";
import { type Scope, SettleChosen, SettleListed, WaitingActions } from "./actions";
import { jobColumns } from "./columns";

const texts: Record<JobState, { title: string; empty: string }> = {
  ready: { title: "Ready jobs", empty: "Jobs that a worker could get now wait here." },
  delayed: { title: "Delayed jobs", empty: "Jobs with a delay, and retries, wait here." },
  in_flight: { title: "Jobs in flight", empty: "Jobs that a worker holds appear here." },
  dead: {
    title: "Dead letters",
    empty: "Messages that are rejected or run out of attempts wait here.",
  },
};

const [prefixMatch, exactMatch] = ["Prefix or pattern", "Whole key"];

/** Returns a filter as the form's values, as the path of its listing, and in words. */
function filterOf({ log, group }: Scope, state: JobState, param: Fields) {
  const key = param("key");
  const exact = param("match") === exactMatch;
  const error = state === "in_flight" ? "" : param("error").trim(); // a job in flight has none
  const keys = exact ? { key } : keyFilter(key);
  let keyLabel = "pattern" in keys ? "Key matches" : "Key starts with";
  if (exact) keyLabel = "Key is";
  const facts = {
    [keyLabel]: key ? <Data text={key} /> : undefined,
    "Error contains": error ? <Data text={error} /> : undefined,
  };
  return {
    values: { key, match: exact ? exactMatch : prefixMatch, error },
    path: withQuery(jobsPath(log, group), { state, ...keys, error }),
    description: key || error ? <Facts facts={facts} /> : undefined,
  };
}

/** Returns the rows that are ticked. Only those in view count, so that an action has no hidden target. */
function useSelection(page: string, jobs: Job[]) {
  const [state, setState] = useState({ page, ticked: [] as string[] });
  const ids = jobs
    .map((j) => j.id)
    .filter((id) => state.page === page && state.ticked.includes(id));
  const set = (ticked: string[]) => setState({ page, ticked });
  const column: Column<Job> = {
    title: "Select",
    cell: ({ id }) => (
      <input
        type="checkbox"
        aria-label={`Select ${id}`}
        checked={ids.includes(id)}
        onChange={(e) => set(e.currentTarget.checked ? [...ids, id] : ids.filter((o) => o !== id))}
      />
    ),
  };
  return { ids, column, clear: () => set([]) };
}

export function JobList({ log, group, state }: { log: Log; group: Group; state: JobState }) {
  const scope: Scope = { log, group: group.name };
  const filter = filterOf(scope, state, useParams());
  const [typed, setTyped] = useState(filter);
  const pager = usePager(filter.path);
  const pagePath = withQuery(filter.path, { limit: pageSize, cursor: pager.cursor });
  // A filter can read a large part of the queue.
  const query = useQuery(pagePath, filter.description ? 15_000 : 3000, readJobs);
  const { items = [], next, now = "" } = query.data ?? {};
  const selection = useSelection(pagePath, items);
  const dead = state === "dead";

  const { title, empty: explanation } = texts[state];
  let empty = <Empty title={`No ${title.toLowerCase()}`}>{explanation}</Empty>;
  if (filter.description) empty = <Empty title={`No ${title.toLowerCase()} match`} />;
  if (next)
    empty = (
      <Empty title="No match so far">
        Each page searches a bounded part of the queue. Next continues the search.
      </Empty>
    );
  const tools =
    selection.ids.length > 0 ? (
      <SettleChosen scope={scope} ids={selection.ids} suffix=" selected" onDone={selection.clear} />
    ) : (
      <SettleListed
        scope={scope}
        path={typed.path}
        filter={typed.description}
        onCount={() => setParams(typed.values, "push")}
      />
    );
  const actions = (job: Job) =>
    dead ? (
      <SettleChosen scope={scope} ids={[job.id]} onDone={selection.clear} />
    ) : (
      <WaitingActions scope={scope} job={job} />
    );
  return (
    <Card title={title} tools={dead && (items.length > 0 || next) && tools}>
      <QueryForm
        values={filter.values}
        onType={(fields) => setTyped(filterOf(scope, state, fields))}
      >
        <Field label="Key" name="key" placeholder="Any key" />
        <Field label="Match" name="match" options={[prefixMatch, exactMatch]} />
        {state !== "in_flight" && (
          <Field label="Error contains" name="error" placeholder="Any text" />
        )}
      </QueryForm>
      <Table
        listing={{ ...query, pager }}
        id={(j) => j.id}
        empty={empty}
        note={next && items.length < pageSize ? "more may follow" : undefined}
        columns={[
          dead && selection.column,
          ...jobColumns(state, now, group.settings.max_attempts),
          state !== "in_flight" && { title: "Actions", kind: "actions", cell: actions },
        ]}
      />
    </Card>
  );
}
