// SPDX-License-Identifier: Apache-2.0

// The description of a request. The parts of a session import this file, and never session.ts, which
// imports them. Each declares what else it needs of its session.

import type { Countdown } from "./calls.js";
import type { Data } from "./records.js";
import type { Reply } from "./reply.js";

/** Parameters that are undefined are left out. */
export type Query = [name: string, value: Data | number | bigint | undefined][];

/** Whether an attempt of a call may have been applied. */
export interface Doubt {
  exists: boolean;
}

export interface Call {
  method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  path: string;
  query?: Query;
  /** Returns the query of each attempt instead, given whether an earlier one may have been applied. */
  queryOf?: (inDoubt: boolean) => Query;
  /** Is added to the query of each attempt, or to its line in a shared request. */
  replyWithin?: Countdown;
  body?: Uint8Array<ArrayBuffer> | string;
  /** Returns the body of each attempt instead, once that has stopped waiting for a slot. */
  bodyOf?: () => string;
  headers?: Record<string, string>;
  /** Whether the call must not be repeated after an unknown outcome. */
  once?: boolean;
  /** Set by `Session.command`. */
  command?: boolean;
  /** The attempts update it. */
  doubt?: Doubt;
  /** Whether the first attempt is a retry already. */
  retry?: boolean;
  /** Asks for the ids of a batch. */
  ids?: boolean;
  /** Instead of the client's. */
  retryForMs?: number;
  /** If it is shorter than the client's. */
  timeoutMs?: number;
  /** Instead of the client's. */
  token?: string;
  /** The gateway that issued the receipts or the holder in the call. It is used while it is up. */
  gateway?: string;
  /** Whether the caller bounds its requests itself, so that they need not wait for a slot. */
  bounded?: boolean;
  signal?: AbortSignal;
  /** Selects the error responses that are results. */
  accepts?: (reply: Reply, inDoubt: boolean) => boolean;
}

/** Sends calls with a client's credential. */
export interface Sender {
  /** How long a failed call is repeated. */
  readonly retryForMs: number;
  /** The longest time in which a request makes no progress. */
  readonly timeoutMs: number;
  /** Whether `token` may return another credential each time. */
  readonly renewsToken: boolean;
  token(signal?: AbortSignal): string | Promise<string>;
  /** Sends a call, and repeats it as long as that is safe and its time lasts. */
  send(call: Call): Promise<Reply>;
}
