// SPDX-License-Identifier: Apache-2.0

import { withQuery } from "../../api/client";
import type { Consumer } from "../../api/types";
import type { Listing } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { count, plural } from "../../text/format";
import { Badge } from "../../ui/feedback";
import { Estimate, Figure } from "../../ui/figure";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";
import { StuckMark } from "./stuck";

export const kafkaGroupAddress = (c: Pick<Consumer, "log" | "name">) =>
  withQuery(`#/consumers/kafka/${c.log.slice(0, c.log.lastIndexOf("/"))}`, { group: c.name });

export const uncommittedNote = (records: number) =>
  `The lag leaves out ${plural(records, "record")} in partitions where the group has not committed.`;

/** A consumer's lag, marked if it is only a bound. */
export function Lag({ consumer: c }: { consumer: Consumer }) {
  if (c.lag_is_lower_bound && c.state === "current")
    return <span title={uncommittedNote(c.uncommitted ?? 0)}>≥ {count(c.lag)}</span>;
  return <Figure of={c} value={c.lag} upperBound={c.lag_is_upper_bound} format={count} />;
}

/**
 * Marks the records that were deleted before a consumer had read them. Its lag leaves them out.
 * The figure is an upper bound, because a filter may not have selected them.
 */
export function Lost({ records }: { records?: number }) {
  if (!records) return null;
  return (
    <span class="chip bad" title="Deleted by retention or a trim before they were read">
      up to {count(records)} lost
    </span>
  );
}

/** The part of a group's lag that no worker could take now. */
export function Delayed({ consumer: c }: { consumer: Consumer }) {
  if (c.kind !== "group") return null;
  if (c.delayed_is_lower_bound) return <Estimate value={c.delayed ?? 0} />;
  return <Figure of={c} value={c.delayed ?? 0} format={count} />;
}

/** The Kafka groups that consume one log. */
export function KafkaGroups({ listing }: { listing: Listing<Consumer> }) {
  return (
    <Card title="Kafka groups">
      <Table
        listing={listing}
        id={(c) => c.name}
        empty={null}
        columns={[
          {
            title: "Name",
            kind: "fill",
            cell: (c) => (
              <a class="clip" href={kafkaGroupAddress(c)} title={escapeControls(c.name)}>
                {escapeControls(c.name)}
              </a>
            ),
          },
          {
            title: "State",
            cell: (c) =>
              c.stuck ? <StuckMark consumer={c} /> : <Badge state={c.active ? "active" : "idle"} />,
          },
          { title: "Lag", kind: "number", cell: (c) => <Lag consumer={c} /> },
        ]}
      />
    </Card>
  );
}
