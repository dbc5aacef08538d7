// SPDX-License-Identifier: Apache-2.0

import { Pause, Play } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useTail } from "../hooks/tail";
import { count } from "../text/format";
import { Alert, Badge } from "./feedback";
import { Card } from "./layout";
import { type Column, Table } from "./table";

interface Props<T> {
  title: string;
  path: string;
  filter: ComponentChildren;
  columns: Column<T>[];
  empty: ComponentChildren;
  order?(a: T, b: T): number;
  /** Says which messages the list lacks. */
  warning?: ComponentChildren;
}

/** The newest messages of a tail or watch. */
export function Tail<T>({ title, path, filter, columns, empty, order, warning }: Props<T>) {
  const { items, received, state, error, paused, setPaused } = useTail<T>(path);
  const tools = (
    <>
      <span class="muted">{count(received)} received</span>
      <Badge state={paused ? "paused" : state} />
      {filter}
      <button type="button" onClick={() => setPaused(!paused)}>
        {paused ? <Play /> : <Pause />}
        {paused ? "Resume" : "Pause"}
      </button>
    </>
  );
  return (
    <Card title={title} tools={tools}>
      <Alert error={error} />
      {warning}
      <Table<T & { serial: number }>
        listing={{ data: { items: order ? items.toSorted(order) : items } }}
        columns={columns}
        id={(item) => item.serial}
        empty={state === "live" && !warning && empty}
      />
    </Card>
  );
}

/** Returns the query parameter for a key filter: a topic pattern if it has wildcards. */
export function keyFilter(text: string) {
  return /(^|\/)[+#](\/|$)/.test(text) ? { pattern: text } : { prefix: text };
}
