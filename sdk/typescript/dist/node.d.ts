import { Client } from "./client.js";
import { type ClientOptions } from "./session.js";
export * from "./index.js";
/** They override the environment, which overrides the context. */
export interface ConnectOptions extends Partial<ClientOptions> {
    /** A context's name or file. The default is MARGAY_CONTEXT, or the current context. */
    context?: string;
    /**
     * A file of the only certificates to trust. The default is MARGAY_CA. Without it, the context's CA
     * and NODE_EXTRA_CA_CERTS are both trusted. With a `url`, so are all of Node's default certificates.
     */
    ca?: string;
}
/**
 * Returns a client for the current context. MARGAY_ADDRESS and MARGAY_TOKEN stand in for `url` and
 * `token`. It sends nothing yet.
 */
export declare function connect(options?: ConnectOptions): Promise<Client>;
