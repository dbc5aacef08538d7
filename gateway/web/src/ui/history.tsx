// SPDX-License-Identifier: Apache-2.0

import type { History } from "../api/types";
import { count } from "../text/format";
import { Warning } from "./feedback";

/** How many minutes of history the pages ask for, and how often. A point covers 10 s. */
export const historyMinutes = 60;
export const historyEveryMs = 5000;

/** Explains why a log or a consumer has no history. */
export function Omitted({ history, of }: { history?: History; of: "logs" | "consumers" }) {
  if (!history) return <Warning>The control plane reports no history here.</Warning>;
  return (
    <Warning>
      No history is kept here. Only the {count(history.omitted_beyond)} {of} with the largest
      backlogs have one.
    </Warning>
  );
}
