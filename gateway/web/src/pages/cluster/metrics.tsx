// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { withQuery } from "../../api/client";
import type { Broker, Measure, Page, Traffic } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { useQuery } from "../../hooks/query";
import { byteRate, cpu, latency, listSome, rate } from "../../text/format";
import { Progress, Warning } from "../../ui/feedback";
import { Select } from "../../ui/form";
import { PageHeader } from "../../ui/layout";
import { Plot } from "../../ui/plot";

/** Arranges points at even steps, so that missing ones become gaps, also at the end. */
function timeline(traffic?: Traffic) {
  const points = new Map(traffic?.points.map((p) => [Date.parse(p.time) / 1000, p]));
  const times: number[] = [];
  const end = traffic?.end ? Date.parse(traffic.end) / 1000 : Math.max(...points.keys()) + 1;
  for (let t = Math.min(...points.keys()); traffic && t < end; t += traffic.step_seconds)
    times.push(t);
  return { times, of: (measure: Measure) => times.map((t) => points.get(t)?.[measure] ?? null) };
}

export function MainPlots({ traffic }: { traffic?: Traffic }) {
  const { times, of } = timeline(traffic);
  return (
    <>
      <Plot
        title="Throughput"
        times={times}
        format={rate}
        series={{ Published: of("records_in"), Delivered: of("records_out") }}
      />
      <Plot
        title="Publish latency"
        times={times}
        format={latency}
        series={{ p99: of("ack_p99"), p50: of("ack_p50") }}
      />
    </>
  );
}

const spans: Record<string, number> = {
  "Last minute": 1,
  "Last 5 minutes": 5,
  "Last 15 minutes": 15,
  "Last hour": 60,
};

const allBrokers = "All brokers";

export function MetricsPage() {
  const [span, setSpan] = useState("Last 5 minutes");
  const node = useParams()("broker");
  const brokers = useQuery<Page<Broker>>("/v1/nodes").data?.items ?? [];
  const down = brokers.filter((b) => b.state === "down" && (!node || b.name === node));
  const traffic = useQuery<Traffic>(withQuery("/v1/traffic", { minutes: spans[span], node }));
  const { times, of } = timeline(traffic.data);
  return (
    <>
      <PageHeader
        title="Metrics"
        subtitle={
          node ? `Measured at ${node}` : "Measured at the brokers and summed over all of them"
        }
      >
        <Select
          label="Broker"
          value={node || allBrokers}
          options={[allBrokers, ...brokers.map((b) => b.name)]}
          onChange={(name) => setParams({ broker: name === allBrokers ? "" : name })}
        />
        <Select label="Time span" value={span} options={Object.keys(spans)} onChange={setSpan} />
      </PageHeader>
      {traffic.error && <Progress query={traffic} />}
      {down.length > 0 && (
        <Warning>
          {listSome(down.map((b) => b.name))} {down.length > 1 ? "are" : "is"} down. The charts have
          no figures of a broker while it is down.
        </Warning>
      )}
      <div class="columns">
        <MainPlots traffic={traffic.data} />
        <Plot
          title="Bandwidth"
          times={times}
          format={byteRate}
          series={{ In: of("bytes_in"), Out: of("bytes_out") }}
        />
        <Plot
          title="Queues and caches"
          times={times}
          format={rate}
          series={{ Consumed: of("consumed"), "Cache reads": of("cache_reads") }}
        />
        <Plot
          title="Disk flushes"
          times={times}
          format={rate}
          series={{ Flushes: of("flushes") }}
        />
        <Plot
          title="Errors"
          times={times}
          format={rate}
          series={{ "Returned to clients": of("errors") }}
        />
        <Plot title="CPU" times={times} format={cpu} series={{ "Of one core": of("cpu") }} />
      </div>
    </>
  );
}
