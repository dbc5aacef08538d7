// SPDX-License-Identifier: Apache-2.0

import { fromResponse, MargayError } from "./errors.js";
import { toText } from "./records.js";

export function concatenate(chunks: Uint8Array[]): Uint8Array {
  const body = new Uint8Array(chunks.reduce((size, chunk) => size + chunk.length, 0));
  let at = 0;
  for (const chunk of chunks) {
    body.set(chunk, at);
    at += chunk.length;
  }
  return body;
}

/** A whole response. */
export class Reply {
  constructor(
    readonly status: number,
    readonly headers: Pick<Headers, "get" | "has">,
    readonly body: Uint8Array,
    readonly gateway: string,
    /** When the headers arrived, by `performance.now`. */
    readonly began: number,
  ) {}

  get ok() {
    return this.status >= 200 && this.status < 300;
  }

  json<T>(): T {
    try {
      return JSON.parse(toText(this.body));
    } catch {
      throw this.#foreign();
    }
  }

  /** Returns a header that every such response of a gateway has. */
  header(name: string): string {
    const value = this.headers.get(name);
    if (value === null) throw this.#foreign();
    return value;
  }

  #foreign() {
    const message = `${this.gateway} did not respond as a gateway`;
    return new MargayError("protocol", message, { mayHaveHappened: true });
  }

  error(): MargayError {
    return fromResponse(this.status, this.headers, toText(this.body));
  }
}
