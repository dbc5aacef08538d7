// SPDX-License-Identifier: Apache-2.0

// Base64 by the platform's own codec, or else by plain loops. An iterator or a callback for each byte
// would cost a hundred times as much.

interface Codec {
  encode(bytes: Uint8Array): string;
  /** The result is a plain Uint8Array that has its whole buffer to itself. */
  decode(text: string): Uint8Array;
}

const node: Codec = {
  encode: (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64"),
  // A small Buffer is a part of a pool, which the copy must not expose.
  decode: (text) => new Uint8Array(Buffer.from(text, "base64")),
};

/** What browsers have had since 2025. */
type NewBytes = Uint8Array & { toBase64(): string };
const newBytes = Uint8Array as { fromBase64?(text: string): Uint8Array };

const standard: Codec = {
  encode: (bytes) => (bytes as NewBytes).toBase64(),
  decode: (text) => newBytes.fromBase64?.(text) as Uint8Array,
};

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const padding = "=".charCodeAt(0);

/** It needs only what every browser has. */
export const portable: Codec = {
  encode(bytes) {
    const text = new Uint8Array(Math.ceil(bytes.length / 3) * 4);
    for (let from = 0, to = 0; from < bytes.length; from += 3, to += 4) {
      const bits =
        ((bytes[from] ?? 0) << 16) | ((bytes[from + 1] ?? 0) << 8) | (bytes[from + 2] ?? 0);
      text[to] = alphabet.charCodeAt(bits >> 18);
      text[to + 1] = alphabet.charCodeAt((bits >> 12) & 63);
      text[to + 2] = alphabet.charCodeAt((bits >> 6) & 63);
      text[to + 3] = alphabet.charCodeAt(bits & 63);
    }
    const missing = (3 - (bytes.length % 3)) % 3;
    return new TextDecoder().decode(text.fill(padding, text.length - missing));
  },
  decode(text) {
    const chars = atob(text);
    const bytes = new Uint8Array(chars.length);
    for (let at = 0; at < chars.length; at++) bytes[at] = chars.charCodeAt(at);
    return bytes;
  },
};

function fastest(): Codec {
  // A bundler's stand-in for Buffer is slower than a browser's own functions.
  if (globalThis.process?.versions?.node && typeof Buffer === "function") return node;
  return newBytes.fromBase64 ? standard : portable;
}

export const { encode: toBase64, decode: fromBase64 } = fastest();
