// SPDX-License-Identifier: Apache-2.0
import { Cache } from "./cache.js";
import { signalOf } from "./options.js";
import { Queue } from "./queue.js";
import { allSchedules } from "./schedules.js";
import { Session } from "./session.js";
import { Stream } from "./stream.js";
/** A client of a gateway. It sends nothing until it is used, and need not be closed. */
export class Client {
    #session;
    constructor(options) {
        this.#session = new Session(options);
    }
    /** Returns a stream by its name, [[TENANT/]NAMESPACE/]NAME. */
    stream(name) {
        return new Stream(this.#session, "streams", name);
    }
    cache(name) {
        return new Cache(this.#session, "caches", name);
    }
    queue(name) {
        return new Queue(this.#session, "queues", name);
    }
    /**
     * Iterates over the schedules of the namespace, by queue and name. If some queues cannot be reached,
     * it throws "unavailable" after the schedules of the others.
     */
    schedules(options) {
        return allSchedules(this.#session, signalOf("schedules", options));
    }
}
