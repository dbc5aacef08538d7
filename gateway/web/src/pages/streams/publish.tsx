// SPDX-License-Identifier: Apache-2.0

import { logPath, request, withQuery } from "../../api/client";
import { schemasPath } from "../../api/schemas";
import type { Log } from "../../api/types";
import { realName } from "../../hooks/names";
import { useQuery } from "../../hooks/query";
import { toBytes } from "../../text/bytes";
import { splitList } from "../../text/grants";
import { ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Warning } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";

/** Warns if the registry has the subject that Kafka's serializers use for the log's values. */
function SchemaWarning({ log }: { log: Log }) {
  const fullName = realName(log.log);
  const [tenant, namespace, name] = fullName.split("/");
  // The list is read instead of the subject, because the browser would log a 404 for most logs.
  const subjects = useQuery<{ items?: string[] }>(
    schemasPath(`${tenant}/${namespace}`, "subjects"),
    60_000,
  );
  const subject = `${name}-value`;
  if (!subjects.data?.items?.includes(subject)) return null;
  const verb = log.preset === "queue" ? "push" : "pub";
  return (
    <Warning>
      The console does not encode values, so consumers that expect the schema {subject} cannot read
      JSON that you enter here. To encode it, run{" "}
      <code>{`margay ${verb} ${fullName} VALUE --schema ${subject}`}</code>.
    </Warning>
  );
}

export function Publish({ log }: { log: Log }) {
  const queue = log.preset === "queue";
  const run = async (fields: Fields) => {
    const path = withQuery(
      queue ? `${logPath(log, "queues")}/messages` : `${logPath(log, "streams")}/records`,
      {
        key: fields("key"),
        delay: fields("delay").trim(),
        header: splitList(fields("headers"), "\n").map((line) => line.replace(/\s*:\s*/, ":")),
      },
    );
    const response = await request(path, {
      method: "POST",
      body: toBytes(fields("value"), fields("encoding")),
    });
    const { shard, offset }: { shard: number; offset: number } = await response.json();
    return `Stored in shard ${shard} at offset ${offset}`;
  };
  return (
    <Action
      label={queue ? "Push" : "Publish"}
      title={queue ? "Push a message" : "Publish a record"}
      tone="primary"
      run={run}
    >
      <Field
        label="Key"
        name="key"
        placeholder="Optional"
        hint="Records with the same key go to the same shard"
      />
      <ValueFields />
      <SchemaWarning log={log} />
      <Field label="Headers" name="headers" rows={2} hint="One per line, as name: value" />
      {queue && <Field label="Delay" name="delay" placeholder="None" hint="Such as 30s or 2h" />}
    </Action>
  );
}
