/**
 * Estimates the messages that a worker runs now, or starts within `leadMs`. A crash costs these
 * an attempt. Each of the others needs an extension before it starts. So slow handlers risk only their
 * own messages, and quick ones never wait for an extension.
 *
 * Only the worker's prefetching bounds it. A bound such as the Go client's 256 would limit a distant
 * worker to so many jobs for each round trip, where a receive brings 1,000.
 */
export declare class StartWindow {
    #private;
    constructor(concurrency: number);
    get roundTripMs(): number;
    /** The time before a message's turn at which to ask for its start. */
    get leadMs(): number;
    get size(): number;
    finished(tookMs: number): void;
    /** Records a settlement's duration, and ages the handlers' durations. */
    settled(tookMs: number): void;
}
