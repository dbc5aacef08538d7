import { type RecordOptions, StreamRecord, type Value } from "./records.js";
import type { Call } from "./request.js";
import { type Session } from "./session.js";
import type { CallOptions } from "./signals.js";
/** The settings of a schedule. Either `cron` or `everyMs` is required. */
export interface ScheduleOptions extends Pick<RecordOptions, "headers" | "priority">, CallOptions {
    /** Five fields, six with the seconds first, or a name such as "@daily". */
    cron?: string;
    /** The IANA time zone of `cron`. The default is UTC. */
    zone?: string;
    /** The interval between ticks, at least 100. */
    everyMs?: number;
    /** The lifetime of each message. */
    ttlMs?: number;
    /** Replaces the settings of an existing schedule. Otherwise other settings are a "conflict". */
    update?: boolean;
}
/** A schedule's state, and the value and headers of its messages. */
export interface Schedule extends Pick<StreamRecord, "value" | "text" | "headers"> {
    name: string;
    cron?: string;
    zone?: string;
    /** The interval as the server spells it, such as "5m". */
    every?: string;
    /** The lifetime of each message, spelled likewise. */
    ttl?: string;
    priority: number;
    paused: boolean;
    /** The next tick. It is absent in a pause. */
    next?: Date;
    /** The latest tick that was pushed. */
    last?: Date;
    /** The number of ticks that were pushed, without manual runs. */
    ticks: number;
    /** Why ticks cannot be pushed, such as a full disk. */
    problem?: string;
    /** The value and the headers are empty, because the key may not read the messages. */
    withheld: boolean;
}
export interface StoredSchedule extends Pick<Schedule, "name" | "cron" | "zone" | "every" | "ttl" | "paused" | "ticks" | "problem"> {
    next?: string;
    last?: string;
    priority?: number;
    withheld?: boolean;
}
export declare function scheduleOf(data: StoredSchedule): Schedule;
export declare const schedulePath: (queue: string, name: string) => string;
/** Returns the call that creates or updates a schedule of the queue at a path. */
export declare function storeSchedule(queue: string, name: string, value: Value, options: ScheduleOptions): Call;
/** A schedule in the list of a namespace, which has no values and headers. */
export interface ListedSchedule extends Schedule {
    queue: string;
}
export declare function allSchedules(session: Session, signal?: AbortSignal): AsyncGenerator<ListedSchedule, void>;
