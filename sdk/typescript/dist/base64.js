// SPDX-License-Identifier: Apache-2.0
const node = {
    encode: (bytes) => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64"),
    // A small Buffer is a part of a pool, which the copy must not expose.
    decode: (text) => new Uint8Array(Buffer.from(text, "base64")),
};
const newBytes = Uint8Array;
const standard = {
    encode: (bytes) => bytes.toBase64(),
    decode: (text) => newBytes.fromBase64?.(text),
};
const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
const padding = "=".charCodeAt(0);
/** It needs only what every browser has. */
export const portable = {
    encode(bytes) {
        const text = new Uint8Array(Math.ceil(bytes.length / 3) * 4);
        for (let from = 0, to = 0; from < bytes.length; from += 3, to += 4) {
            const bits = ((bytes[from] ?? 0) << 16) | ((bytes[from + 1] ?? 0) << 8) | (bytes[from + 2] ?? 0);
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
        for (let at = 0; at < chars.length; at++)
            bytes[at] = chars.charCodeAt(at);
        return bytes;
    },
};
function fastest() {
    // A bundler's stand-in for Buffer is slower than a browser's own functions.
    if (globalThis.process?.versions?.node && typeof Buffer === "function")
        return node;
    return newBytes.fromBase64 ? standard : portable;
}
export const { encode: toBase64, decode: fromBase64 } = fastest();
