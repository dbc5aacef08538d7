import { Cache } from "./cache.js";
import { Queue } from "./queue.js";
import { type ListedSchedule } from "./schedules.js";
import { type ClientOptions } from "./session.js";
import type { CallOptions } from "./signals.js";
import { Stream } from "./stream.js";
/** A client of a gateway. It sends nothing until it is used, and need not be closed. */
export declare class Client {
    #private;
    constructor(options: ClientOptions);
    /** Returns a stream by its name, [[TENANT/]NAMESPACE/]NAME. */
    stream(name: string): Stream;
    cache(name: string): Cache;
    queue(name: string): Queue;
    /**
     * Iterates over the schedules of the namespace, by queue and name. If some queues cannot be reached,
     * it throws "unavailable" after the schedules of the others.
     */
    schedules(options?: CallOptions): AsyncGenerator<ListedSchedule, void>;
}
