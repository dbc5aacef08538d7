// SPDX-License-Identifier: Apache-2.0

import { logPath, send } from "../../api/client";
import type { Move, Page } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery, useSlices } from "../../hooks/query";
import { absent } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Badge, Empty } from "../../ui/feedback";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";
import { LogName } from "./name";

/** The control plane refuses to cancel a move with one of these reasons: it would only start again. */
const requiredMoves = ["heal", "drain", "replicas"];

const isCancellable = (m: Move) => m.state === "running" && !requiredMoves.includes(m.reason);

function CancelMove({ move }: { move: Move }) {
  const run = () =>
    send("DELETE", `${logPath(move, "logs")}/shards/${move.shard}/move`).then(
      () => "Cancelled the move",
    );
  return (
    <Action label="Cancel move" run={run}>
      <p>
        Shard {move.shard} of {realName(move.log)} returns to {move.from.join(", ")}.
        {move.reason === "rebalance" && " The rebalance starts no further moves."}
      </p>
    </Action>
  );
}

export function Moves() {
  const moves = useSlices(useQuery<Page<Move>>("/v1/moves"));
  return (
    <Card title="Moves">
      <Table
        listing={moves}
        id={(m) => `${m.log}/${m.shard}`}
        empty={
          <Empty title="No shard is moving">
            Drains, rebalances and repairs show their progress here.
          </Empty>
        }
        columns={[
          {
            title: "Log",
            kind: "fill",
            cell: (m) => (
              <div class="clip">
                <LogName name={m.log} />
              </div>
            ),
          },
          { title: "Shard", cell: (m) => m.shard },
          { title: "State", folds: true, cell: (m) => <Badge state={m.state} /> },
          { title: "Reason", folds: true, cell: (m) => m.reason },
          {
            title: "Replicas",
            folds: true,
            cell: (m) => `${m.from.join(", ")} → ${m.to?.join(", ") ?? absent}`,
          },
          {
            title: "Progress",
            kind: "prose",
            folds: true,
            cell: (m) => (
              <>
                {m.total && <progress aria-label="Copied" value={m.copied ?? 0} max={m.total} />}{" "}
                {m.waiting}
              </>
            ),
          },
          {
            title: "Actions",
            kind: "actions",
            cell: (m) => isCancellable(m) && <CancelMove move={m} />,
          },
        ]}
      />
    </Card>
  );
}
