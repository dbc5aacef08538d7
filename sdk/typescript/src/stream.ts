// SPDX-License-Identifier: Apache-2.0

import { callingNames } from "./calls.js";
import {
  appendNames,
  checkBatch,
  Log,
  type Selector,
  selection,
  selectorNames,
  type WriteOptions,
} from "./log.js";
import { checkOptions, type Names } from "./options.js";
import {
  type Ack,
  type Data,
  dueTime,
  dueTimeOf,
  encodeLine,
  type NewRecord,
  type RecordOptions,
  StreamRecord,
  type Value,
} from "./records.js";
import type { Call, Query } from "./request.js";
import { segment } from "./session.js";
import { Subscription } from "./subscription.js";

export interface SubscribeOptions extends Selector {
  /**
   * Stores the position in the cluster under this name. A record counts as processed when the next
   * one is requested. Commits happen during the iteration and on closing, so a crash repeats the
   * last records. If another reader takes the name, the iteration throws "taken_over".
   */
  durable?: string;
  /**
   * "latest", "earliest", an RFC 3339 time, an age such as "-15m", or a `position`. The default is
   * "latest", or "earliest" with `durable`.
   *
   * With `durable`, a `position` always applies, and throws "bad_request" if it is before the stored
   * one. Any other start applies only to a new name, and must not be in the future.
   */
  start?: string;
  /**
   * Continues if retention or a trim deletes the next records. The next record then has a `gap`. By
   * default the error is "out_of_range", also with `durable`.
   */
  skipLost?: boolean;
}

const subscribeNames: Names<SubscribeOptions> = {
  durable: true,
  start: true,
  skipLost: true,
  ...selectorNames,
};

/** A log that is read in order. */
export class Stream extends Log {
  /** Stores a record durably, and once despite retries. */
  async publish(value: Value, options: RecordOptions & WriteOptions = {}): Promise<Ack> {
    checkOptions("publish", options, appendNames, callingNames);
    return this.append("/records", value, options, dueTime(options.at));
  }

  /**
   * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
   * within each shard, unless it has an `idempotencyKey`.
   */
  async publishBatch(
    records: (NewRecord<Value> | Data)[],
    options: WriteOptions = {},
  ): Promise<void> {
    checkBatch("publishBatch", records, options);
    if (records.length === 0) return;
    const times = records.map(dueTimeOf);
    const lines = records.map((record, i) => encodeLine(record, undefined, times[i]));
    await this.appendLines("/records", lines, options);
  }

  /** Returns an iterator over the records, which reconnects without gaps or repeats. */
  async subscribe(options: SubscribeOptions = {}): Promise<Subscription<StreamRecord>> {
    checkOptions("subscribe", options, subscribeNames);
    const { durable } = options;
    const query: Query = [...selection(options), ["from", options.start]];
    if (options.skipLost) query.push(["skip_lost", "true"]);
    let commits: string | undefined;
    if (durable !== undefined) {
      query.push(["durable", durable], ["exclusive", "true"]);
      commits = `${this.path}/cursors/${segment(durable)}/commit`;
    }
    const call: Call = {
      method: "GET",
      path: `${this.path}/records`,
      query,
      signal: options.signal,
    };
    return Subscription.open(this.session, call, (data) => new StreamRecord(data), commits);
  }
}
