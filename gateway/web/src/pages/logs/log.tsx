// SPDX-License-Identifier: Apache-2.0

import { useLayoutEffect } from "preact/hooks";
import { logAddress, may, mayReadAll, withQuery } from "../../api/client";
import type { Caller, Log, Page } from "../../api/types";
import { Topic } from "../../hooks/decoded";
import { realName } from "../../hooks/names";
import { useQuery } from "../../hooks/query";
import { plural } from "../../text/format";
import { Badge, Empty, Progress } from "../../ui/feedback";
import { PageHeader, type TabSet, Tabs } from "../../ui/layout";
import { PutKey } from "../caches/edit";
import { Changes, Keys } from "../caches/keys";
import { LogShards } from "../cluster/shards";
import { StuckInLog, StuckNotice, useStuckConsumers } from "../consumers/stuck";
import { Jobs } from "../jobs/jobs";
import { FindReply, SendCall } from "../queues/calls";
import { Groups } from "../queues/groups";
import { Schedules } from "../queues/schedules";
import { Activity } from "../streams/activity";
import { Publish } from "../streams/publish";
import { Browse, LiveTail } from "../streams/records";
import { Conditions } from "./conditions";
import { LogHistory } from "./history";
import { SettingsTab } from "./settings";
import { UsageStrip } from "./usage";

function dataTabs(log: Log): TabSet {
  const records = may(log, "subscribe") && {
    "live-tail": <LiveTail log={log} />,
    browse: <Browse log={log} />,
  };
  const groups = {
    groups: may(log, "consume", "manage") && <Groups log={log} />,
    jobs: may(log, "consume") && <Jobs log={log} />,
    "dead-letters": may(log, "consume") && <Jobs log={log} only="dead" />,
  };
  switch (log.preset) {
    case "stream":
      return { ...records, activity: mayReadAll(log) && <Activity log={log} />, ...groups };
    case "cache":
      return may(log, "read", "subscribe")
        ? { keys: <Keys log={log} />, "live-changes": <Changes log={log} /> }
        : {};
    case "queue":
      return {
        ...groups,
        ...records,
        schedules: may(log, "publish", "consume", "manage") && <Schedules log={log} />,
      };
  }
}

/** A stream, cache or queue, with the tabs that the caller's grants allow. */
export function LogPage({ name, tab, caller }: { name: string; tab?: string; caller: Caller }) {
  const found = useQuery<Page<Log>>(withQuery("/v1/logs", { log: name, usage: true }), 3000);
  const log = found.data?.items?.find((l) => [l.log, realName(l.log, l.kafka_name)].includes(name));
  const base = log && logAddress(log);
  const stuck = useStuckConsumers(log?.usage && log.log);
  useLayoutEffect(() => {
    // Links from shards and moves do not know the kind of log.
    if (base && location.hash === `#/logs/${name}`) location.replace(base);
  }, [base, name]);
  const [tenant, namespace, title = "Unknown log"] = realName(
    log?.log ?? name,
    log?.kafka_name,
  ).split("/");
  if (!log || !base) {
    return (
      <>
        <PageHeader title={title} />
        <Progress query={found} />
        {found.data && (
          <Empty title="Log not found">
            {name} does not exist, or your key has no grant on it.
          </Empty>
        )}
      </>
    );
  }
  const tabs = {
    ...dataTabs(log),
    history: log.usage && <LogHistory log={log} />,
    shards: may(log, "manage") && <LogShards log={log} operator={caller.operator} />,
    settings: may(log, "manage") && <SettingsTab log={log} caller={caller} />,
  };
  return (
    <>
      <PageHeader
        title={title}
        parent={`${log.preset}s`}
        badge={<Badge state={found.error ? "unknown" : log.state} />}
        subtitle={`${tenant}/${namespace} · ${plural(log.shards, "shard")} · ${plural(log.replicas, "replica")}`}
      >
        {log.preset === "queue" && may(log, "publish", "consume") && <FindReply log={log} />}
        {log.preset === "queue" && may(log, "publish") && <SendCall log={log} />}
        {log.preset === "cache"
          ? may(log, "write", "publish") && <PutKey log={log} />
          : may(log, "publish") && <Publish log={log} />}
      </PageHeader>
      <Conditions usage={log.usage} />
      <StuckNotice consumers={stuck} />
      {log.usage && (
        <UsageStrip
          preset={log.preset}
          usage={found.error ? { ...log.usage, state: "stale" } : log.usage}
        />
      )}
      {Object.values(tabs).some(Boolean) ? (
        <Topic.Provider value={`${tenant}/${namespace}/${title}`}>
          <StuckInLog.Provider value={stuck}>
            <Tabs base={base} current={tab} tabs={tabs} keep={["group"]} />
          </StuckInLog.Provider>
        </Topic.Provider>
      ) : (
        <Empty title={`Your key cannot read this ${log.preset}`}>
          It grants only {log.actions.join(" and ")}.
        </Empty>
      )}
    </>
  );
}
