// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { logAddress, may, withQuery } from "../../api/client";
import type { JobState } from "../../api/jobs";
import type { Group, Log } from "../../api/types";

export const jobsAddress = (log: Log, group: string, state: JobState) =>
  withQuery(`${logAddress(log)}/jobs`, { group, state });

/** Wraps a table's cell, so that a group's count links to those jobs if the caller may read them. */
export const linkToJobs =
  (log: Log) => (state: JobState, cell: (group: Group) => ComponentChildren) => (group: Group) => {
    if (!group[state] || !may(log, "consume")) return cell(group);
    return (
      <a href={jobsAddress(log, group.name, state)} title="Show these jobs">
        {cell(group)}
      </a>
    );
  };
