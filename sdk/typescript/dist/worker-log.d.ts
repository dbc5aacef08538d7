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
 * Logs the messages that a worker's settlements turn into dead letters. A rejection always does. After
 * a nack or an error reply, only the broker knows, so the worker asks for the message's state. In a
 * flood it asks only for those with the most attempts.
 */
export declare class DeadLetters {
    #private;
    constructor(session: Session, groupPath: string, log: WorkerLog);
    get busy(): boolean;
    /** Notes a settlement that the broker has confirmed. */
    settled({ id, attempt, item: { action, reason } }: Result): void;
    /** Returns when to call `check`. */
    due(stopping: boolean): number;
    /** Asks for the state of one message. It never rejects. */
    check(now: number): Promise<void>;
}
export {};
