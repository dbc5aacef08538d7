// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import type { Content, Encoding } from "../api/types";
import { escapeControls, indentJSON, toBytes, toHex, toText } from "../text/bytes";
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
  encoding?: Encoding;
  limit?: number;
  /** Text to mark. The line starts shortly before it. */
  find?: string;
}

/** Arbitrary bytes on one line: as text with escapes, or in hexadecimal. */
export function Data({ text, encoding, limit = previewLength, find }: DataProps) {
  const decoded = useMemo(() => toText(text ?? "", encoding), [text, encoding]);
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

function download(data: Uint8Array<ArrayBuffer>) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: "value.bin" }).click();
  URL.revokeObjectURL(href);
}

type Details = Record<string, ComponentChildren>;

function Inspector({ content, details }: { content: Content; details: Details }) {
  const headers = content.headers?.map((h, i) => (
    <div key={i}>
      <Data text={h.key} />: <Data text={h.value} encoding={h.encoding} limit={detailLength} />
    </div>
  ));
  const key = <Data text={content.key} encoding={content.key_encoding} limit={detailLength} />;
  const facts = { Key: key, ...details, Headers: headers };
  return <ValueDetails value={content.value ?? ""} encoding={content.encoding} facts={facts} />;
}

/** Facts about a value, and then the value as text or in hexadecimal. */
export function ValueDetails({
  value,
  encoding,
  facts,
}: {
  value: string;
  encoding?: Encoding;
  facts: Details;
}) {
  const data = toBytes(value, encoding);
  const text = toText(value, encoding);
  const shown =
    text === undefined
      ? toHex(data.subarray(0, detailLength))
      : indentJSON(text.slice(0, detailLength)).split("\n").map(escapeControls).join("\n");
  return (
    <>
      <Facts facts={{ ...facts, Size: bytes(data.length) }} />
      {value && (
        <>
          <pre>{shown}</pre>
          <div class="row">
            <CopyButton
              label={text === undefined ? "Copy as base64" : "Copy value"}
              text={text ?? value}
            />
            <button type="button" onClick={() => download(data)}>
              Download
            </button>
            {(text ?? data).length > detailLength && (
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
  const inspect = () => openDialog(title, <Inspector content={content} details={details} />);
  return (
    <button type="button" class="clip" title="Show details" onClick={inspect}>
      <Data text={content.value} encoding={content.encoding} find={find} />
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
          <Data text={item.key} encoding={item.key_encoding} />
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
      <Field label="Value" name="value" rows={6} initial={initial} />
      <Field
        label="Encoding"
        name="encoding"
        options={binary ? ["base64", "text"] : ["text", "base64"]}
      />
    </>
  );
}
