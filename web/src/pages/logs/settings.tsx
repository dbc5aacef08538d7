// SPDX-License-Identifier: Apache-2.0

import { logPath, send } from "../../api/client";
import type { Log } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { bytes } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Ago, Progress } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import { Card, Facts } from "../../ui/layout";

interface Document {
  name: string;
  id: string;
  created_at: string;
  ack: string;
  min_ack: string;
  fsync: string;
  storage: string;
  keep: string;
  ttl?: string;
  max_keys?: number;
  max_age: string;
  max_bytes: number;
  on_full: string;
  dedup_window: string;
}

const describe = (d: Document) => ({
  Storage: d.storage,
  Acknowledgement: `${d.ack} (at least ${d.min_ack})`,
  Fsync: d.fsync,
  Keep: d.keep,
  "Time to live": d.ttl,
  "Keys per shard": d.max_keys?.toLocaleString("en"),
  Retention: d.max_age === "0s" ? "unlimited" : d.max_age,
  "Size per shard": d.max_bytes ? bytes(d.max_bytes) : "unlimited",
  "When full": d.on_full,
  "Dedup window": d.dedup_window,
  Created: <Ago time={d.created_at} />,
  ID: <code>{d.id}</code>,
});

export function Settings({ log }: { log: Log }) {
  const path = logPath(log, `${log.preset}s`);
  const settings = useQuery<Document>(path, 10_000);
  const name = settings.data?.name;
  const remove = async (fields: Fields) => {
    if (fields("name") !== name) throw new Error("the name does not match");
    await send("DELETE", path);
    location.hash = `#/${log.preset}s`;
    return `Deleted ${name}`;
  };
  const tools = name && (
    <Action label={`Delete ${log.preset}`} tone="danger" run={remove}>
      <p>This permanently deletes {log.log} and all its records.</p>
      <Field label={`Type ${name} to confirm`} name="name" required />
    </Action>
  );
  return (
    <Card title="Settings" tools={tools}>
      <Progress query={settings} />
      {settings.data && <Facts facts={describe(settings.data)} />}
      <footer>
        <p class="muted">
          To change a setting, run{" "}
          <code class="chip">
            margay {log.preset} update {log.log}
          </code>
        </p>
      </footer>
    </Card>
  );
}
