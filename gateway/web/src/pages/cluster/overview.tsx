// SPDX-License-Identifier: Apache-2.0

import type { Status, Traffic } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { byteRate, bytes, count, latency, plural, rate, sum } from "../../text/format";
import { Progress } from "../../ui/feedback";
import { Card, Facts, PageHeader, Stat } from "../../ui/layout";
import { GroupsWithDeadLetters, StuckConsumers } from "../consumers/attention";
import { LaggingConsumers } from "../consumers/consumers";
import { LargestLogs } from "../logs/list";
import { StrandedMessages } from "../queues/unmatched";
import { Brokers } from "./brokers";
import { FailedChecks, LogWarnings } from "./cluster";
import { RecentEvents } from "./events";
import { MainPlots } from "./metrics";
import { Standbys } from "./standbys";

export function OverviewPage({ status }: { status?: Status }) {
  const traffic = useQuery<Traffic>("/v1/traffic");
  const reporting = !traffic.error && traffic.data?.nodes.length;
  const now = reporting ? traffic.data?.points.at(-1) : undefined;
  const states = status?.shards.states;
  const shards = states && sum(Object.values(states), Number);
  const serving =
    states && sum(["open", "online", "under-replicated"], (state) => states[state] ?? 0);
  const tiered = (size: number) =>
    status?.tier?.partial ? "Unknown while shards are not served" : bytes(size);
  return (
    <>
      <PageHeader
        title="Overview"
        subtitle={status && `Cluster ${status.cluster} · version ${status.version}`}
      />
      <FailedChecks status={status} />
      <LogWarnings status={status} />
      {traffic.error && <Progress query={traffic} />}
      <StuckConsumers />
      <GroupsWithDeadLetters />
      <div class="stats">
        <Stat
          label="Records published"
          value={rate(now?.records_in)}
          note={byteRate(now?.bytes_in)}
        />
        <Stat
          label="Publish latency, p99"
          value={latency(now?.ack_p99)}
          note={`median ${latency(now?.ack_p50)}`}
        />
        <Stat label="Shards serving" value={count(serving)} note={`of ${count(shards)}`} />
        <Stat
          label="Connections, with internal ones"
          value={count(status?.connections)}
          note={status && plural(status.subscriptions, "subscription")}
        />
      </div>
      <div class="columns">
        <MainPlots traffic={traffic.data} />
      </div>
      <LaggingConsumers />
      <StrandedMessages />
      <Brokers load={traffic.data?.nodes} />
      {status?.standbys && <Standbys />}
      {status?.tier && (
        <Card title="Store of tiered streams">
          <Facts
            facts={{
              URL: status.tier.store,
              "In the store": tiered(status.tier.remote_bytes),
              "Upload backlog": tiered(status.tier.backlog_bytes),
            }}
          />
        </Card>
      )}
      <LargestLogs />
      <RecentEvents />
    </>
  );
}
