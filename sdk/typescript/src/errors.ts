// SPDX-License-Identifier: Apache-2.0

/** A request failed, after any retries. */
export class MargayError extends Error {
  override readonly name = "MargayError";
  /** Whether the write may have been applied, in whole or in part. If not, nothing was changed. */
  mayHaveHappened = false;
  /** Whether the same request may succeed later. */
  retryable = false;
  retryAfterMs = 0;
  /** Pass it to a repeat of the write, so that it is stored once. */
  idempotencyKey?: string;
  /** The failed parts of a batch or the invalid fields, by their paths. */
  details: Record<string, string> = {};

  constructor(
    /** The stable name of the error, such as "not_found" or "conflict". */
    readonly code: string,
    message: string,
    fields: Partial<Pick<MargayError, "mayHaveHappened" | "retryable" | "cause">> = {},
  ) {
    super(`${code}: ${message}`);
    Object.assign(this, fields);
  }
}

/**
 * Why a call has no reply. All but "pending" are final. A "failed" call has used its last attempt. With
 * "error", the worker has thrown an {@link ErrorReply}.
 */
export type CallState =
  "pending" | "error" | "rejected" | "failed" | "expired" | "cancelled" | "lost";

/** A call is stored, and has no reply. If it is pending, pass its ticket to `Queue.reply` to wait again. */
export class CallError extends MargayError {
  /** The message's id. */
  readonly id: string;

  constructor(
    code: string,
    message: string,
    readonly ticket: string,
    readonly state: CallState,
    /** An error reply's message, or else why there is no reply, such as the last attempt's error. */
    readonly reason = "",
    /** An error reply's type, or "" in any other state. */
    readonly errorType = "",
  ) {
    super(code, message, { mayHaveHappened: state === "pending" });
    this.id = ticket.replace(/@.*/, "");
  }
}

/** Returns the error of another call that has failed for the same reason. */
export function copyOf(error: MargayError, mayHaveHappened: boolean): MargayError {
  const code = error.code === "outcome_unknown" && !mayHaveHappened ? "unavailable" : error.code;
  const copy = new MargayError(code, error.message.slice(`${error.code}: `.length));
  return Object.assign(copy, error, { code, mayHaveHappened, idempotencyKey: undefined });
}

/**
 * What an error shows about the gateway that was asked:
 *
 * - "failing": it may be at fault, so that another may succeed.
 * - "down": it cannot be reached or is stopping, so its receipts are lost.
 * - "untrusted", "no gateway": the address is of no use.
 */
export type Blame = "failing" | "down" | "untrusted" | "no gateway";

const blames = new WeakMap<MargayError, Blame>();

export const blameOf = (error: MargayError) => blames.get(error);

const namedGateways = new WeakMap<MargayError, string>();

/** Returns the URLs to which a control plane directs its clients, with commas between them. */
export const gatewaysOf = (error: MargayError) => namedGateways.get(error) ?? "";

/** The context file, the environment or an option does not describe a usable connection. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

/** Throw it in a handler to have the message redelivered after a delay. It counts an attempt. */
export class Retry extends Error {
  override readonly name = "Retry";

  constructor(
    readonly delayMs: number,
    reason = "",
  ) {
    super(reason);
    duration(delayMs); // the gateway would refuse a whole batch of settlements for it
  }
}

/** Throw it in a handler to have the message redelivered after a delay, as the same attempt. */
export class Postpone extends Error {
  override readonly name = "Postpone";

  constructor(readonly delayMs: number) {
    super(`for ${duration(delayMs ?? Number.NaN)}`); // it refuses a missing or invalid delay
  }
}

/** Throw it in a handler to make the message a dead letter at once, with the given reason. */
export class Reject extends Error {
  override readonly name = "Reject";
}

/**
 * Throw it in a handler to end a call with an error, without a retry or a dead letter. The caller gets a
 * {@link CallError} with the state "error". If no caller awaits this group's reply, the message becomes a
 * dead letter, so that the failure is seen. The first 4 KiB of the message are kept.
 */
export class ErrorReply extends Error {
  override readonly name = "ErrorReply";

  constructor(
    /**
     * What callers distinguish errors by, such as "not_found". It has at most 128 bytes and no control
     * characters; otherwise the message is rejected.
     */
    readonly type: string,
    message = "",
  ) {
    super(message);
  }
}

const maxDurationMs = 9e12; // the gateway's limit, about 285 years

/** Formats a duration for the gateway. */
export function duration(ms: number | undefined, name?: string): string | undefined {
  if (ms === undefined) return undefined;
  if (typeof ms !== "number" || !(ms >= 0 && ms <= maxDurationMs)) {
    const prefix = name ? `${name}: ` : "";
    throw new RangeError(`${prefix}duration ${ms}: want 0 to ${maxDurationMs} milliseconds`);
  }
  return `${ms.toFixed(3)}ms`;
}

