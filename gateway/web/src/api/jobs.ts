// SPDX-License-Identifier: Apache-2.0

// A group's jobs: the messages that it has not settled.

import { readJson } from "../hooks/query";
import { get, logPath, withQuery } from "./client";
import type { JobPage, Log } from "./types";

export const jobStates = ["ready", "delayed", "in_flight", "dead"] as const;
export type JobState = (typeof jobStates)[number];

export const jobsPath = (log: Log, group: string) =>
  `${logPath(log, "queues")}/groups/${encodeURIComponent(group)}/jobs`;

/** The gateway bounds each request, and this bounds the search for a page. */
const maxRequests = 5;

/** Reads a page, and continues after those that are empty. */
export async function readJobs(path: string, signal: AbortSignal): Promise<JobPage> {
  const url = new URL(path, location.origin);
  let page = await readJson<JobPage>(path, signal);
  for (let n = 1; n < maxRequests && page.next && page.items.length === 0; n++) {
    url.searchParams.set("cursor", page.next);
    page = await readJson<JobPage>(url.pathname + url.search, signal);
  }
  return page;
}

/** One action takes about this many jobs at most, which bounds the time to count them and the request's size. */
const maxSelection = 100_000;

/** Returns the ids of a listing's jobs from all its pages, and whether it has stopped early. */
export async function listIds(path: string) {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await get<JobPage>(withQuery(path, { limit: 1000, values: false, cursor }));
    ids.push(...page.items.map((job) => job.id));
    cursor = page.next;
  } while (cursor && ids.length < maxSelection);
  return { ids, more: Boolean(cursor) };
}
