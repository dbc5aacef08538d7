import { MargayError } from "./errors.js";
import type { Gateways } from "./gateways.js";
import { type Identity, type Producers } from "./producers.js";
import type { Ack } from "./records.js";
import type { Reply } from "./reply.js";
import type { Call, Sender } from "./request.js";
/** What shared requests need of their session. */
export interface FlightContext extends Sender {
    readonly gateways: Gateways;
    readonly producers: Producers;
}
/** A line's acknowledgement, or the response if its write has continued alone. */
export type Stored = Ack | Reply;
/** One call's record. */
export declare class Write {
    #private;
    readonly line: string;
    readonly alone: Call;
    readonly deadline: number;
    private readonly resolve;
    sequence: number;
    flight?: Flight;
    /** Whether a finished attempt may have stored the record. */
    inDoubt: boolean;
    /** Whether the call has its result, or continues alone. */
    done: boolean;
    constructor(line: string, alone: Call, deadline: number, resolve: (result: Stored | Promise<Stored>) => void);
    /** Returns the line for an attempt that begins now. */
    currentLine(): string;
    finish(result: Stored | Promise<Stored>): void;
    fail(cause: MargayError): void;
}
/** Where writes go. */
export interface Target {
    readonly log: string;
    readonly path: string;
    readonly token?: string;
    /** Whether the latest attempt stored nothing, and is to be repeated. */
    failing: boolean;
}
/** One attempt of some writes, with the pause before it. */
export declare class Flight {
    #private;
    private readonly session;
    private readonly target;
    private readonly identity;
    private readonly writes;
    private readonly failures;
    sending: boolean;
    /** Whether no write needs its sequence any more, so that the producer may number others. */
    settled: boolean;
    constructor(session: FlightContext, target: Target, identity: Identity, writes: Write[], failures?: number);
    identityOf({ sequence }: Write): Identity;
    endIfUnwanted(): void;
    /** Makes the attempt. It never throws. */
    send(): Promise<void>;
    /** Whether the attempt has left writes for {@link retry}. */
    get unfinished(): boolean;
    /** Repeats the remaining writes until each is done. */
    retry(): Promise<void>;
}
