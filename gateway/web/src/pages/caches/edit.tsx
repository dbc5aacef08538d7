// SPDX-License-Identifier: Apache-2.0

import { get, logPath, request, send, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Content, Entry, Log, Page } from "../../api/types";
import { percentEncode, toBase64, toBytes, withEncoding } from "../../text/bytes";
import { timestamp } from "../../text/format";
import { type Guard, useCurrent } from "../../ui/conflict";
import { Data, ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Warning } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";

/** The key is in the query, because in a path the browser would resolve keys such as "..". */
const keyPath = (log: Log, route: "key" | "keys", { key, key_encoding }: Content) =>
  `${logPath(log, "caches")}/${route}?key=${percentEncode(toBytes(key ?? "", key_encoding))}`;

const changedMeanwhile = "the key has changed since you opened this dialog";

/** Puts a key on condition that it has the entry's version, or is missing if there is none. */
async function put(log: Log, entry: Content & { version?: number }, fields: Fields, ttl: string) {
  const { version } = entry;
  try {
    await request(withQuery(keyPath(log, "key", entry), { ttl }), {
      method: "PUT",
      body: toBytes(fields("value"), fields("encoding")),
      headers: version ? { "If-Match": `"${version}"` } : { "If-None-Match": "*" },
    });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    throw new Error(version ? changedMeanwhile : "the key already exists");
  }
  return "Saved the key";
}

const gone = "(expired or deleted)";

/** Returns what a put replaces. A missing key has no entry. */
function contentsOf(entry?: Entry) {
  if (!entry) return { Value: gone, Headers: "", Expiry: gone };
  return {
    Value: withEncoding(entry.value ?? "", entry.encoding),
    Headers: entry.headers?.map((h) => `${h.key}: ${h.value}`).join(", ") ?? "",
    Expiry: entry.expires ? `expires at ${timestamp(entry.expires)}` : "never expires",
  };
}

async function saveEdit(log: Log, entry: Entry, fields: Fields, guard: Guard) {
  const current = (await get<Page<Entry>>(keyPath(log, "keys", entry))).items?.[0];
  const [shown, stored] = [contentsOf(entry), contentsOf(current)];
  // A put also writes the expiry that it keeps, so the user must have seen that too.
  guard(
    (["Value", "Headers", "Expiry"] as const).map((label) => ({
      label,
      shown: shown[label],
      current: stored[label],
    })),
  );
  // The expiry is sent as a time, because the browser's clock may be wrong.
  const ttl = fields("ttl").trim() || (current && (current.expires ?? "none"));
  if (!ttl) throw new Error("enter a time to live, or none");
  return put(log, { ...entry, version: current?.version }, fields, ttl);
}

function TTLField({ placeholder }: { placeholder: string }) {
  return (
    <Field
      label="Time to live"
      name="ttl"
      placeholder={placeholder}
      hint="Such as 30s, 12h or none"
    />
  );
}

export function PutKey({ log }: { log: Log }) {
  return (
    <Action
      label="Add key"
      tone="primary"
      run={(fields) => put(log, { key: fields("key") }, fields, fields("ttl").trim())}
    >
      <Field label="Key" name="key" required />
      <ValueFields />
      <TTLField placeholder="The cache's default" />
    </Action>
  );
}

function EditFields({ entry }: { entry: Entry }) {
  const value = entry.value ?? "";
  // A text area would change carriage returns.
  const binary = entry.encoding === "base64" || /[\r\0]/.test(value);
  const current = useCurrent(contentsOf(entry));
  const isGone = current.Expiry === gone;
  return (
    <>
      <p>
        <Data text={entry.key} encoding={entry.key_encoding} />
      </p>
      <ValueFields
        binary={binary}
        initial={binary ? toBase64(toBytes(value, entry.encoding)) : value}
      />
      <TTLField placeholder={isGone ? "Required" : `Unchanged: ${current.Expiry}`} />
      {isGone && (
        <Warning>
          The key has expired or was deleted. To create it again, enter a time to live.
        </Warning>
      )}
      {current.Headers && <Warning>Saving removes the entry's headers.</Warning>}
    </>
  );
}

export function EditKey({ log, entry }: { log: Log; entry: Entry }) {
  return (
    <Action
      label="Edit"
      title="Edit key"
      confirm="Save"
      run={(fields, guard) => saveEdit(log, entry, fields, guard)}
    >
      <EditFields entry={entry} />
    </Action>
  );
}

export function DeleteKey({ log, entry }: { log: Log; entry: Entry }) {
  const run = async () => {
    // Unlike the gateway's DELETE, this route is recorded in the audit log.
    const key = toBase64(toBytes(entry.key ?? "", entry.key_encoding));
    await send("POST", `${logPath(log, "logs")}/keys/delete`, {
      key,
      version: entry.version,
    }).catch((error) => {
      throw hasStatus(error, 409) ? new Error(changedMeanwhile) : error;
    });
    return "Deleted the key";
  };
  return (
    <Action label="Delete" title="Delete key" tone="danger" run={run}>
      <p>
        This deletes <Data text={entry.key} encoding={entry.key_encoding} />. The audit log records
        the deletion, but not the key.
      </p>
    </Action>
  );
}
