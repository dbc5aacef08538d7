// SPDX-License-Identifier: Apache-2.0

import { withQuery } from "../../api/client";
import type { Log, Page } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { bytes, count, rate } from "../../text/format";
import { isKept, timelineOf } from "../../text/history";
import { Progress } from "../../ui/feedback";
import { historyEveryMs, historyMinutes, Omitted } from "../../ui/history";
import { Plot } from "../../ui/plot";

export function useLogHistory({ log }: Log) {
  const path = withQuery("/v1/logs", { log, history: historyMinutes });
  const query = useQuery<Page<Log>>(path, historyEveryMs);
  return { query, history: query.data?.items?.[0]?.history };
}

/** The last hour of a log's size and traffic. */
export function LogHistory({ log }: { log: Log }) {
  const { query, history } = useLogHistory(log);
  const { times, of } = timelineOf(history);
  if (query.data && !isKept(history)) return <Omitted history={history} of="logs" />;
  return (
    <>
      <Progress query={query} />
      <div class="columns">
        {log.preset === "queue" && (
          <Plot
            title="Backlog"
            times={times}
            format={count}
            series={{ Depth: of("depth"), "Dead letters": of("dead") }}
          />
        )}
        {log.preset === "cache" && (
          <Plot title="Keys" times={times} format={count} series={{ Keys: of("keys") }} />
        )}
        <Plot
          title="Records"
          times={times}
          format={rate}
          series={{ "In (attempts)": of("records_in"), Out: of("records_out") }}
        />
        <Plot title="Size" times={times} format={bytes} series={{ "On disk": of("bytes") }} />
      </div>
      <p class="muted">
        The rate in counts every attempt to write, including those that are refused and retried.
      </p>
    </>
  );
}
