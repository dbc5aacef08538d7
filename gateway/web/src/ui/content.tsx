// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { useContext, useMemo } from "preact/hooks";
import { type Decoded, schemaAddress } from "../api/schemas";
import type { Content } from "../api/types";
import { subjectOf, Topic, useDecoded } from "../hooks/decoded";
import { escapeControls, indentJSON, toBase64, toBytes, toHex, toText } from "../text/bytes";
import { bytes } from "../text/format";
import { openDialog } from "./dialog";
import { CopyButton, Field } from "./form";
import { Facts } from "./layout";
import type { Column } from "./table";

const previewLength = 240;
const findContext = 24;
const detailLength = 64_000;

interface DataProps {
  text?: string | null;
  encoding?: string;
  limit?: number;
  /** Text to mark. The line starts shortly before it. */
  find?: string;
  /** Whether to use hexadecimal even for text. */
  binary?: boolean;
}

/** Arbitrary bytes on one line: as text with escapes, or in hexadecimal. */
export function Data({ text, encoding, limit = previewLength, find, binary }: DataProps) {
  const decoded = useMemo(
    () => (binary ? undefined : toText(text ?? "", encoding)),
    [text, encoding, binary],
  );
  if (!text) return <span class="muted">{text === "" ? "empty" : "none"}</span>;
  const found =
    find && decoded && new RegExp(find.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"), "iu").exec(decoded);
  if (found) {
    const start = Math.max(0, found.index - findContext);
    const after = found.input.slice(found.index + found[0].length);
    return (
      <code>
        {start > 0 && "…"}
        {escapeControls(found.input.slice(start, found.index))}
        <mark>{escapeControls(found[0])}</mark>
        {escapeControls(after.slice(0, limit))}
      </code>
    );
  }
  const more = (decoded ?? text).length > limit && "…";
  if (decoded !== undefined)
    return (
      <code>
        {escapeControls(decoded.slice(0, limit))}
        {more}
      </code>
    );
  return (
    <code>
      <span class="chip">hex</span> {toHex(toBytes(text.slice(0, limit), encoding))}
      {more}
    </code>
  );
}

interface PartProps {
  content: Content;
  part: "key" | "value";
  limit?: number;
  find?: string;
}

/** A key or a value on one line: as JSON with a mark if it has a schema, or else as it is stored. */
export function Part({ content, part, ...rest }: PartProps) {
  const decoded = useDecoded(useContext(Topic), content, part);
  if (decoded === "pending") return <span class="muted">decoding…</span>;
  if (decoded?.json)
    return (
      <>
        <span class="chip" title={`Decoded with schema ${decoded.id}`}>
          decoded
        </span>{" "}
        <Data text={decoded.json} {...rest} />
      </>
    );
  const encoding = part === "key" ? content.key_encoding : content.encoding;
  return (
    <>
      <Data text={content[part]} encoding={encoding} binary={Boolean(decoded?.error)} {...rest} />
      {decoded?.error && <small class="clip">Not decoded: {escapeControls(decoded.error)}</small>}
    </>
  );
}

function download(data: Uint8Array<ArrayBuffer>) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: "value.bin" }).click();
  URL.revokeObjectURL(href);
}

type Details = Record<string, ComponentChildren>;

/** Returns the facts about a value's schema. */
function schemaFacts(topic: string, { id, error, no_registry }: Decoded): Details {
  const { namespace, subject } = subjectOf(topic, "value");
  const reason = no_registry ? "the gateway has no schema registry for this namespace" : error;
  return {
    Schema: id && <a href={schemaAddress(namespace, { id, subject })}>{id}</a>,
    "Not decoded": reason && escapeControls(reason),
  };
}

function Inspector({ content, details }: { content: Content; details: Details }) {
  const topic = useContext(Topic);
  const result = useDecoded(topic, content, "value");
  const decoded = result === "pending" ? undefined : result;
  const headers = content.headers?.map((h, i) => (
    <div key={i}>
      <Data text={h.key} />: <Data text={h.value} encoding={h.encoding} limit={detailLength} />
    </div>
  ));
  const key = <Part content={content} part="key" limit={detailLength} />;
  const facts = {
    Key: key,
    ...details,
    Headers: headers,
    ...schemaFacts(topic, decoded ?? {}),
  };
  const { value, encoding } = content;
  return <ValueDetails value={value ?? ""} encoding={encoding} facts={facts} decoded={decoded} />;
}

/** Facts about a value, and then the value as text or in hexadecimal. A download has the stored bytes. */
export function ValueDetails({
  value,
  encoding,
  facts,
  decoded,
}: {
  value: string;
  encoding?: string;
  facts: Details;
  decoded?: Decoded;
}) {
  const data = toBytes(value, encoding);
  const text = decoded?.error ? undefined : (decoded?.json ?? toText(value, encoding));
  const shown =
    text === undefined
      ? toHex(data.subarray(0, detailLength))
      : indentJSON(text.slice(0, detailLength)).split("\n").map(escapeControls).join("\n");
  return (
    <>
      <Facts facts={{ ...facts, Size: bytes(data.length) }} />
      {(value || text) && (
        <>
          <pre>{shown}</pre>
          <div class="row">
            {!decoded?.truncated && (
              <CopyButton
                label={text === undefined ? "Copy as base64" : "Copy value"}
                text={text ?? (encoding === "base64" ? value : toBase64(data))}
              />
            )}
            <button type="button" onClick={() => download(data)}>
              Download
            </button>
            {(decoded?.truncated || (text ?? data).length > detailLength) && (
              <span class="muted">Only the start is shown.</span>
            )}
          </div>
        </>
      )}
    </>
  );
}

/** A value on one line, which opens a dialog with the details. */
export function Value({
  title,
  content,
  details,
  find,
}: {
  find?: string;
  title: string;
  content: Content;
  details: Details;
}) {
  const topic = useContext(Topic); // the dialog is outside the page
  const inspect = () =>
    openDialog(
      title,
      <Topic.Provider value={topic}>
        <Inspector content={content} details={details} />
      </Topic.Provider>,
    );
  return (
    <button type="button" class="clip" title="Show details" onClick={inspect}>
      <Part content={content} part="value" find={find} />
    </button>
  );
}

/** Returns the columns for key and value. */
export function contentColumns<T extends Content>(
  title: string,
  details: (item: T) => Details,
  find?: string,
): Column<T>[] {
  return [
    {
      title: "Key",
      cell: (item) => (
        <div class="clip key">
          <Part content={item} part="key" />
        </div>
      ),
    },
    {
      title: "Value",
      kind: "fill",
      cell: (item) => <Value title={title} content={item} details={details(item)} find={find} />,
    },
  ];
}

/** The form fields "value" and "encoding". */
export function ValueFields({ initial, binary }: { initial?: string; binary?: boolean }) {
  return (
    <>
      <Field
        label="Value"
        name="value"
        rows={6}
        initial={initial}
        hint="Not encoded with a schema"
      />
      <Field
        label="Encoding"
        name="encoding"
        options={binary ? ["base64", "text"] : ["text", "base64"]}
      />
    </>
  );
}
