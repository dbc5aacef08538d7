// SPDX-License-Identifier: Apache-2.0

// The types of the API's documents. To add one, name it in test/generate-types.ts.

import type {
  APIKey,
  GatewaySchedule,
  Log,
  ProblemDocument,
  Scope,
  StoredRecord,
  TrafficPoint,
  Usage,
} from "./openapi";

export type * from "./openapi";

export type Preset = Log["preset"];
export type Measure = Exclude<keyof TrafficPoint, "time">;

/** The OpenAPI document has no enum of actions. */
export type Action = "publish" | "subscribe" | "consume" | "read" | "write" | "manage";

/** The OpenAPI document allows any value, as requests do. A response has a string. */
export type Schedule = GatewaySchedule & { value: string };

/** What all listings have in common. */
export interface Page<T> {
  items: T[];
  next?: string;
  total?: number;
}

/** The console's own errors have only a status and a detail. */
export type Failure = Pick<ProblemDocument, "status" | "detail"> & Partial<ProblemDocument>;

/** Says how far figures can be trusted. Partial ones are a lower bound; unknown ones are absent. */
export type Measured = Pick<Usage, "state" | "reason">;

/** What records, cache entries and dead letters have in common. */
export type Content = Partial<
  Pick<StoredRecord, "key" | "key_encoding" | "value" | "encoding" | "headers">
>;

/** A tenant, namespace, role or API key. A key has the fields of all the others. */
export type Resource = Scope & Partial<APIKey>;
