// SPDX-License-Identifier: Apache-2.0

import { namespacePath, send } from "../../api/client";
import type { KafkaTransaction, KafkaTransactionPage } from "../../api/types";
import { usePages } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { absent, listSome } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Ago, Badge, Empty, Warning } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

function Abort({ transaction: t }: { transaction: KafkaTransaction }) {
  const name = escapeControls(t.id);
  const run = async () => {
    const path = `${namespacePath(t.tenant, t.namespace)}/kafka-transactions/abort`;
    await send("POST", path, { id: t.id });
    return `Aborted the transaction of ${name}`;
  };
  return (
    <Action label="Abort" title="Abort transaction" tone="danger" run={run}>
      <p>This discards the records and offsets of the transaction that {name} has open.</p>
      <Warning>Its producer gets a fatal error, and must be started again.</Warning>
    </Action>
  );
}

function Name({ transaction: t }: { transaction: KafkaTransaction }) {
  const name = escapeControls(t.id);
  return (
    <>
      <div class="clip" title={name}>
        {name}
      </div>
      <small class="clip">
        {t.tenant}/{t.namespace}
      </small>
    </>
  );
}

/** The unfinished transactions of Kafka producers. It shows nothing while there are none. */
export function KafkaTransactions() {
  const listing = usePages<KafkaTransaction, KafkaTransactionPage>("/v1/kafka-transactions");
  if (!listing.data?.total && !listing.data?.incomplete) return null;
  return (
    <Card title="Open Kafka transactions">
      {listing.data.incomplete && (
        <Warning>Transactions may be missing, because a coordinator did not respond.</Warning>
      )}
      <Table
        listing={listing}
        id={(t) => `${t.tenant}/${t.namespace}/${t.id}`}
        empty={<Empty title="No open transactions" />}
        columns={[
          { title: "Transactional id", kind: "fill", cell: (t) => <Name transaction={t} /> },
          { title: "State", folds: true, cell: (t) => <Badge state={t.state} /> },
          {
            title: "Topics",
            minor: true,
            cell: (t) => (
              <div class="clip key">{listSome(t.topics.map((o) => o.topic)) || absent}</div>
            ),
          },
          { title: "Started", kind: "number", cell: (t) => <Ago time={t.started} /> },
          {
            title: "Actions",
            kind: "actions",
            cell: (t) => (t.state === "open" ? <Abort transaction={t} /> : null),
          },
        ]}
      />
    </Card>
  );
}