/** Formats a `ttlMs` for the gateway. */
export const lifetime = (ms: number | "none" | undefined) =>
  ms === "none" ? ms : duration(ms, "ttlMs");

/** A problem document. */
export interface Problem {
  status: number;
  code: string;
  class: "refused" | "fatal" | "unknown";
  detail: string;
  fenced?: boolean;
  errors?: { path: string; message: string }[];
}

const noGatewayHint =
  "; the address may be a control plane's rather than a gateway's: pass a gateway" +
  " as url or MARGAY_ADDRESS, or start the control plane with --gateways";

const problems = new WeakMap<MargayError, Problem>();

/** Returns the document of an error that came from a server, and not from a proxy or the network. */
export const problemOf = (error: MargayError) => problems.get(error);

/** Reports whether no attempt of the write is stored, or ever will be. */
export function isFenced(error: MargayError): boolean {
  const problem = problems.get(error);
  return problem?.fenced === true && problem.class !== "unknown";
}

/** Gives an error another code, and puts a reason before its message. */
export function recode(error: MargayError, code: string, reason: string): MargayError {
  const recoded = new MargayError(code, `${reason} (${problems.get(error)?.detail})`);
  return Object.assign(error, { code, message: recoded.message, stack: recoded.stack });
}

/** Marks the error of a server that does not serve the call's path. */
export function blameRoute(error: MargayError) {
  error.message += noGatewayHint;
  blames.set(error, "no gateway");
}

export function fromProblem(problem: Problem): MargayError {
  const unknown = problem.class === "unknown";
  // A batch that was partly stored is unknown, even if the rest can never succeed.
  const transient = problem.status >= 500 || problem.status === 429;
  let hint = "";
  if ((problem.status === 422 || problem.code === "already_exists") && problem.errors) {
    hint = `: ${problem.errors.map((e) => `${e.path.split(".").pop()}: ${e.message}`).join("; ")}`;
  }
  const error = new MargayError(problem.code, problem.detail + hint, {
    mayHaveHappened: unknown,
    retryable: problem.class === "refused" || (unknown && transient),
  });
  problems.set(error, problem);
  error.details = Object.fromEntries(problem.errors?.map((e) => [e.path, e.message]) ?? []);
  if (problem.code === "shutting_down") blames.set(error, "down");
  else if (problem.status >= 502) blames.set(error, "failing");
  return error;
}

export function fromResponse(
  status: number,
  headers: Pick<Headers, "get">,
  body: string,
): MargayError {
  let error: MargayError;
  try {
    error = fromProblem(JSON.parse(body));
  } catch {
    // A proxy responded. It may have passed the request on before it failed.
    const retryable = status >= 500 || status === 408 || status === 429;
    const message = `status ${status}: ${JSON.stringify(body.slice(0, 200))}`;
    const fields = { mayHaveHappened: status >= 500, retryable };
    error = new MargayError(retryable ? "unavailable" : "protocol", message, fields);
    if (status >= 500) blames.set(error, "failing");
  }
  error.retryAfterMs = Number(headers.get("Retry-After")) * 1000 || 0;
  namedGateways.set(error, headers.get("Margay-Gateways") ?? "");
  return error;
}

/** Returns a failure in the form of Node's fetch, for {@link fromNetwork}. */
export const networkFailure = (code: string) => new Error("", { cause: { code } });

/** Translates a failure of fetch. Node gives its cause; browsers never do. */
export function fromNetwork(failure: unknown, url: string, hint = ""): MargayError {
  const cause = (failure as { cause?: { code?: string; syscall?: string } }).cause;
  const code = String(cause?.code);
  const untrusted = /CERT|SELF_SIGNED|UNABLE_TO_VERIFY/.test(code);
  const unsent =
    untrusted ||
    /^(ECONNREFUSED|UND_ERR_CONNECT_TIMEOUT|ERR_SSL_WRONG_VERSION_NUMBER)$/.test(code) ||
    /^(connect|getaddrinfo)$/.test(String(cause?.syscall));
  const message = `request to ${url}: ${cause?.code ?? cause ?? failure}${hint}`;
  const fields = { mayHaveHappened: !unsent, retryable: !untrusted, cause: failure };
  // A browser reports a wrong address or a refused origin as it does a lost response.
  const reachable = !unsent && cause?.code !== undefined;
  const error = new MargayError(reachable ? "outcome_unknown" : "unavailable", message, fields);
  if (untrusted) blames.set(error, "untrusted");
  else blames.set(error, reachable ? "failing" : "down");
  return error;
}
