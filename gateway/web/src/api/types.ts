// SPDX-License-Identifier: Apache-2.0

// The fields of the API's documents that the console uses. /docs describes them.

export type Preset = "stream" | "cache" | "queue";
export type Action = "publish" | "subscribe" | "consume" | "read" | "write" | "manage";
export type Encoding = "text" | "base64";

export interface Page<T> {
  items: T[] | null;
  next?: string;
  total?: number;
}

export interface Problem {
  status: number;
  detail: string;
  class?: string;
  remedy?: string;
  errors?: { path: string; message: string }[];
}

export interface Caller {
  name: string;
  tenant: string;
  operator: boolean;
  admin: boolean;
  grants: string[];
}

export interface Log {
  log: string;
  kafka_name?: string;
  preset: Preset;
  shards: number;
  replicas: number;
  state: string;
  actions: Action[];
  patterns?: string[];
  /** Absent unless it was requested, and the caller may read or manage the whole log. */
  usage?: Usage;
  history?: History;
}

/** Figures at even steps, oldest first. A step that was not measured is null. */
export interface History {
  end?: string;
  step_seconds: number;
  series: Record<string, (number | null)[]>;
  /** Present if only so many larger backlogs have a history. */
  omitted_beyond?: number;
}

/** Says why a consumer that has work makes no progress. */
export interface Stuck {
  reason: string;
  since: string;
  may_be_earlier?: boolean;
  shards?: number[];
}

export interface Settings {
  version: number;
  shards: number;
  /** Absent unless shards were added. */
  first_shards?: number;
  replicas: number;
  name: string;
  kafka_name?: string;
  partitioner?: string;
  id: string;
  created_at: string;
  ack: string;
  min_ack: string;
  fsync: string;
  storage: string;
  keep: string;
  ttl?: string;
  max_keys?: number;
  tombstone_retention?: string;
  max_age: string;
  max_bytes: number;
  on_full: string;
  /** What happens to a message that no group selects. Absent if it is kept. */
  unmatched?: string;
  /** The Kafka topic that is being copied into the log. Absent once the import has finished. */
  import_source?: string;
  tiered?: boolean;
  /** Absent if there is no limit. */
  local_max_age?: string;
  local_max_bytes?: number;
  dedup_window: string;
}

/** Says how far figures can be trusted. Partial ones are a lower bound; unknown ones are absent. */
export interface Measured {
  state: "current" | "stale" | "partial" | "unknown";
  reason?: string;
}

export interface Usage extends Measured {
  bytes?: number;
  /** Absent unless the stream is tiered. */
  remote_bytes?: number;
  backlog_bytes?: number;
  records?: number;
  keys?: number;
  depth?: number;
  depth_is_upper_bound?: boolean;
  records_is_upper_bound?: boolean;
  /** Messages that a queue keeps because no group selects them. Absent if 0. */
  unmatched?: number;
  unmatched_is_estimate?: boolean;
  /** Messages that a queue has dropped because no group selected them. Absent if 0. */
  dropped?: number;
  dead?: number;
  rates?: Record<"records_in" | "bytes_in" | "records_out" | "bytes_out", number>;
}

export type Quota = Partial<
  Record<
    | "records_in"
    | "records_out"
    | "bytes_in"
    | "bytes_out"
    | "stored_bytes"
    | "logs"
    | "connections",
    number
  >
>;

export interface QuotaUsage extends Measured {
  limits: Quota;
  used: Quota;
}

/** A consumer group, durable subscription or Kafka group, on one log. */
export interface Consumer extends Measured {
  log: string;
  preset: Preset;
  name: string;
  kind: "group" | "subscription" | "kafka";
  kafka_name?: string;
  lag?: number;
  lag_is_lower_bound?: boolean;
  lag_is_upper_bound?: boolean;
  /** The part of a group's lag that is not due yet. */
  delayed?: number;
  delayed_is_lower_bound?: boolean;
  /** Records in partitions where a Kafka group has not committed. */
  uncommitted?: number;
  active?: boolean;
  paused?: boolean;
  throttled?: boolean;
  dead?: number;
  stuck?: Stuck;
  history?: History;
}

export interface KafkaOffset {
  log: string;
  topic: string;
  shard: number;
  offset?: number;
  latest?: number;
  lag?: number;
  uncommitted?: number;
  skipped_offsets?: number;
  member?: string;
  updated?: string;
}

export interface KafkaGroup {
  name: string;
  state: string;
  generation: number;
  lag: number;
  lag_is_lower_bound?: boolean;
  uncommitted?: number;
  incomplete?: boolean;
  members: { id: string; instance_id?: string; client_id: string; host: string }[];
  offsets: KafkaOffset[];
  /** Partitions of the group's topics with neither a commit nor a member. */
  unassigned?: KafkaOffset[];
}

export interface KafkaTransaction {
  tenant: string;
  namespace: string;
  id: string;
  state: string;
  started: string;
  topics: { topic: string }[];
}

