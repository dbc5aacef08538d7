// SPDX-License-Identifier: Apache-2.0

import type { ProcessorBlock, ProcessorPage, ProcessorSummary } from "../../api/types";
import { realName } from "../../hooks/names";
import { usePages } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { count, listSome, plural } from "../../text/format";
import { Badge, Empty, Warning } from "../../ui/feedback";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";

/** Starts the name of the cursor to which a processor copies its position. */
export const cursorPrefix = "margay-processor.";

/** Returns the address of the processor that keeps its state in a cache. */
export const processorAddress = (cache: string) => `#/processors/${cache}`;

export function stateOf(members: number, blockedShards: number) {
  if (blockedShards > 0) return "blocked";
  return members > 0 ? "active" : "stopped";
}

/** Describes the blocked shards in one line, with the reason of the first. */
export function blockText([shard, ...others]: number[], first?: ProcessorBlock) {
  if (shard === undefined) return "";
  const reason = first ? ` at offset ${first.offset}: ${escapeControls(first.reason)}` : "";
  const more = others.length > 0 ? ` (and ${plural(others.length, "more shard")})` : "";
  return `Shard ${shard}${reason}${more}`;
}

function Name({ processor: p }: { processor: ProcessorSummary }) {
  const path = `${p.input ? realName(p.input) : "?"} → ${realName(p.state)}`;
  const problem = blockText(p.blocked, p.first_block) || escapeControls(p.error ?? "");
  return (
    <>
      <a class="clip" href={processorAddress(p.state)}>
        {p.name}
      </a>
      {[path, problem].map(
        (line) =>
          line && (
            <small key={line} class="clip" title={line}>
              {line}
            </small>
          ),
      )}
    </>
  );
}

/** Every processor whose state the caller may read or manage. */
export function ProcessorsPage() {
  const processors = usePages<ProcessorSummary, ProcessorPage>("/v1/processors", 5000);
  const incomplete = processors.data?.incomplete ?? [];
  return (
    <>
      <PageHeader
        title="Processors"
        subtitle="Each reads a stream exactly once, and keeps its state in a cache"
      />
      <Card title="All processors">
        {incomplete.length > 0 && (
          <Warning>
            Processors may be missing, because some shards did not report:{" "}
            {listSome(incomplete.map((log) => realName(log)))}.
          </Warning>
        )}
        <Table
          listing={processors}
          id={(p) => p.state}
          empty={
            <Empty title="No processors">
              A processor appears here once an application has called Process in the Go client.
            </Empty>
          }
          columns={[
            { title: "Processor", kind: "fill", cell: (p) => <Name processor={p} /> },
            {
              title: "State",
              folds: true,
              cell: (p) => <Badge state={stateOf(p.members, p.blocked.length)} />,
            },
            { title: "Members", kind: "number", minor: true, cell: (p) => count(p.members) },
            { title: "Lag", kind: "number", cell: (p) => count(p.lag) },
          ]}
        />
      </Card>
    </>
  );
}
