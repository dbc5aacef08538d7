// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { type Params, withQuery } from "../../api/client";
import type { Consumer, Page } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { count, rate } from "../../text/format";
import { isKept, timelineOf } from "../../text/history";
import { Progress } from "../../ui/feedback";
import { historyEveryMs, historyMinutes, Omitted } from "../../ui/history";
import { Plot } from "../../ui/plot";

/** Loads the matching consumers with their histories, those that are stuck first. */
export const useHistories = (match: Params) =>
  useQuery<Page<Consumer>>(
    withQuery("/v1/consumers", { ...match, sort: "stuck", history: historyMinutes }),
    historyEveryMs,
  );

/** The last hour of a consumer. Groups may receive the same message, so they are never added. */
export function ConsumerPlots({ consumer: { kind, history } }: { consumer: Consumer }) {
  const { times, of } = timelineOf(history);
  if (!isKept(history)) return <Omitted history={history} of="consumers" />;
  if (kind !== "group") {
    return (
      <div class="columns">
        <Plot title="Lag" times={times} format={count} series={{ Records: of("lag") }} />
        <Plot title="Progress" times={times} format={rate} series={{ Committed: of("done") }} />
      </div>
    );
  }
  const [inFlight, delayed] = [of("in_flight"), of("delayed")];
  const ready = of("lag").map((lag, i) =>
    lag === null ? null : Math.max(lag - (inFlight[i] ?? 0) - (delayed[i] ?? 0), 0),
  );
  return (
    <div class="columns">
      <Plot
        title="Backlog"
        times={times}
        format={count}
        series={{ Ready: ready, "In flight": inFlight, Delayed: delayed }}
      />
      <Plot
        title="Outcomes"
        times={times}
        format={rate}
        series={{ Acked: of("done"), Failed: of("failed") }}
      />
      {of("dead").some(Boolean) && (
        <Plot
          title="Dead letters kept"
          times={times}
          format={count}
          series={{ Dead: of("dead") }}
        />
      )}
    </div>
  );
}

interface Props extends Pick<Consumer, "log" | "kind" | "name"> {
  /** Shown in addition if the consumer has no history. */
  children?: ComponentChildren;
}

export function ConsumerHistory({ log, kind, name, children }: Props) {
  const query = useHistories({ log, kind, name });
  const consumer = query.data?.items?.[0];
  return (
    <>
      <Progress query={query} />
      {consumer && <ConsumerPlots consumer={consumer} />}
      {consumer && !isKept(consumer.history) ? children : null}
    </>
  );
}
