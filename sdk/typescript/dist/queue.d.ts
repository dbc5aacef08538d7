import { type KeepReplyOptions, type ReplyOptions } from "./calls.js";
import { type CancelOptions, type DeadLetterSelection, type Depth, type MessageState, type RescheduleOptions, type Unmatched } from "./jobs.js";
import { Log, type WriteOptions } from "./log.js";
import { type CallReply, type Data, DeadLetter, type NewRecord, type Pushed, type PushedBatch, type RecordOptions, type Value } from "./records.js";
import { type Schedule, type ScheduleOptions } from "./schedules.js";
import { type Session } from "./session.js";
import { type GroupSettings, type RestSpelling, type Settings, type Throttle, type Untyped } from "./settings.js";
import { type CallOptions } from "./signals.js";
import { type Handler, Worker, type WorkerOptions } from "./worker.js";
type PushOptions = (RecordOptions | NewRecord<Value>) & WriteOptions & KeepReplyOptions;
export type QueueCallOptions = Omit<RecordOptions, "at"> & WriteOptions & KeepReplyOptions & ReplyOptions;
export interface BatchOptions<M> extends WriteOptions, KeepReplyOptions {
    /**
     * When groups receive the messages: one time for all, or a function that returns each one's. It
     * replaces the `at` of the messages.
     */
    at?: Date | ((message: M, index: number) => Date | null | undefined);
}
type BatchResult = PushedBatch & void;
/** A log whose messages are shared among the workers of each group. */
export declare class Queue extends Log {
    #private;
    constructor(session: Session, kind: string, name: string);
    /** Stores a message durably, and once despite retries. An object or a number is stored as JSON. */
    push(value: Value, options?: PushOptions): Promise<Pushed>;
    /** Like {@link push}, with the given time as the option `at`. */
    pushAt(at: Date, value: Value, options?: PushOptions): Promise<Pushed>;
    /**
     * Pushes a message, once despite retries, and returns its worker's reply. Without `ttlMs`, no worker of
     * the replying group starts the message after `timeoutMs`; other groups still get it.
     *
     * Once the message is stored, a failure is a {@link CallError}. If no group would receive it, the error
     * is "not_found", with "group" in its `details`. Any number of calls to a queue wait on five connections.
     */
    call(value: Value, options?: QueueCallOptions): Promise<CallReply>;
    /**
     * Waits for an outcome, by the `ticket` of a push with `keepReplyMs` or of an error. Without a reply, it
     * throws a {@link CallError}, whose state is "pending" after `timeoutMs`. With 0, it asks once. The error
     * is "not_found" once the outcome is no longer kept, and for the calls of others unless the credential
     * may consume the queue.
     */
    reply(ticket: string | undefined, options?: ReplyOptions): Promise<CallReply>;
    /** Like `Stream.publishBatch`, and returns the messages' ids. */
    pushBatch(messages: (NewRecord<Value> | Data)[], options?: WriteOptions): Promise<BatchResult>;
    pushBatch<M extends NewRecord<Value> | Data>(messages: M[], options: BatchOptions<M>): Promise<BatchResult>;
    /**
     * Removes every message that was pushed before the call, for all groups, and returns their number.
     * If that is an estimate, it reports a warning. Groups and schedules stay. It needs the `manage` grant.
     */
    purge(options?: CallOptions): Promise<number>;
    /**
     * Makes the broker push a value by a cron expression or an interval. Each tick is pushed once and
     * never early; after an outage, only the latest is. If the schedule exists with the given settings,
     * nothing changes.
     */
    createSchedule(name: string, value: Value, options: ScheduleOptions): Promise<Schedule>;
    /** Iterates over the queue's schedules by name. */
    schedules(options?: CallOptions): AsyncGenerator<Schedule, void>;
    /** Returns a schedule, or throws "not_found". */
    getSchedule(name: string, options?: CallOptions): Promise<Schedule>;
    /** Stops a schedule's ticks. */
    pauseSchedule(name: string, options?: CallOptions): Promise<Schedule>;
    /** Resumes a schedule, without the ticks of its pause. */
    resumeSchedule(name: string, options?: CallOptions): Promise<Schedule>;
    /**
     * Pushes a schedule's message now, once despite retries, and returns its id. Calls with one
     * `idempotencyKey` push once within the queue's dedup window. An error has a key.
     */
    runSchedule(name: string, options?: WriteOptions): Promise<string>;
    /** Deletes a schedule, or throws "not_found". Its messages stay in the queue. */
    deleteSchedule(name: string, options?: CallOptions): Promise<void>;
    /**
     * Makes sure that a group exists. Without `update`, a given setting that an existing group does not
     * have is a "conflict". A queue keeps each message until every group whose filter selects it has
     * settled it. Its setting `unmatched` decides on the messages that no group selects.
     */
    createGroup<S extends Settings>(group: string, options: Untyped<S>): Promise<void>;
    createGroup(group: string, options?: GroupSettings | (GroupSettings & RestSpelling & {
        backoff?: readonly string[];
    })): Promise<void>;
    /**
     * Replaces the group's throttle, and keeps its other settings. `{}` removes the throttle. Running
     * workers follow from their next message on.
     */
    setThrottle(group: string, throttle: Throttle, options?: CallOptions): Promise<void>;
    /** Counts the group's unsettled messages. */
    depth(group: string, options?: CallOptions): Promise<Depth>;
    /** Counts the messages that no group has selected. It needs the grant `consume` or `manage`. */
    unmatched(options?: CallOptions): Promise<Unmatched>;
    /** Stops the group's deliveries until {@link resume}. Messages that workers hold are finished. */
    pause(group: string, options?: CallOptions): Promise<void>;
    /** Restarts the group's deliveries. */
    resume(group: string, options?: CallOptions): Promise<void>;
    /** Returns a message's state in the group. An id that was never pushed is "not_found". */
    state(group: string, id: string, options?: CallOptions): Promise<MessageState>;
    /**
     * Settles a waiting message for one group or for every group, and returns the number of groups. If
     * no group can cancel it, the error is "conflict" while a worker has the message, and "not_found"
     * once it is settled or dead.
     */
    cancel(id: string, options?: CancelOptions): Promise<number>;
    /** Makes a waiting message due after a delay, or at a time. Otherwise it is like {@link cancel}. */
    reschedule(id: string, options: RescheduleOptions): Promise<number>;
    /**
     * Returns a worker that calls the handler once you `run` it. If the handler resolves, the message
     * is acked. If it throws, the message is redelivered after the group's backoff; see also `Retry`,
     * `Postpone`, `Reject` and `ErrorReply`. Claims are extended meanwhile, unless the handler blocks the
     * event loop. Delivery is at least once.
     */
    worker(group: string, handler: Handler, options?: WorkerOptions): Worker;
    /** Iterates over the messages that the group no longer delivers. */
    deadLetters(group: string, options?: CallOptions): AsyncGenerator<DeadLetter, void>;
    /**
     * Delivers dead letters again with fresh attempts, and returns their number. `rate` limits them to
     * that many per second.
     */
    redrive(group: string, ids: DeadLetterSelection, options?: CallOptions & {
        rate?: number;
    }): Promise<number>;
    /** Settles dead letters, and returns their number. See also {@link redrive}. */
    discard(group: string, ids: DeadLetterSelection, options?: CallOptions): Promise<number>;
}
export {};
