import { type Message, type RecordOptions } from "./records.js";
/** Returns a record's options with the trace context in its headers, instead of any earlier one. */
export type Inject = <R extends RecordOptions>(record: R) => R;
/** Creates the OpenTelemetry spans of one queue. */
export declare class Tracing {
    #private;
    /** `api` is the module "@opentelemetry/api". */
    constructor(api: object, queue: string);
    /** Runs a push in a span. `inject` is undefined if there is no context to store. */
    pushing<T>(push: (inject?: Inject) => Promise<T>): Promise<T>;
    /** Runs a handler in a span, in the trace of the message's push. */
    processing(group: string, message: Message, handle: () => unknown): Promise<unknown>;
}
