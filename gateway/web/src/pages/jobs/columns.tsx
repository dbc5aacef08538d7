// SPDX-License-Identifier: Apache-2.0

import type { JobState } from "../../api/jobs";
import type { Job } from "../../api/types";
import { escapeControls } from "../../text/bytes";
import { elapsed } from "../../text/elapsed";
import { plural, timestamp } from "../../text/format";
import { timeOfDay } from "../../text/history";
import { Data, Part, Value } from "../../ui/content";
import { Ago } from "../../ui/feedback";
import type { Column } from "../../ui/table";

const failureOf = (job: Job) => job.error ?? job.reason;

/** The key has a line of its own, so that a long one leaves the value its width. */
function Message({ job }: { job: Job }) {
  const time = (t?: string) => t && timestamp(t);
  const details = {
    ID: job.id,
    Pushed: time(job.append_time),
    Worker: job.worker && <Data text={job.worker} />,
    Reason: job.reason,
    Error: job.error && <Data text={job.error} limit={job.error.length} />,
    "Failed attempts": job.attempts,
    Since: time(job.since),
    Due: time(job.due),
    Expires: time(job.expires),
  };
  const note = failureOf(job) ?? job.worker;
  return (
    <>
      <Value title={job.reason ? "Dead letter" : "Job"} content={job} details={details} />
      {job.key && (
        <small class="clip">
          Key <Part content={job} part="key" />
        </small>
      )}
      {note && (
        <small class="clip narrow">
          <Data text={note} />
        </small>
      )}
    </>
  );
}

function Failure({ job }: { job: Job }) {
  const failure = failureOf(job);
  if (!failure && !job.attempts) return <span class="muted">–</span>;
  return (
    <>
      <div class="clip key" title={escapeControls(failure ?? "")}>
        <Data text={failure} />
      </div>
      <small>
        {plural(job.attempts, "attempt")}
        {job.since && ` · ${timeOfDay(new Date(job.since))}`}
      </small>
    </>
  );
}

function Running({ job, now }: { job: Job; now: string }) {
  if (job.prefetched) return <span class="muted">not started</span>;
  if (!job.since) return <span class="muted">unknown</span>;
  return (
    <>
      <strong>{elapsed(job.since, now)}</strong>
      <small class="clip">since {timeOfDay(new Date(job.since))}</small>
    </>
  );
}

/** Returns the columns that describe jobs in a state. A maxAttempts of 0 or below is no limit. */
export function jobColumns(state: JobState, now: string, maxAttempts = 0): Column<Job>[] {
  const failure: Column<Job> = { title: "Failure", minor: true, cell: (j) => <Failure job={j} /> };
  const byState: Record<JobState, Column<Job>[]> = {
    ready: [failure, { title: "Pushed", cell: (j) => <Ago time={j.append_time} /> }],
    delayed: [failure, { title: "Due", cell: (j) => <Ago time={j.due} /> }],
    in_flight: [
      {
        title: "Worker",
        minor: true,
        cell: (j) => (
          <div class="clip key">
            <Data text={j.worker} />
          </div>
        ),
      },
      {
        title: "Attempt",
        kind: "number",
        cell: (j) => (maxAttempts > 0 ? `${j.attempt} of ${maxAttempts}` : j.attempt),
      },
      { title: "Running for", kind: "number", cell: (j) => <Running job={j} now={now} /> },
    ],
    dead: [failure],
  };
  return [
    { title: "ID", minor: true, cell: (j) => j.id },
    { title: "Message", kind: "fill", cell: (j) => <Message job={j} /> },
    ...byState[state],
  ];
}
