// SPDX-License-Identifier: Apache-2.0

import { TriangleAlert } from "lucide-preact";
import type { Status, Traffic } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { PageHeader, Tabs } from "../../ui/layout";
import { Brokers } from "./brokers";
import { Events } from "./events";
import { Moves } from "./moves";
import { AllShards } from "./shards";

export function FailedChecks({ status }: { status?: Status }) {
  const reasons = status?.checks.filter((check) => !check.ok).map((check) => check.reason);
  if (!status || !reasons?.length) return null;
  return (
    <div class={`alert ${status.verdict === "degraded" ? "warn" : "bad"}`} role="status">
      <TriangleAlert />
      <p>
        <strong>The cluster is {status.verdict}</strong>
        {`\n${reasons.join("\n")}`}
      </p>
    </div>
  );
}

export function LogWarnings({ status }: { status?: Status }) {
  if (!status?.warnings?.length) return null;
  const ofSite = status.warnings.some(({ name }) => name === "standby" || name === "read_only");
  return (
    <div class="alert warn" role="status">
      <TriangleAlert />
      <p>
        <strong>{ofSite ? "This site needs attention" : "Some logs need attention"}</strong>
        {`\n${status.warnings.map((warning) => warning.reason).join("\n")}`}
      </p>
    </div>
  );
}

export function ClusterPage({ status, tab }: { status?: Status; tab?: string }) {
  const traffic = useQuery<Traffic>("/v1/traffic?minutes=1");
  return (
    <>
      <PageHeader title="Cluster" subtitle="Brokers, the shards they hold, and what has changed" />
      <FailedChecks status={status} />
      <LogWarnings status={status} />
      <Brokers load={traffic.data?.nodes} manage />
      <Tabs
        base="#/cluster"
        current={tab}
        tabs={{ shards: <AllShards />, moves: <Moves />, events: <Events /> }}
      />
    </>
  );
}
