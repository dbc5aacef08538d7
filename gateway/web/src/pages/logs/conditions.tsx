// SPDX-License-Identifier: Apache-2.0

import type { Usage } from "../../api/types";
import { capitalize, listSome } from "../../text/format";
import { Warning } from "../../ui/feedback";

const labelOf = (name: string) => name.replaceAll("_", " ");

/** Marks a log with its lasting states, such as a full queue. */
export function ConditionMarks({ usage }: { usage?: Usage }) {
  return (
    <>
      {usage?.conditions?.map(({ name, reason }) => (
        <span key={name} class="badge warn" title={reason}>
          {labelOf(name)}
        </span>
      ))}
    </>
  );
}

/** Explains a log's lasting states. The server's reason has the cause and the remedy. */
export function Conditions({ usage }: { usage?: Usage }) {
  return (
    <>
      {usage?.conditions?.map(({ name, reason, shards = [] }) => (
        <Warning key={name}>
          <strong>{capitalize(labelOf(name))}</strong>
          {shards.length > 0 && ` in ${listSome(shards.map((id) => `shard ${id}`))}`}: {reason}
        </Warning>
      ))}
    </>
  );
}
