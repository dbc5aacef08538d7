// SPDX-License-Identifier: Apache-2.0

import { logPath, may, send, withQuery } from "../../api/client";
import type { Log, TrimResult } from "../../api/types";
import { realName } from "../../hooks/names";
import { capitalize, plural } from "../../text/format";
import { Action, type Review } from "../../ui/dialog";
import type { Fields } from "../../ui/form";
import { Facts } from "../../ui/layout";
import { describePosition, formatPosition, PositionFields, positionOf } from "../../ui/position";

export function Trim({ log }: { log: Log }) {
  const trim = (before: string, dry_run?: true) =>
    send<TrimResult>("POST", withQuery(`${logPath(log, "streams")}/trim`, { before, dry_run }));
  const review = async (fields: Fields): Promise<Review> => {
    const point = positionOf(fields);
    // Counting the records before a time takes reading them.
    const countable = point.kind !== "time" || (may(log, "subscribe") && !log.patterns);
    const plan = countable ? await trim(formatPosition(point), true) : undefined;
    if (plan?.deleted === 0)
      throw new Error(`there are no records before ${describePosition(point)}`);
    const lost = plan ? plural(plan.deleted, "record") : "These records";
    return {
      summary: (
        <Facts
          facts={{
            Log: realName(log.log, log.kafka_name),
            Before: capitalize(describePosition(point)),
            Remaining:
              plan &&
              `${plural(plan.kept, "record")}${point.kind === "offset" ? " in that shard" : ""}`,
          }}
        />
      ),
      warnings: [
        `${lost} will be permanently deleted, even if consumers have not read them.`,
        "That includes any dead letters, delayed jobs and running jobs among them, in every group. " +
          "A worker may still finish a job that it has started.",
      ],
      confirm: plan ? `Delete ${lost}` : "Delete records",
      // The plan's offsets spare the records that were published during the review.
      run: async () =>
        `Deleted ${plural((await trim(plan?.before ?? formatPosition(point))).deleted, "record")}`,
    };
  };
  return (
    <Action label="Trim" title={`Trim ${log.preset}`} confirm="Review" tone="danger" run={review}>
      <PositionFields label="Delete the records before" kinds={["time", "offset", "latest"]} />
    </Action>
  );
}
