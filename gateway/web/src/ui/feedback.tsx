// SPDX-License-Identifier: Apache-2.0

import { CircleAlert, Inbox, TriangleAlert } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { ApiError } from "../api/http";
import { type Query, reloadAll } from "../hooks/query";
import { Store, useStore } from "../hooks/store";
import { capitalize, fromNow } from "../text/format";

const tones = {
  good: [
    "healthy",
    "up",
    "online",
    "live",
    "following",
    "active",
    "put",
    "elected",
    "done",
    "stable",
    "replied",
  ],
  warn: [
    "warning",
    "degraded",
    "under-replicated",
    "opening",
    "electing",
    "election",
    "draining",
    "copying",
    "paused",
    "reconnecting",
    "expired",
    "gap",
    "rebalancing",
  ],
  bad: [
    "unhealthy",
    "unreachable",
    "down",
    "unavailable",
    "stopped",
    "stuck",
    "blocked",
    "silent",
    "deleted",
    "lost",
    "forced",
    "rejected",
    "failed",
    "error",
  ],
};

export function Badge({ state }: { state: string }) {
  const [tone = ""] = Object.entries(tones).find(([, states]) => states.includes(state)) ?? [];
  return <span class={`badge ${tone}`}>{state}</span>;
}

export function Ago({ time, otherwise = "–" }: { time?: string; otherwise?: string }) {
  if (!time) return <span class="muted">{otherwise}</span>;
  return (
    <time dateTime={time} title={new Date(time).toLocaleString()}>
      {fromNow(time)}
    </time>
  );
}

export function Empty({
  title,
  command,
  children,
}: {
  title: string;
  command?: string;
  children?: ComponentChildren;
}) {
  return (
    <div class="empty">
      <Inbox />
      <strong>{title}</strong>
      {children && <p class="muted">{children}</p>}
      {command && <code class="chip">{command}</code>}
    </div>
  );
}

export function Alert({ error, children }: { error?: Error; children?: ComponentChildren }) {
  if (!error) return null;
  // The remedies of other errors address programmers, or repeat the message.
  const problem = error instanceof ApiError ? error.problem : undefined;
  const remedy = (problem?.status === 0 || problem?.class === "unknown") && problem.remedy;
  return (
    <div class="alert bad" role="alert">
      <CircleAlert />
      <p>
        {/* The message may begin with a name, which must keep its case. */}
        <strong>Error: {error.message}</strong>
        {remedy && `\n${capitalize(remedy)}.`}
      </p>
      {children}
    </div>
  );
}

export function Warning({ children }: { children: ComponentChildren }) {
  return (
    <div class="alert warn">
      <TriangleAlert />
      <p>{children}</p>
    </div>
  );
}

/** Shows that a query is loading or has failed. */
export function Progress({ query: { data, error } }: { query: Query<unknown> }) {
  if (!error) return data ? null : <div class="loading" role="progressbar" aria-label="Loading" />;
  return (
    <Alert error={error}>
      {data !== undefined && <span>Showing earlier data</span>}
      <button type="button" onClick={reloadAll}>
        Retry
      </button>
    </Alert>
  );
}

const notice = new Store({ text: "" });

/** Confirms an action for a few seconds. */
export const notify = (text: string) => notice.set({ text });

export function Toast() {
  const shown = useStore(notice);
  useEffect(() => () => notify(""), []); // the next session must not see it
  useEffect(() => {
    const timer = shown.text ? setTimeout(notify, 5000, "") : undefined;
    return () => clearTimeout(timer);
  }, [shown]);
  return <div role="status">{shown.text && <p class="toast">{shown.text}</p>}</div>;
}
