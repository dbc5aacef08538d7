import type { Session } from "./session.js";
/**
 * Keeps a temporary group while its worker neither receives nor holds a message. A worker is in that state
 * while it waits for its rate, or for a handler that has lost its claim.
 */
export declare class KeepAlive {
    #private;
    private readonly session;
    private readonly groupPath;
    /** When to call {@link send}, by `performance.now`. */
    due: number;
    constructor(session: Session, groupPath: string);
    /** Tells the gateway that the worker exists. It never throws. */
    send(): Promise<void>;
    /** Aborts the request, which must not keep the process alive. */
    end(): void;
}
