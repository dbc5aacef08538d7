// SPDX-License-Identifier: Apache-2.0

import { get, logPath, request, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import type { Content, Entry, Log, Page } from "../../api/types";
import { percentEncode, toBase64, toBytes, withEncoding } from "../../text/bytes";
import { timestamp } from "../../text/format";
import type { Guard } from "../../ui/conflict";
import { Data, ValueFields } from "../../ui/content";
import { Action } from "../../ui/dialog";
import { Field, type Fields } from "../../ui/form";

/** The key is in the query, because in a path the browser would resolve keys such as "..". */
const keyPath = (log: Log, route: "key" | "keys", { key, key_encoding }: Content) =>
  `${logPath(log, "caches")}/${route}?key=${percentEncode(toBytes(key ?? "", key_encoding))}`;

/** Makes a request on condition that the key has the version, or is missing if there is none. */
async function change(path: string, version: number | undefined, init: RequestInit) {
  try {
    await request(path, {
      ...init,
      headers: version ? { "If-Match": `"${version}"` } : { "If-None-Match": "*" },
    });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    throw new Error(
      version ? "the key has changed since you opened this dialog" : "the key already exists",
    );
  }
}

async function put(log: Log, entry: Content & { version?: number }, fields: Fields, ttl: string) {
  const body = toBytes(fields("value"), fields("encoding"));
  await change(withQuery(keyPath(log, "key", entry), { ttl }), entry.version, {
    method: "PUT",
    body,
  });
  return "Saved the key";
}

/** Returns what a put replaces. A missing key has no entry. */
const contentsOf = (entry?: Entry) => ({
  Value: entry ? withEncoding(entry.value ?? "", entry.encoding) : "(deleted or expired)",
  Headers: entry?.headers?.map((h) => `${h.key}: ${h.value}`).join(", ") ?? "",
  Expiry: entry?.expires ?? "never",
});

async function saveEdit(log: Log, entry: Entry, fields: Fields, guard: Guard) {
  const ttl = fields("ttl").trim();
  const current = (await get<Page<Entry>>(keyPath(log, "keys", entry))).items?.[0];
  const [shown, stored] = [contentsOf(entry), contentsOf(current)];
  guard(
    (["Value", "Headers", "Expiry"] as const)
      .filter((label) => label !== "Expiry" || ttl !== "")
      .map((label) => ({ label, shown: shown[label], current: stored[label] })),
  );
  // The expiry is sent as a time, because the browser's clock may be wrong.
  const kept = (current ?? entry).expires ?? "none";
  return put(log, { ...entry, version: current?.version }, fields, ttl || kept);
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
  const expiry = entry.expires ? `expires at ${timestamp(entry.expires)}` : "never expires";
  return (
    <>
      <p>
        <Data text={entry.key} encoding={entry.key_encoding} />
      </p>
      <ValueFields
        binary={binary}
        initial={binary ? toBase64(toBytes(value, entry.encoding)) : value}
      />
      <TTLField placeholder={`Unchanged: ${expiry}`} />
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
      run={(fields, guard) => saveEdit(log, entry, fields, guard)}
    >
      <EditFields entry={entry} />
    </Action>
  );
}

export function DeleteKey({ log, entry }: { log: Log; entry: Entry }) {
  const run = async () => {
    await change(keyPath(log, "key", entry), entry.version, { method: "DELETE" });
    return "Deleted the key";
  };
  return (
    <Action label="Delete" title="Delete key" tone="danger" run={run}>
      <p>
        This deletes <Data text={entry.key} encoding={entry.key_encoding} />.
      </p>
    </Action>
  );
}
