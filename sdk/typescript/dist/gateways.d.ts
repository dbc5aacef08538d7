/**
 * Marks the options of a client whose `url` is a context's, rather than one that the user named. Its
 * value tells whether the context's node runs on this machine.
 */
export declare const fromContext: unique symbol;
export type Origin = "this machine" | "elsewhere";
/** A client's gateways, and the one in use. */
export declare class Gateways {
    #private;
    urls: string[];
    url: string;
    /** Whether one has responded. */
    reached: boolean;
    constructor(options: {
        url: string;
        allowPlain?: boolean;
        [fromContext]?: Origin | undefined;
    });
    /** Moves on from a gateway that failed, unless another request has done so. */
    leave(url: string): void;
    /** Adds the loopback address of a joined node whose release has a gateway only there. */
    addSpare(): void;
    /** Replaces the control plane's URLs with the gateways with TLS that it names, once. */
    direct(header: string): void;
    /** Reports whether some gateway is not among these. */
    anyBesides(urls: Set<string>): boolean;
}
