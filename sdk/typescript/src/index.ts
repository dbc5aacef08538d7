// SPDX-License-Identifier: Apache-2.0

export type {
  Cache,
  PutOptions,
  Queue,
  Selector,
  Stream,
  SubscribeOptions,
  WatchOptions,
  WriteOptions,
} from "./client.js";
export { Client } from "./client.js";
export { ConfigError, MargayError, Postpone, Reject, Retry } from "./errors.js";
export type {
  CancelOptions,
  DeadLetterSelection,
  Depth,
  MessageState,
  RescheduleOptions,
} from "./jobs.js";
export type {
  Ack,
  Change,
  Data,
  DeadLetter,
  Entry,
  Message,
  NewRecord,
  Pushed,
  RecordOptions,
  StreamRecord,
  Value,
} from "./records.js";
export type { Schedule, ScheduleOptions } from "./schedules.js";
export type { ClientOptions } from "./session.js";
export type { GroupSettings, LogSettings, Settings } from "./settings.js";
export type { Subscription } from "./subscription.js";
export type { Handler, Worker, WorkerOptions } from "./worker.js";
