// SPDX-License-Identifier: Apache-2.0

import { logPath, request, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Content, Entry, Log } from "../../api/types";
import { percentEncode, toBase64, toBytes } from "../../text/bytes";
import { Data, ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Field, type Fields } from "../../ui/form";

/** Puts or, without fields, deletes a key, unless it has changed since it was shown. */
async function change(log: Log, entry: Content & { version?: number }, fields?: Fields) {
  // In a path, the browser would resolve keys such as "..".
  const path = `${logPath(log, "caches")}/key?key=${percentEncode(toBytes(entry.key ?? "", entry.key_encoding))}`;
  try {
    await request(withQuery(path, { ttl: fields?.("ttl").trim() }), {
      method: fields ? "PUT" : "DELETE",
      headers: entry.version ? { "If-Match": `"${entry.version}"` } : { "If-None-Match": "*" },
      body: fields && toBytes(fields("value"), fields("encoding")),
    });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    throw new Error(
      entry.version ? "the key has changed since you opened this dialog" : "the key exists already",
    );
  }
  return fields ? "Saved the key" : "Deleted the key";
}

function TTLField({ initial }: { initial?: string }) {
  return (
    <Field
      label="Time to live"
      name="ttl"
      initial={initial}
      placeholder="The cache's default"
      hint="Such as 30s, 12h or none"
    />
  );
}

export function PutKey({ log }: { log: Log }) {
  return (
    <Action
      label="Add key"
      tone="primary"
      run={(fields) => change(log, { key: fields("key") }, fields)}
    >
      <Field label="Key" name="key" required />
      <ValueFields />
      <TTLField />
    </Action>
  );
}

function EditFields({ entry }: { entry: Entry }) {
  const value = entry.value ?? "";
  // A text area would change carriage returns.
  const binary = entry.encoding === "base64" || /[\r\0]/.test(value);
  const seconds =
    entry.expires && Math.max(1, Math.ceil((Date.parse(entry.expires) - Date.now()) / 1000));
  return (
    <>
      <p>
        <Data text={entry.key} encoding={entry.key_encoding} />
      </p>
      <ValueFields
        binary={binary}
        initial={binary ? toBase64(toBytes(value, entry.encoding)) : value}
      />
      <TTLField initial={seconds ? `${seconds}s` : "none"} />
      {entry.headers && <p class="alert warn">Saving removes the entry's headers.</p>}
    </>
  );
}

export function EditKey({ log, entry }: { log: Log; entry: Entry }) {
  return (
    <Action
      label="Edit"
      title="Edit key"
      confirm="Save"
      run={(fields) => change(log, entry, fields)}
    >
      <EditFields entry={entry} />
    </Action>
  );
}

export function DeleteKey({ log, entry }: { log: Log; entry: Entry }) {
  return (
    <Action label="Delete" title="Delete key" tone="danger" run={() => change(log, entry)}>
      <p>
        This deletes <Data text={entry.key} encoding={entry.key_encoding} />.
      </p>
    </Action>
  );
}
