// SPDX-License-Identifier: Apache-2.0

import type { Preset, Usage } from "../../api/types";
import { byteRate, bytes, count, rate } from "../../text/format";
import { Figure } from "../../ui/figure";
import { Unmatched } from "../queues/unmatched";

/** A log's size and traffic, below its title. */
export function UsageStrip({ preset, usage }: { preset: Preset; usage: Usage }) {
  const { rates } = usage;
  const tiered = usage.remote_bytes !== undefined;
  const item = (label: string, value: number | undefined, format: typeof count, note?: string) => (
    <div>
      <dt>{label}</dt>
      <dd>
        <Figure of={usage} value={value} format={format} /> {note && <small>{note}</small>}
      </dd>
    </div>
  );
  return (
    <dl class="card strip">
      {preset === "queue" && (
        <div>
          <dt>Depth</dt>
          <dd>
            <Figure
              of={usage}
              value={usage.depth}
              upperBound={usage.depth_is_upper_bound}
              format={count}
            />
          </dd>
        </div>
      )}
      {Boolean(usage.unmatched || usage.unmatched_is_estimate) && (
        <div>
          <dt>Unmatched</dt>
          <dd>
            <Unmatched usage={usage} /> <small>kept, because no group selects them</small>
          </dd>
        </div>
      )}
      {Boolean(usage.dropped) &&
        item("Dropped", usage.dropped, count, "because no group selected them")}
      {preset === "cache" && item("Keys", usage.keys, count)}
      {item(tiered ? "On disk" : "Size", usage.bytes, bytes)}
      {tiered && item("In the store", usage.remote_bytes, bytes)}
      {tiered && item("Upload backlog", usage.backlog_bytes, bytes)}
      <div>
        <dt>Records</dt>
        <dd>
          <Figure
            of={usage}
            value={usage.records}
            upperBound={usage.records_is_upper_bound}
            format={count}
          />
        </dd>
      </div>
      {item("In (attempts)", rates?.records_in, rate, rates && byteRate(rates.bytes_in))}
      {item("Out", rates?.records_out, rate, rates && byteRate(rates.bytes_out))}
    </dl>
  );
}
