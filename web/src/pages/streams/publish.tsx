// SPDX-License-Identifier: Apache-2.0

import { logPath, request, withQuery } from "../../api/client";
import type { Log } from "../../api/types";
import { toBytes } from "../../text/bytes";
import { splitList } from "../../text/grants";
import { ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Field, type Fields } from "../../ui/form";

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
      <Field label="Headers" name="headers" rows={2} hint="One per line, as name: value" />
      {queue && <Field label="Delay" name="delay" placeholder="None" hint="Such as 30s or 2h" />}
    </Action>
  );
}
