// SPDX-License-Identifier: Apache-2.0

import { send, tenantPath, withQuery } from "../../api/client";
import type { Caller, Connection, ConnectionPage } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { usePages } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { bytes, count, listSome, plural } from "../../text/format";
import { Data } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Ago, Empty, Warning } from "../../ui/feedback";
import { Search } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";

function Disconnect({ path, connection: c }: { path: string; connection: Connection }) {
  const run = () =>
    send("DELETE", `${path}/${encodeURIComponent(c.id)}`).then(() => "Closed the connection");
  return (
    <Action label="Disconnect" title="Close connection" tone="danger" run={run}>
      <p>
        This closes the connection of {escapeControls(c.subject)} from {c.remote} to {c.node}.
      </p>
      <Warning>
        It interrupts its requests in flight and {plural(c.subscriptions, "subscription")}. The
        client can reconnect unless you revoke its key.
      </Warning>
    </Action>
  );
}

function NoMatch({ more }: { more: boolean }) {
  if (more) return <Empty title="No match so far">Press Next to search more connections.</Empty>;
  return (
    <Empty title="No connections match">
      The filter looks at the identity, client, consumers' names, address and broker.
    </Empty>
  );
}

/** The client connections of all tenants for an operator, or else those of the caller's tenant. */
export function ConnectionsPage({ caller }: { caller: Caller }) {
  const path = `${caller.operator ? "/v1" : tenantPath(caller.tenant)}/connections`;
  const search = useParams()("filter").trim();
  const connections = usePages<Connection, ConnectionPage>(
    withQuery(path, { search, clients_only: true }),
    5000,
  );
  const unreachable = connections.data?.unreachable ?? [];
  return (
    <>
      <PageHeader title="Connections" subtitle="Clients that are connected to the brokers" />
      <Card title="Open connections" tools={<Search label="Filter connections" />}>
        {unreachable.length > 0 && (
          <Warning>
            The list lacks the connections of {listSome(unreachable)}, which did not respond.
          </Warning>
        )}
        <Table
          listing={connections}
          id={(c) => c.id}
          empty={
            search ? (
              <NoMatch more={Boolean(connections.data?.next)} />
            ) : (
              <Empty title="No client is connected" />
            )
          }
          columns={[
            {
              title: "Identity and client",
              kind: "fill",
              cell: (c) => {
                const subject = escapeControls(c.subject);
                return (
                  <>
                    <div class="clip" title={subject}>
                      {caller.operator && <span class="muted">{c.tenant}/</span>}
                      <strong>{subject}</strong>
                    </div>
                    <small class="wraps">
                      <Data text={c.client} limit={c.client.length} />
                    </small>
                  </>
                );
              },
            },
            { title: "Address", folds: true, cell: (c) => <code>{c.remote}</code> },
            { title: "Broker", minor: true, cell: (c) => c.node },
            {
              title: "Subscriptions",
              kind: "number",
              minor: true,
              cell: (c) => count(c.subscriptions),
            },
            {
              title: "Published",
              kind: "number",
              minor: true,
              cell: (c) => bytes(c.published_bytes),
            },
            {
              title: "Connected",
              kind: "number",
              minor: true,
              cell: (c) => <Ago time={c.connected} />,
            },
            {
              title: "Actions",
              kind: "actions",
              cell: (c) => <Disconnect path={path} connection={c} />,
            },
          ]}
        />
      </Card>
    </>
  );
}
