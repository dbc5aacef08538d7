interface Codec {
    encode(bytes: Uint8Array): string;
    /** The result is a plain Uint8Array that has its whole buffer to itself. */
    decode(text: string): Uint8Array;
}
/** It needs only what every browser has. */
export declare const portable: Codec;
export declare const { encode: toBase64, decode: fromBase64 }: Codec;
export {};