export interface Connection {
  id: string;
  node: string;
  tenant: string;
  subject: string;
  remote: string;
  client: string;
  connected: string;
  subscriptions: number;
  published_bytes: number;
}

export interface Status {
  cluster: string;
  version: string;
  verdict: string;
  checks: { name: string; ok: boolean; reason?: string; advisory?: boolean }[];
  warnings?: { name: string; log?: string; reason: string }[];
  shards: { states: Record<string, number> };
  tier?: { store: string; remote_bytes: number; backlog_bytes: number; partial?: boolean };
  standbys?: Standby[];
  connections: number;
  subscriptions: number;
}

export interface Broker {
  name: string;
  state: string;
  reason?: string;
  draining?: boolean;
  address: string;
  rack?: string;
  leads: number;
  copies: number;
}

export interface Standby {
  name: string;
  state: string;
  reported_at: string;
  lag_seconds: number;
  shards: number;
  copying?: number;
  stopped?: number;
}

export interface Shard {
  log: string;
  shard: number;
  leader: string;
  generation: number;
  replicas: string[];
  lost?: string[];
  lagging?: string[];
  behind?: Record<string, number>;
  state: string;
  reason?: string;
}

export interface Move {
  log: string;
  shard: number;
  reason: string;
  state: string;
  from: string[];
  to?: string[];
  copied?: number;
  total?: number;
  waiting?: string;
}

export interface ClusterEvent {
  id: number;
  time: string;
  kind: string;
  node?: string;
  log?: string;
  shard?: number;
  message: string;
}

export type Measure =
  | "records_in"
  | "records_out"
  | "bytes_in"
  | "bytes_out"
  | "consumed"
  | "cache_reads"
  | "flushes"
  | "errors"
  | "ack_p50"
  | "ack_p99"
  | "cpu";

export interface Traffic {
  step_seconds: number;
  /** The end of the requested span, whether or not a point reaches it. */
  end?: string;
  points: ({ time: string } & Partial<Record<Measure, number>>)[];
  nodes: {
    name: string;
    connections: number;
    resident_bytes: number;
    disk_free_bytes: number;
    recent?: Partial<Record<Measure, number>>;
  }[];
}

/** What records, cache entries and dead letters have in common. */
export interface Content {
  key?: string | null;
  key_encoding?: Encoding;
  value?: string | null;
  encoding?: Encoding;
  headers?: { key: string; value?: string; encoding?: Encoding }[];
}

export interface StoredRecord extends Content {
  shard: number;
  offset: number;
  append_time: string;
  gap?: { from: number; to: number; reason: string };
}

export interface Entry extends Content {
  version: number;
  append_time?: string;
  expires?: string;
}

export interface Change extends Entry {
  change: string;
}

export interface Offsets {
  shard: number;
  earliest: number;
  latest: number;
}

export interface Cursor {
  name: string;
  shard: number;
  offset: number;
  lag: number;
  held: boolean;
  updated: string;
}

/** Selects the messages whose key matches any part. Without parts, it selects all. */
export type KeyFilter = Partial<Record<"keys" | "prefixes" | "patterns", string[]>>;

/** The limits of a group over all its consumers. One that is absent limits nothing. */
export interface Throttle {
  max_running?: number;
  rate?: string;
  burst?: number;
  key_max_running?: number;
  key_rate?: string;
  key_burst?: number;
}

export interface Group {
  name: string;
  paused: boolean;
  /** Whether the throttle withholds a ready message. */
  throttled?: boolean;
  ready: number;
  in_flight: number;
  delayed: number;
  dead: number;
  /** Whether ready and delayed are counts, not estimates. */
  exact: boolean;
  oldest?: string;
  totals: { acked: number; failed_attempts: number };
  consumers: { name: string; in_flight: number; room: boolean }[] | null;
  settings: {
    ack_wait?: string;
    max_attempts?: number;
    backoff?: string[];
    filter?: KeyFilter;
    /** Absent unless the group is temporary. */
    delete_after?: string;
    throttle?: Throttle;
  };
  shards: { shard: number; earliest: number; next: number; latest: number }[];
}

/** Its key, value and header values are always in base64. */
export interface Grant {
  actions: string[];
  resource: string;
  kafka_name?: string;
  keys?: string[];
  except?: string[];
}

/** A tenant, namespace, role or API key. */
export interface Resource {
  name: string;
  created_at?: string;
  grants?: Grant[];
  roles?: string[];
  expires_at?: string;
  last_used_at?: string;
  secret?: string;
}

export interface CallOutcome {
  id: string;
  ticket: string;
  state: "replied" | "acked" | "pending" | "rejected" | "failed" | "expired" | "cancelled" | "lost";
  value?: string;
  encoding?: Encoding;
  reason?: string;
  /** Present if the worker has replied with an error. The state is then rejected. */
  error_reply?: { type: string; message: string };
}
