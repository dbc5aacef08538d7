// SPDX-License-Identifier: Apache-2.0

import { TriangleAlert } from "lucide-preact";
import type { Status, StatusWarning, Traffic } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery } from "../../hooks/query";
import { plural } from "../../text/format";
import { PageHeader, Tabs } from "../../ui/layout";
import { Brokers } from "./brokers";
import { Events } from "./events";
import { Moves } from "./moves";
import { AllShards } from "./shards";

/** The reasons of the other checks include their remedy. */
const remedies: Record<string, string> = {
  brokers: "Start the brokers that are down, and see the logs of the others.",
  shards_open: "The cluster's list of shards gives the reason for each.",
  shards_replicated: "The cluster's list of shards gives the reason for each.",
};

export function FailedChecks({ status }: { status?: Status }) {
  const failed = status?.checks.filter((check) => !check.ok) ?? [];
  // The state of the shards is usually the effect of another fault.
  const cause =
    failed.find((check) => !check.advisory && check.name !== "shards_open") ??
    failed.find((check) => check.name === "brokers") ??
    failed.find((check) => !check.advisory) ??
    failed[0];
  if (!status || !cause) return null;
  const others = failed.filter((check) => check !== cause);
  return (
    <div class={`alert ${status.verdict === "degraded" ? "warn" : "bad"}`} role="status">
      <TriangleAlert />
      <p>
        <strong>The cluster is {status.verdict}</strong>
        {`\n${cause.reason}\n${remedies[cause.name] ?? ""}`}
      </p>
      {others.length > 0 && (
        <details>
          <summary>{plural(others.length, "more failed check")}</summary>
          <p>{others.map((check) => check.reason).join("\n")}</p>
        </details>
      )}
    </div>
  );
}

const siteWarnings = ["standby", "read_only", "key_expiry", "key_memory", "audit_outbox"];

/** A warning on a line of its own, with a link to its log. */
function Reason({ warning: { log, reason } }: { warning: StatusWarning }) {
  const at = log ? reason.indexOf(log) : -1;
  if (!log || at < 0) return <>{`\n${reason}`}</>;
  return (
    <>
      {`\n${reason.slice(0, at)}`}
      <a href={`#/logs/${log}`}>{realName(log)}</a>
      {reason.slice(at + log.length)}
    </>
  );
}

export function LogWarnings({ status }: { status?: Status }) {
  if (!status?.warnings?.length) return null;
  const ofSite = status.warnings.some(({ name }) => siteWarnings.includes(name));
  return (
    <div class="alert warn" role="status">
      <TriangleAlert />
      <p>
        <strong>{ofSite ? "This site needs attention" : "Some logs need attention"}</strong>
        {status.warnings.map((warning, i) => (
          <Reason key={i} warning={warning} />
        ))}
        {status.warnings.some(({ name }) => name === "key_memory") && (
          <>
            {"\nThe "}
            <a href="#/caches?sort=keys">caches with the most keys</a> show in their History tab
            when they grew.
          </>
        )}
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
