// SPDX-License-Identifier: Apache-2.0

import { send } from "../../api/client";
import type { Page, Standby } from "../../api/types";
import { useQuery, useSlices } from "../../hooks/query";
import { count } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Ago, Badge, Empty } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";

function Forget({ name }: { name: string }) {
  const run = () =>
    send("DELETE", `/v1/standbys/${encodeURIComponent(name)}`).then(() => `Forgot ${name}`);
  return (
    <Action label="Forget" run={run}>
      <p>The warning about {name} ends. Its copy and its key are not affected.</p>
    </Action>
  );
}

export function Standbys() {
  const standbys = useSlices(useQuery<Page<Standby>>("/v1/standbys"));
  return (
    <Card title="Standbys">
      <Table
        listing={standbys}
        id={(s) => s.name}
        empty={<Empty title="No standby">A standby appears here with its first report.</Empty>}
        columns={[
          { title: "Name", cell: (s) => s.name },
          { title: "State", cell: (s) => <Badge state={s.state} /> },
          { title: "Behind", cell: (s) => `${s.lag_seconds.toFixed(1)} s` },
          { title: "Shards", cell: (s) => count(s.shards) },
          { title: "Copying", cell: (s) => count(s.copying ?? 0) },
          { title: "Stopped", cell: (s) => count(s.stopped ?? 0) },
          { title: "Reported", cell: (s) => <Ago time={s.reported_at} /> },
          {
            title: "Actions",
            kind: "actions",
            cell: (s) => s.state === "silent" && <Forget name={s.name} />,
          },
        ]}
      />
    </Card>
  );
}
