import type { Session } from "./session.js";
/**
 * Keeps a worker's temporary group, also while its other requests hang at a frozen gateway.
 *
 * 1. The worker asks at its start and every recheckMs, because the response has `delete_after`.
 * 2. If the group is temporary, it also asks a quarter of that time after it sent the last receive or
 *    keep-alive that succeeded. A claim or a request in flight proves nothing, because its gateway may be
 *    frozen.
 * 3. The request times out after another quarter. The session then moves to the next gateway.
 */
export declare class KeepAlive {
    #private;
    private readonly session;
    private readonly groupPath;
    /** When to call {@link send}, by `performance.now`. */
    due: number;
    constructor(session: Session, groupPath: string);
    /** Tells a gateway that the worker exists. It never throws. */
    send(now: number): Promise<void>;
    /** Notes that a receive has succeeded. The worker was a consumer when it sent that. */
    received(sent: number): void;
    /** Aborts the request, which must not keep the process alive. */
    end(): void;
}
