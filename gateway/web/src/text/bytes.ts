// SPDX-License-Identifier: Apache-2.0

export function toBytes(text: string, encoding?: string): Uint8Array<ArrayBuffer> {
  if (encoding !== "base64") return new TextEncoder().encode(text);
  try {
    return Uint8Array.from(atob(text), (c) => c.charCodeAt(0));
  } catch {
    throw new Error("the value is not valid base64");
  }
}

export const toBase64 = (data: Uint8Array) =>
  btoa(Array.from(data, (b) => String.fromCharCode(b)).join(""));

/** Returns the data as a string, or undefined if it is not UTF-8. */
export function toText(text: string, encoding?: string): string | undefined {
  if (encoding !== "base64") return text;
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(
      toBytes(text, encoding),
    );
  } catch {
    return undefined;
  }
}

const hexPairs = (data: Uint8Array) => Array.from(data, (b) => b.toString(16).padStart(2, "0"));

export const toHex = (data: Uint8Array) => hexPairs(data).join(" ");

/** Unlike encodeURIComponent, this also encodes keys that are not UTF-8. */
export const percentEncode = (data: Uint8Array) =>
  hexPairs(data)
    .map((pair) => `%${pair}`)
    .join("");

/** Escapes line breaks, control characters and the marks that would reorder surrounding text. */
export function escapeControls(text: string): string {
  const named: Record<string, string> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };
  return text.replace(
    /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}\u200b\ufeff]/gu,
    (c) => named[c] ?? `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Indents JSON and returns other text unchanged. JSON.stringify would round large numbers. */
export function indentJSON(text: string): string {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const newline = (change: number) => {
    depth += change;
    return `\n${"  ".repeat(Math.min(depth, 20))}`;
  };
  return text.replace(/"(?:\\.|[^"\\])*"|\{\}|\[\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") return token + newline(1);
    if (token === "}" || token === "]") return newline(-1) + token;
    if (token === ",") return token + newline(0);
    return token === ":" ? ": " : token.trim();
  });
}

/** Returns stored bytes as text that names their encoding, unless they are text. */
export const withEncoding = (text: string, encoding?: string) =>
  encoding === "base64" ? `base64 ${text}` : text;
