// SPDX-License-Identifier: Apache-2.0

import { send, withQuery } from "../../api/client";
import type { Broker, Page, Traffic } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { byteRate, bytes, count, cpu, rate } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Badge, Empty } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

function Drain({ broker: { name, draining } }: { broker: Broker }) {
  const run = async () => {
    await send(draining ? "DELETE" : "POST", `/v1/nodes/${name}/drain`);
    return draining ? `Cancelled the drain of ${name}` : `Draining ${name}`;
  };
  return (
    <Action label={draining ? "Cancel drain" : "Drain"} run={run}>
      <p>
        {draining
          ? `This undoes the drain's running moves, but not its finished ones, and ${name} may hold replicas again. ` +
            "Its vote in the catalog may stay with another broker. " +
            "A rebalance may follow, which moves replicas and leaders between all brokers."
          : `This moves every replica from ${name} to other brokers, and also its vote in the catalog if it has one.`}
      </p>
    </Action>
  );
}

function Rebalance() {
  const run = () => send("POST", "/v1/rebalance").then(() => "Started a rebalance");
  return (
    <Action label="Rebalance" run={run}>
      <p>This spreads replicas and leaders evenly over the brokers.</p>
    </Action>
  );
}

function Identity({ broker: { name, address, rack } }: { broker: Broker }) {
  const location = rack ? `${address} (${rack})` : address;
  return (
    <>
      <a class="clip" title={name} href={withQuery("#/metrics", { broker: name })}>
        {name}
      </a>
      <small class="clip minor" title={location}>
        {location}
      </small>
    </>
  );
}

function Flow({ records, size }: { records?: number; size?: number }) {
  return (
    <>
      <div>{rate(records)}</div>
      {size !== undefined && <small>{byteRate(size)}</small>}
    </>
  );
}

export function Brokers({ load, manage = false }: { load?: Traffic["nodes"]; manage?: boolean }) {
  const brokers = useQuery<Page<Broker>>("/v1/nodes");
  const movable = manage && (brokers.data?.items?.length ?? 0) > 1;
  const loadOf = (broker: Broker) => load?.find((node) => node.name === broker.name);
  const recent = (broker: Broker) => loadOf(broker)?.recent;
  return (
    <Card title="Brokers" tools={movable && <Rebalance />}>
      <Table
        listing={brokers}
        id={(b) => b.name}
        empty={<Empty title="No broker has registered" command="margay broker --help" />}
        columns={[
          { title: "Name", kind: "fill", cell: (b) => <Identity broker={b} /> },
          {
            title: "State",
            folds: true,
            cell: (b) => (
              <span title={b.reason}>
                <Badge state={b.state} /> {b.draining && <Badge state="draining" />}
              </span>
            ),
          },
          { title: "Leads", kind: "number", cell: (b) => count(b.leads) },
          { title: "Replicas", kind: "number", cell: (b) => count(b.copies) },
          {
            title: "Connections",
            kind: "number",
            minor: true,
            cell: (b) => count(loadOf(b)?.connections),
          },
          {
            title: "In",
            kind: "number",
            minor: true,
            cell: (b) => <Flow records={recent(b)?.records_in} size={recent(b)?.bytes_in} />,
          },
          {
            title: "Out",
            kind: "number",
            minor: true,
            cell: (b) => <Flow records={recent(b)?.records_out} size={recent(b)?.bytes_out} />,
          },
          { title: "CPU", kind: "number", minor: true, cell: (b) => cpu(recent(b)?.cpu) },
          {
            title: "Memory",
            kind: "number",
            minor: true,
            cell: (b) => bytes(loadOf(b)?.resident_bytes || null),
          },
          {
            title: "Disk free",
            kind: "number",
            minor: true,
            cell: (b) => bytes(loadOf(b)?.disk_free_bytes),
          },
          movable && { title: "Actions", kind: "actions", cell: (b) => <Drain broker={b} /> },
        ]}
      />
    </Card>
  );
}
