// SPDX-License-Identifier: Apache-2.0
import { callingNames } from "./calls.js";
import { appendNames, checkBatch, Log, selection, selectorNames, } from "./log.js";
import { checkOptions } from "./options.js";
import { dueTime, dueTimeOf, encodeLine, StreamRecord, } from "./records.js";
import { segment } from "./session.js";
import { Subscription } from "./subscription.js";
const subscribeNames = {
    durable: true,
    start: true,
    skipLost: true,
    ...selectorNames,
};
/** A log that is read in order. */
export class Stream extends Log {
    /** Stores a record durably, and once despite retries. */
    async publish(value, options = {}) {
        checkOptions("publish", options, appendNames, callingNames);
        return this.append("/records", value, options, dueTime(options.at));
    }
    /**
     * Stores up to 10,000 records or 8 MiB in one request, each once despite retries. A batch is atomic
     * within each shard, unless it has an `idempotencyKey`.
     */
    async publishBatch(records, options = {}) {
        checkBatch("publishBatch", records, options);
        if (records.length === 0)
            return;
        const times = records.map(dueTimeOf);
        const lines = records.map((record, i) => encodeLine(record, undefined, times[i]));
        await this.appendLines("/records", lines, options);
    }
    /** Returns an iterator over the records, which reconnects without gaps or repeats. */
    async subscribe(options = {}) {
        checkOptions("subscribe", options, subscribeNames);
        const { durable } = options;
        const query = [...selection(options), ["from", options.start]];
        if (options.skipLost)
            query.push(["skip_lost", "true"]);
        let commits;
        if (durable !== undefined) {
            query.push(["durable", durable], ["exclusive", "true"]);
            commits = `${this.path}/cursors/${segment(durable)}/commit`;
        }
        const call = {
            method: "GET",
            path: `${this.path}/records`,
            query,
            signal: options.signal,
        };
        return Subscription.open(this.session, call, (data) => new StreamRecord(data), commits);
    }
}
