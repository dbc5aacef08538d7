// SPDX-License-Identifier: Apache-2.0

import { logPath, may, withQuery } from "../../api/client";
import type { Change, Entry, Log } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { realName } from "../../hooks/names";
import { usePages } from "../../hooks/query";
import { timestamp } from "../../text/format";
import { contentColumns } from "../../ui/content";
import { Ago, Badge, Empty, Warning } from "../../ui/feedback";
import { Search } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";
import { keyFilter, Tail } from "../../ui/tail";
import { DeleteKey, EditKey } from "./edit";

const columns: Column<Entry>[] = [
  ...contentColumns<Entry>("Entry", (e) => ({
    Version: e.version,
    Written: e.append_time,
    Expires: e.expires,
  })),
  { title: "Version", kind: "number", minor: true, cell: (e) => e.version },
];

function keysPath(log: Log, filter: string) {
  const granted = may(log, "read") ? undefined : log.patterns?.[0];
  return withQuery(
    `${logPath(log, "caches")}/keys`,
    filter ? keyFilter(filter) : { pattern: granted },
  );
}

export function Keys({ log }: { log: Log }) {
  const filter = useParams()("filter");
  const entries = usePages<Entry>(keysPath(log, filter));
  return (
    <Card title="Keys" tools={<Search label="Key prefix or pattern" />}>
      <Table
        listing={entries}
        id={(e) => `${e.key_encoding} ${e.key}`}
        empty={
          filter ? (
            <Empty title="No keys match" />
          ) : (
            <Empty title="No keys yet" command={`margay put ${realName(log.log)} KEY VALUE`} />
          )
        }
        columns={[
          ...columns,
          { title: "Written", minor: true, cell: (e) => <Ago time={e.append_time} /> },
          {
            title: "Expires",
            folds: "titled",
            cell: (e) => <Ago time={e.expires} otherwise="never" />,
          },
          may(log, "write", "publish") && {
            title: "Actions",
            kind: "actions",
            cell: (e) => (
              <>
                <EditKey log={log} entry={e} />
                <DeleteKey log={log} entry={e} />
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Changes({ log }: { log: Log }) {
  const filter = useParams()("filter");
  return (
    <Tail<Change>
      title="Newest changes"
      path={keysPath(log, filter)}
      warning={
        log.state === "unavailable" && (
          <Warning>Changes may be missing, because some shards are unavailable.</Warning>
        )
      }
      filter={<Search label="Key prefix or pattern" />}
      empty={
        <Empty title="Waiting for changes">
          Puts, deletes and expiries appear here as they happen.
        </Empty>
      }
      columns={[
        {
          title: "Time",
          minor: true,
          cell: (c) => <span class="muted">{timestamp(c.append_time)}</span>,
        },
        { title: "Change", cell: (c) => <Badge state={c.change} /> },
        ...columns,
      ]}
    />
  );
}
