// SPDX-License-Identifier: Apache-2.0

import { duration, MargayError } from "./errors.js";
import { checkStrictly, type Names } from "./options.js";
import { encodeLine, type RecordOptions, StreamRecord, toData, type Value } from "./records.js";
import type { Call } from "./request.js";
import { type Session, segment } from "./session.js";
import type { CallOptions } from "./signals.js";

/** The settings of a schedule. Either `cron` or `everyMs` is required. */
export interface ScheduleOptions extends Pick<RecordOptions, "headers" | "priority">, CallOptions {
  /** Five fields, six with the seconds first, or a name such as "@daily". */
  cron?: string;
  /** The IANA time zone of `cron`. The default is UTC. */
  zone?: string;
  /** The interval between ticks, at least 100. */
  everyMs?: number;
  /** The lifetime of each message. */
  ttlMs?: number;
  /** Replaces the settings of an existing schedule. Otherwise other settings are a "conflict". */
  update?: boolean;
}

const scheduleNames: Names<ScheduleOptions> = {
  cron: true,
  zone: true,
  everyMs: true,
  headers: true,
  ttlMs: true,
  priority: true,
  update: true,
  signal: true,
};

/** A schedule's state, and the value and headers of its messages. */
export interface Schedule extends Pick<StreamRecord, "value" | "text" | "headers"> {
  name: string;
  cron?: string;
  zone?: string;
  /** The interval as the server spells it, such as "5m". */
  every?: string;
  /** The lifetime of each message, spelled likewise. */
  ttl?: string;
  priority: number;
  paused: boolean;
  /** The next tick. It is absent in a pause. */
  next?: Date;
  /** The latest tick that was pushed. */
  last?: Date;
  /** The number of ticks that were pushed, without manual runs. */
  ticks: number;
  /** Why ticks cannot be pushed, such as a full disk. */
  problem?: string;
  /** The value and the headers are empty, because the key may not read the messages. */
  withheld: boolean;
}

export interface StoredSchedule
  extends Pick<
    Schedule,
    "name" | "cron" | "zone" | "every" | "ttl" | "paused" | "ticks" | "problem"
  > {
  next?: string;
  last?: string;
  priority?: number;
  withheld?: boolean;
}

export function scheduleOf(data: StoredSchedule): Schedule {
  const {
    name,
    cron,
    zone,
    every,
    ttl,
    priority = 0,
    paused,
    ticks,
    problem,
    withheld = false,
  } = data;
  const message = new StreamRecord({ ...data, shard: 0, offset: 0, append_time: "" });
  const { value, text, headers } = message;
  const [next, last] = [data.next, data.last].map((time) => (time ? new Date(time) : undefined));
  return {
    name,
    cron,
    zone,
    every,
    ttl,
    priority,
    paused,
    next,
    last,
    ticks,
    problem,
    withheld,
    value,
    text,
    headers,
  };
}

export const schedulePath = (queue: string, name: string) => `${queue}/schedules/${segment(name)}`;

function withSortedKeys(_: string, value: unknown) {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Encodes equal JSON values alike, as the Python client does, so they do not conflict. */
function stable(value: Value) {
  const data = toData(value);
  return data === value ? data : JSON.stringify(JSON.parse(String(data)), withSortedKeys);
}

/** Returns the call that creates or updates a schedule of the queue at a path. */
export function storeSchedule(
  queue: string,
  name: string,
  value: Value,
  options: ScheduleOptions,
): Call {
  checkStrictly("createSchedule", options, scheduleNames);
  const { cron, zone, everyMs, update, headers, ttlMs, priority } = options;
  const message = JSON.parse(encodeLine({ value: stable(value), headers, ttlMs, priority }));
  const settings = { ...message, cron, zone, every: duration(everyMs, "everyMs") };
  return {
    signal: options.signal,
    method: update ? "PUT" : "POST",
    path: update ? schedulePath(queue, name) : `${queue}/schedules`,
    body: JSON.stringify(update ? settings : { ...settings, name }),
    headers: { "Content-Type": "application/json" },
  };
}

/** A schedule in the list of a namespace, which has no values and headers. */
export interface ListedSchedule extends Schedule {
  queue: string;
}

interface SchedulePage {
  items: (StoredSchedule & { queue: string })[];
  unreachable: { queue: string; error: string }[];
}

export async function* allSchedules(
  session: Session,
  signal?: AbortSignal,
): AsyncGenerator<ListedSchedule, void> {
  const [path] = session.locate("schedules", "");
  const missed: string[] = [];
  for await (const page of session.pages<SchedulePage>({ path, signal })) {
    for (const item of page.items) yield { ...scheduleOf(item), queue: item.queue, withheld: true };
    missed.push(...page.unreachable.map(({ queue, error }) => `${queue} (${error})`));
  }
  if (missed.length > 0) {
    const message = `list schedules: those of these queues are missing: ${missed.join(", ")}`;
    throw new MargayError("unavailable", message, { retryable: true });
  }
}
