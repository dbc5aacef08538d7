import type { Result } from "./outcomes.js";
import type { Session } from "./session.js";
type Kind = "failed attempts" | "dead letters" | "lost claims" | "failed requests";
/** Logs a bounded number of lines of each kind, and counts the others. */
export declare class WorkerLog {
    #private;
    periodEnd: number;
    constructor(session: Session, queue: string, group: string);
    /** Logs a line, unless the period has had too many of that kind. Pass no values. */
    write(kind: Kind, text: string, cause?: unknown): void;
    /** Logs how many lines were suppressed, and permits new ones. */
    endPeriod(): void;
}
/**
 * Logs the messages that a worker's settlements turn into dead letters. A rejection always does, and so
 * does the nack of a last attempt. No delivery has the group's max_attempts, so a nack waits for a query,
 * unless the worker has a recent result.
 */
export declare class DeadLetters {
    #private;
    constructor(session: Session, groupPath: string, log: WorkerLog);
    get busy(): boolean;
    /** Whether to call `query`. */
    get due(): boolean;
    /** Notes a settlement that the broker has confirmed. */
    settled(result: Result): void;
    /** Asks for the group's max_attempts. It never rejects. */
    query(): Promise<void>;
}
export {};
