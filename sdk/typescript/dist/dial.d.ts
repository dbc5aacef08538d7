import net from "node:net";
import tls from "node:tls";
interface Target {
    protocol: string;
    hostname: string;
    port: string;
}
type Connected = (...result: [null, net.Socket] | [Error, null]) => void;
/** Returns the option `connect` of an undici Agent. Without a context, Node's own CAs are trusted. */
export declare function connector(secureContext?: tls.SecureContext): (target: Target, done: Connected) => void;
export {};
