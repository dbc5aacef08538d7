import { type Client, type ConnectOptions } from "./node.js";
/** A throwaway Margay node. See {@link startNode}. */
export interface TestNode {
    /** The gateway. */
    readonly url: string;
    /** The variables that point `connect()`, here or in a child process, at the node. */
    readonly env: Record<string, string>;
    /** Returns a client of the node, with all permissions. */
    connect(options?: ConnectOptions): Promise<Client>;
    /** Ends the node and deletes its data. The exit of this process does so too. */
    stop(): Promise<void>;
}
/**
 * Starts `margay serve` on free loopback ports, with its data in a temporary directory. `binary` is
 * the server; the default is `margay` in PATH. The node reads none of the user's settings, and
 * leaves their contexts alone.
 */
export declare function startNode(options?: {
    binary?: string;
}): Promise<TestNode>;
