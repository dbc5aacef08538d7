// SPDX-License-Identifier: Apache-2.0

import { useState } from "preact/hooks";
import { send } from "../../api/client";
import type { DeadLetter, Group, Log, Page } from "../../api/types";
import { usePages, useQuery } from "../../hooks/query";
import { plural } from "../../text/format";
import { contentColumns, Data } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Ago, Empty, Progress } from "../../ui/feedback";
import { Select } from "../../ui/form";
import { Card } from "../../ui/layout";
import { Table } from "../../ui/table";
import { groupPath, groupsPath, NoGroups } from "./groups";

function withEncodings(letter: DeadLetter): DeadLetter {
  const encoding = "base64";
  return {
    ...letter,
    encoding,
    key_encoding: encoding,
    headers: letter.headers?.map((h) => ({ ...h, encoding })),
  };
}

/** Redrives or discards one dead letter, or all if id is absent. */
function Settle({ path, id }: { path: string; id?: string }) {
  const run = (verb: string, done: string) => async () => {
    const { count } = await send<{ count: number }>(
      "POST",
      `${path}/${verb}`,
      id ? { ids: [id] } : { all: true },
    );
    return `${plural(count, "message")} ${done}`;
  };
  const subject = id ? `Message ${id}` : "Every dead letter of this group";
  return (
    <>
      <Action label={id ? "Redrive" : "Redrive all"} run={run("redrive", "redriven")}>
        <p>{subject} will be delivered again.</p>
      </Action>
      <Action
        label={id ? "Discard" : "Discard all"}
        tone="danger"
        run={run("discard", "discarded")}
      >
        <p>{subject} will never be delivered. This cannot be undone.</p>
      </Action>
    </>
  );
}

function Letters({ log, groups }: { log: Log; groups: Group[] }) {
  const [group, setGroup] = useState((groups.find((g) => g.dead > 0) ?? groups[0])?.name ?? "");
  const path = `${groupPath(log, group)}/dead-letters`;
  const letters = usePages<DeadLetter>(path, 4000);
  const items = letters.data?.items?.map(withEncodings) ?? [];
  const tools = (
    <>
      <Select label="Group" value={group} options={groups.map((g) => g.name)} onChange={setGroup} />
      {items.length > 0 && <Settle path={path} />}
    </>
  );
  return (
    <Card title="Dead letters" tools={tools}>
      <Table
        listing={{ ...letters, data: letters.data && { ...letters.data, items } }}
        id={(l) => l.id}
        empty={
          <Empty title="No dead letters">
            Messages that are rejected or run out of attempts wait here.
          </Empty>
        }
        columns={[
          { title: "ID", minor: true, cell: (l) => l.id },
          ...contentColumns<DeadLetter>("Dead letter", (l) => ({
            ID: l.id,
            Reason: l.reason,
            Error: l.error,
            Attempts: l.attempts,
            Since: l.since,
          })),
          {
            title: "Error",
            minor: true,
            cell: (l) => (
              <div class="clip key">
                <Data text={l.error ?? l.reason} />
              </div>
            ),
          },
          { title: "Attempts", kind: "number", minor: true, cell: (l) => l.attempts },
          { title: "Since", minor: true, cell: (l) => <Ago time={l.since} /> },
          { title: "Actions", kind: "actions", cell: (l) => <Settle path={path} id={l.id} /> },
        ]}
      />
    </Card>
  );
}

export function DeadLetters({ log }: { log: Log }) {
  const groups = useQuery<Page<Group>>(groupsPath(log), 10_000);
  if (groups.data?.items?.length) return <Letters log={log} groups={groups.data.items} />;
  return (
    <Card title="Dead letters">
      <Progress query={groups} />
      {groups.data && <NoGroups log={log} />}
    </Card>
  );
}
