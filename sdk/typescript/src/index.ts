// SPDX-License-Identifier: Apache-2.0

export type { Cache, IncrementOptions, PutOptions, WatchOptions } from "./cache.js";
export type { KeepReplyOptions, ReplyOptions } from "./calls.js";
export { Client } from "./client.js";
export type { CallState } from "./errors.js";
export {
  CallError,
  ConfigError,
  ErrorReply,
  MargayError,
  Postpone,
  Reject,
  Retry,
} from "./errors.js";
export type {
  CancelOptions,
  DeadLetterSelection,
  Depth,
  MessageState,
  RescheduleOptions,
  Unmatched,
} from "./jobs.js";
export type { Selector, WriteOptions } from "./log.js";
export type { BatchOptions, Queue, QueueCallOptions } from "./queue.js";
export type {
  Ack,
  CallReply as Reply,
  Change,
  Data,
  DeadLetter,
  Entry,
  Message,
  NewRecord,
  Pushed,
  PushedBatch,
  RecordOptions,
  StreamRecord,
  Value,
} from "./records.js";
export type { ListedSchedule, Schedule, ScheduleOptions } from "./schedules.js";
export type { ClientOptions } from "./session.js";
export type { GroupSettings, KeyFilter, LogSettings, Settings, Throttle } from "./settings.js";
export type { CallOptions } from "./signals.js";
export type { Stream, SubscribeOptions } from "./stream.js";
export type { Subscription } from "./subscription.js";
export type { Handler, Worker, WorkerOptions } from "./worker.js";
