// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { type JobState, jobStates } from "../../api/jobs";
import type { Group, Log, Page } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { useQuery } from "../../hooks/query";
import { capitalize, count } from "../../text/format";
import { Progress, Warning } from "../../ui/feedback";
import { Estimate } from "../../ui/figure";
import { Card } from "../../ui/layout";
import { groupsPath } from "../consumers/actions";
import { GroupChoice, NoGroups } from "../queues/groups";
import { jobsAddress } from "./link";
import { JobList } from "./list";

function States({ log, group, current }: { log: Log; group: Group; current: JobState }) {
  const isEstimate = (state: JobState) => !group.exact && ["ready", "delayed"].includes(state);
  return (
    <nav class="tabs" aria-label="States">
      {jobStates.map((state) => (
        <a
          key={state}
          href={jobsAddress(log, group.name, state)}
          aria-current={state === current && "page"}
        >
          {capitalize(state.replace("_", " "))}{" "}
          <span class={state === "dead" && group.dead ? "chip bad" : "chip"}>
            {isEstimate(state) ? <Estimate value={group[state]} /> : count(group[state])}
          </span>
        </a>
      ))}
    </nav>
  );
}

/** Returns what to show if the address names no group or state: the first that has jobs. */
function firstView(groups: Group[], states: JobState[], name: string) {
  const stateOf = (g?: Group) => states.find((state) => g?.[state]);
  const group = groups.find((g) => g.name === name) ?? groups.find(stateOf) ?? groups[0];
  return { group: group?.name ?? "", state: stateOf(group) ?? "ready" };
}

function GroupJobs({ log, groups, only }: { log: Log; groups: Group[]; only?: JobState }) {
  const param = useParams();
  // The view must not follow the counts while the user reads it.
  const [first] = useState(() =>
    firstView(groups, only ? [only] : ["in_flight", "ready", "dead", "delayed"], param("group")),
  );
  const name = param("group") || first.group;
  const state = only ?? jobStates.find((s) => s === param("state")) ?? first.state;
  const group = groups.find((g) => g.name === name);
  return (
    <>
      <GroupChoice groups={groups} name={name} />
      {group && !only && <States log={log} group={group} current={state} />}
      {group?.paused && <Warning>The group is paused, so no job is delivered.</Warning>}
      {group && <JobList key={`${name} ${state}`} log={log} group={group} state={state} />}
    </>
  );
}

/** The jobs of a log's groups, by state or in only one. */
export function Jobs({ log, only }: { log: Log; only?: JobState }) {
  const groups = useQuery<Page<Group>>(groupsPath(log), 3000);
  if (groups.data?.items?.length)
    return <GroupJobs log={log} groups={groups.data.items} only={only} />;
  return (
    <Card title={only === "dead" ? "Dead letters" : "Jobs"}>
      <Progress query={groups} />
      {groups.data && <NoGroups log={log} />}
    </Card>
  );
}
