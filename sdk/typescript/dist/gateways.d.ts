/** Marks the options of a client whose `url` is a context's, rather than one that the user named. */
export declare const fromContext: unique symbol;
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
        [fromContext]?: boolean;
    });
    /** Moves on from a gateway that failed, unless another request has done so. */
    leave(url: string): void;
    /** Replaces the control plane's URLs with the gateways with TLS that it names, once. */
    direct(header: string): void;
    /** Reports whether some gateway is not among these. */
    anyBesides(urls: Set<string>): boolean;
}
