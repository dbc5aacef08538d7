/** Spaces the starts of a worker's handlers. It reads no clock. */
export declare class Rate {
    #private;
    nextStart: number;
    constructor(perSecond: number);
    /** Records a start. `nextStart` must have come. */
    start(now: number): void;
    /** Returns the number of starts that are allowed from now until `spanMs` has passed. */
    startsWithin(spanMs: number, now: number): number;
}
