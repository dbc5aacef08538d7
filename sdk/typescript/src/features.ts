// SPDX-License-Identifier: Apache-2.0

// What each gateway supports and what its clock says, from the headers of its responses.

import { inBrowser } from "./browser.js";
import { blameOf, MargayError, problemOf, recode } from "./errors.js";
import type { Reply } from "./reply.js";

export const echoHeader = "Margay-Echo";
const featuresHeader = "Margay-Features";

/** The statuses with which a gateway refuses a request for a feature that it lacks. */
const refusals = {
  jobs: [404, 405],
  schedules: [404, 405],
  "all-schedules": [404, 405],
  purge: [404, 405],
  ensure: [405],
  at: [400, 422],
  calls: [400, 404, 405, 422],
  "initial-ttl": [400, 422],
  throttles: [400, 404, 405],
};
export type Feature = keyof typeof refusals;

// One release echoes, but does not list its features yet. Those before it do neither.
const ofEchoingRelease = ["sequences", "jobs", "schedules"];

/** Reports whether the gateway that sent a response has a feature. */
export function supports({ headers }: Reply, feature: string): boolean {
  const listed = headers.get(featuresHeader)?.split(/,\s*/);
  return (listed ?? (headers.has(echoHeader) ? ofEchoingRelease : [])).includes(feature);
}

/** Reports whether a 404 may be from a control plane, or from a gateway that lists no features. */
export const mayLackRoute = ({ status, headers }: Reply) =>
  status === 404 &&
  ![featuresHeader, echoHeader, "Margay-Version"].some((name) => headers.has(name));

/** Corrects a response's error. An old gateway's "not_found" would mean that a job is gone. */
export function orUnsupported(
  error: MargayError,
  reply: Reply,
  needs: Feature | undefined,
): MargayError {
  if (!needs || !problemOf(error) || !refusals[needs].includes(reply.status)) return error;
  // A page cannot ask for an echo, so for it only a missing route tells the old releases apart.
  const undecided = inBrowser && ofEchoingRelease.includes(needs) && !blameOf(error);
  if (undecided || supports(reply, needs)) return error;
  return recode(error, "unsupported", `${reply.gateway} lacks the feature "${needs}"; upgrade it`);
}

const newerSettings = {
  filter: "a group's filter",
  delete_after: "temporary groups",
  throttle: "throttles",
  unmatched: "the setting unmatched",
};

/** Rethrows a refusal of settings. The control plane decides, so features do not tell. */
export function blameNewerSettings(error: unknown): never {
  if (!(error instanceof MargayError)) throw error;
  const { details } = error;
  for (const [name, what] of Object.entries(newerSettings)) {
    if ((details[`settings.${name}`] ?? details[name]) !== "unexpected property") continue;
    throw recode(error, "unsupported", `the server is too old for ${what}; upgrade it`);
  }
  throw error;
}

export class Features {
  readonly #offsets = new Map<string, number>(); // each gateway's clock, less `performance.now`
  readonly #echoing = new Set<string>();

  note(gateway: string, headers: Reply["headers"], arrived: number) {
    const time = Number(headers.get("Margay-Time"));
    if (time) this.#offsets.set(gateway, time - arrived);
    if (time || headers.has(echoHeader)) this.#echoing.add(gateway);
  }

  /** Forgets a clock, because an earlier release may be about to take the gateway's address. */
  forget(gateway: string) {
    if (inBrowser) this.#offsets.delete(gateway);
  }

  /** Reports whether a gateway has ever shown that it knows sequences. */
  knewSequences(gateway: string): boolean {
    return this.#echoing.has(gateway);
  }

  /** Reports whether a request may have headers that an old gateway would refuse in a preflight. */
  takesNewHeaders(gateway: string): boolean {
    return !inBrowser || this.#offsets.has(gateway);
  }

  /** Returns the gateway's time in Unix milliseconds. Before its first response, that is a guess. */
  timeAt(gateway: string): number {
    const offset = this.#offsets.get(gateway);
    return offset === undefined ? Date.now() : Math.round(offset + performance.now());
  }
}
