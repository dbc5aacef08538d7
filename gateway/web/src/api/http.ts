// SPDX-License-Identifier: Apache-2.0

import type { Failure } from "./types";

const timeoutMs = 40_000;

/** Returns a problem with a line for each of its faults. nameOf translates a fault's path. */
export function describeProblem({ detail, errors = [] }: Failure, nameOf = (path: string) => path) {
  const faults = errors.map(({ path, message }) => {
    const text = message.replace(/^invalid value: /, "");
    return path === "body" ? text : `${nameOf(path)}: ${text}`;
  });
  const isRepeated = errors.some((e) => detail === `${e.path}: ${e.message}`);
  return (isRepeated ? faults : [detail, ...faults]).join("\n");
}

/** A failed request. Its status is 0 if there was no response. */
export class ApiError extends Error {
  constructor(
    readonly problem: Failure,
    message = describeProblem(problem),
  ) {
    super(message);
  }
}

export function hasStatus(error: unknown, ...statuses: number[]): error is ApiError {
  return error instanceof ApiError && statuses.includes(error.problem.status);
}

/** Reports whether repeating the request cannot help. */
export const isPermanent = (error: unknown) => hasStatus(error, 400, 401, 403, 404, 410, 422);

export const toError = (thrown: unknown) =>
  thrown instanceof Error ? thrown : new Error(String(thrown));

/** Like fetch, but throws an ApiError unless the request succeeds. */
export async function http(path: string, init: RequestInit): Promise<Response> {
  const response = await fetch(path, { signal: AbortSignal.timeout(timeoutMs), ...init }).catch(
    () => {
      const remedy = init.method
        ? "check whether the change was applied before you repeat it"
        : "check that it is running";
      throw new ApiError({ status: 0, detail: "the server does not respond", remedy });
    },
  );
  if (response.ok) return response;
  const { status } = response;
  const problem: Partial<Failure> = await response.json().catch(() => ({}));
  throw new ApiError({ detail: `the server returned status ${status}`, ...problem, status });
}
