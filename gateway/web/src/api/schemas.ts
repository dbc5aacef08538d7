// SPDX-License-Identifier: Apache-2.0

import { toBase64, toBytes } from "../text/bytes";
import { type Params, send, withQuery } from "./client";
import { toError } from "./http";
import type { Content } from "./types";

/** Returns the path of a route for the schemas of "TENANT/NAMESPACE". */
export const schemasPath = (namespace: string, route: string) =>
  `/console/schemas/${namespace.split("/").map(encodeURIComponent).join("/")}/${route}`;

/** Returns the address of the page of a subject or an id. */
export const schemaAddress = (namespace: string, params: Params) =>
  withQuery("#/schemas", { namespace, ...params });

/** Every route returns this instead, if the namespace has no registry. */
export interface NoRegistry {
  no_registry?: boolean;
}

export interface Schema extends NoRegistry {
  id?: number;
  guid?: string;
  schemaType?: string;
  schema?: string;
  references?: { name: string; subject: string; version: number }[];
}

/** A key or a value that names a schema, and its header, both in base64. */
export interface Encoded {
  data: string;
  header?: string;
}

/** The subject selects the context, in a registry that gives one id several meanings. */
type Item = Encoded & { subject: string };

/** The result of decoding. It has neither json nor error if the data is plain after all. */
export interface Decoded extends NoRegistry {
  id?: string;
  json?: string;
  truncated?: boolean;
  error?: string;
}

// The gateway's limits for one request.
const maxItems = 100;
const maxCharacters = 2_000_000;

const asBase64 = (text: string, encoding?: string) =>
  encoding === "base64" ? text : toBase64(toBytes(text));

/** Returns a key or a value if a header or its first byte suggests a schema. */
export function encodedPart(content: Content, part: "key" | "value"): Encoded | undefined {
  const text = content[part];
  if (typeof text !== "string") return undefined;
  const encoding = part === "key" ? content.key_encoding : content.encoding;
  const header = content.headers?.findLast((h) => h.key === `__${part}_schema_id`);
  const start = toBytes(text.slice(0, 8), encoding);
  // A prefix is a 0 and an id of four bytes, or a 1 and a GUID.
  const prefixed = start.length >= 5 && (start[0] === 0 || start[0] === 1);
  if (!header && !prefixed) return undefined;
  return {
    data: asBase64(text, encoding),
    header: header && asBase64(header.value ?? "", header.encoding),
  };
}

interface Waiting {
  namespace: string;
  item: Item;
  resolve(result: Decoded): void;
}

const sizeOf = ({ data, header, subject }: Item) =>
  data.length + (header?.length ?? 0) + subject.length;

let waiting: Waiting[] = [];
let sending = false;

/** Takes the waiting items that fit in one request. */
function nextBatch(namespace: string) {
  const batch: Waiting[] = [];
  let characters = 0;
  waiting = waiting.filter((w) => {
    const fits = batch.length < maxItems && characters + sizeOf(w.item) <= maxCharacters;
    if (w.namespace !== namespace || !fits) return true;
    characters += sizeOf(w.item);
    batch.push(w);
    return false;
  });
  return batch;
}

/** Sends one request at a time, because all tabs share six connections. */
async function sendAll() {
  while (waiting[0]) {
    const { namespace } = waiting[0];
    const batch = nextBatch(namespace);
    const items = batch.map((w) => w.item);
    const response = await send<NoRegistry & { items?: Decoded[]; error?: string }>(
      "POST",
      schemasPath(namespace, "decode"),
      items,
    ).catch((thrown) => ({ error: toError(thrown).message, items: undefined }));
    for (const [i, w] of batch.entries()) w.resolve(response.items?.[i] ?? response);
  }
  sending = false;
}

/** Decodes an item, together with the others of the page. The returned function withdraws it. */
export function decode(namespace: string, item: Item, resolve: (result: Decoded) => void) {
  const entry = { namespace, item, resolve };
  if (sizeOf(item) > maxCharacters) {
    resolve({ error: "too large for the console; use the CLI with --decode" });
  } else {
    waiting.push(entry);
    if (!sending) setTimeout(sendAll);
    sending = true;
  }
  return () => {
    entry.resolve = () => undefined;
    waiting = waiting.filter((w) => w !== entry);
  };
}
