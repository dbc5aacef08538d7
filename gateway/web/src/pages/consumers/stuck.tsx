// SPDX-License-Identifier: Apache-2.0

import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { withQuery } from "../../api/client";
import type { Consumer, Page } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { fromNow, plural } from "../../text/format";
import { stuckCause, stuckSince } from "../../text/history";
import { Badge, Warning } from "../../ui/feedback";
import { historyEveryMs } from "../../ui/history";
import { blockText } from "../processors/processors";

const maxNamed = 5;

/** The stuck consumers of the log whose page is open. */
export const StuckInLog = createContext<Consumer[]>([]);

/** Loads the stuck consumers of a log that the caller may see. */
export function useStuckConsumers(log?: string) {
  const path = log && withQuery("/v1/consumers", { log, sort: "stuck" });
  return useQuery<Page<Consumer>>(path, historyEveryMs).data?.items?.filter((c) => c.stuck) ?? [];
}

/** Marks a consumer if it is stuck, with the time since when. */
export function StuckMark({ consumer: { stuck, kind } }: { consumer: Consumer }) {
  if (!stuck) return null;
  return (
    <span title={stuckCause(stuck, kind)}>
      <Badge state="stuck" /> <small>{stuckSince(stuck)}</small>
    </span>
  );
}

/** Returns a function that finds a consumer in [StuckInLog], if it is stuck in the shard or in any. */
export function useStuck(kind: Consumer["kind"]) {
  const all = useContext(StuckInLog);
  return (name: string, shard?: number) =>
    all.find(
      (c) =>
        c.kind === kind &&
        c.name === name &&
        (shard === undefined || c.stuck?.shards?.includes(shard)),
    );
}

interface NoticeProps {
  consumers: Consumer[];
  /** Returns the name by which the notice calls a consumer. */
  nameOf?(consumer: Consumer): string;
}

/** Names the stuck consumers of a page, each with its cause and start. */
export function StuckNotice({ consumers, nameOf = (c) => c.name }: NoticeProps) {
  const lines = consumers.flatMap((c) => {
    if (!c.stuck) return [];
    const start = `${stuckSince(c.stuck)} (${fromNow(c.stuck.since)})`;
    const cause = c.blocked
      ? blockText(c.blocked.shards, c.blocked.first)
      : stuckCause(c.stuck, c.kind);
    return `${escapeControls(nameOf(c))} is stuck ${start}. ${cause}.`;
  });
  if (lines.length === 0) return null;
  const others = lines.splice(maxNamed).length;
  if (others > 0) lines.push(`And ${plural(others, "other")}.`);
  return <Warning>{lines.join("\n")}</Warning>;
}
