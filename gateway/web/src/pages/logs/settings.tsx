// SPDX-License-Identifier: Apache-2.0

import { get, logPath, send } from "../../api/client";
import type { Caller, Log, Settings } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery } from "../../hooks/query";
import { bytes, plural } from "../../text/format";
import { Action } from "../../ui/dialog";
import { Ago, Progress, Warning } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import { Card, Facts } from "../../ui/layout";
import { QuotaCard } from "../tenants/quota";
import { EditSettings } from "./edit";
import { Trim } from "./trim";

const sizeLimit = (size?: number) => (size ? bytes(size) : "unlimited");

const describe = (d: Settings) => ({
  "Stored as": d.kafka_name && d.name,
  Shards: d.first_shards ? `${d.shards} (created with ${d.first_shards})` : String(d.shards),
  "More shards":
    d.keep === "newest" ? "only by a copy: see More shards in the guide to caches" : undefined,
  Partitioner: d.partitioner ?? "xxh64",
  Storage: d.storage,
  Acknowledgement: `${d.ack} (at least ${d.min_ack})`,
  Fsync: d.fsync,
  Keep: d.keep,
  "Time to live": d.ttl,
  "Keys per shard": d.max_keys?.toLocaleString("en"),
  "Tombstone retention": d.tombstone_retention,
  Retention: d.max_age === "0s" ? "unlimited" : d.max_age,
  "Size per shard": sizeLimit(d.max_bytes),
  "When full": d.on_full,
  "Unmatched messages": d.keep === "unsettled" ? (d.unmatched ?? "keep") : undefined,
  "Being imported from": d.import_source && `${d.import_source} (other writers are refused)`,
  Tiered: d.tiered ? "yes" : undefined,
  "Retention on disk": d.tiered ? (d.local_max_age ?? "unlimited") : undefined,
  "Size on disk per shard": d.tiered ? sizeLimit(d.local_max_bytes) : undefined,
  "Dedup window": d.dedup_window,
  Created: <Ago time={d.created_at} />,
  ID: <code>{d.id}</code>,
});

function DeleteLog({ log, path, name }: { log: Log; path: string; name: string }) {
  const remove = async (fields: Fields) => {
    if (fields("name") !== name) throw new Error("the name does not match");
    // Without a version, a late request could delete a log that was created again.
    const { version } = await get<Settings>(path);
    await send("DELETE", path, undefined, `"${version}"`);
    location.hash = `#/${log.preset}s`;
    return `Deleted ${name}`;
  };
  const { state, keys, records, bytes: local, remote_bytes: remote } = log.usage ?? {};
  const size = remote ? `${bytes(local)} on disk, ${bytes(remote)} in the store` : bytes(local);
  const contents = keys === undefined ? plural(records ?? 0, "record") : plural(keys, "key");
  const dependents =
    log.preset === "queue"
      ? "its groups, dead letters and schedules"
      : "the positions of its consumers";
  return (
    <Action label={`Delete ${log.preset}`} tone="danger" run={remove}>
      <Warning>
        This permanently deletes {realName(log.log, log.kafka_name)} with{" "}
        {state === "current" ? `its ${contents} (${size})` : "all its records"} and {dependents}.
      </Warning>
      <Field label={`Type ${name} to confirm`} name="name" required />
    </Action>
  );
}

export function SettingsTab({ log, caller }: { log: Log; caller: Caller }) {
  const path = logPath(log, `${log.preset}s`);
  const settings = useQuery<Settings>(path, 10_000);
  const current = settings.data;
  return (
    <div class={caller.admin ? "columns top" : "stack"}>
      <Card
        title="Settings"
        tools={current && <EditSettings log={log} path={path} current={current} />}
      >
        <Progress query={settings} />
        {current && <Facts facts={describe(current)} />}
      </Card>
      <div class="stack">
        {caller.admin && <QuotaCard parent={logPath(log, "logs")} kind="log" editable />}
        {current && (
          <Card
            title="Delete data"
            tools={
              <>
                {current.keep !== "newest" && <Trim log={log} />}
                <DeleteLog log={log} path={path} name={log.kafka_name ?? current.name} />
              </>
            }
          />
        )}
      </div>
    </div>
  );
}
