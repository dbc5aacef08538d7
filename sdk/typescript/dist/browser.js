// SPDX-License-Identifier: Apache-2.0
// Over HTTP/1.1, a browser opens six connections to an origin, and each watch or subscription keeps
// one. Any further request waits until one of them ends.
import { MargayError } from "./errors.js";
const maxConnections = 6;
/** Whether this is a page or one of its workers. Tests may give Node a `document`. */
export const inBrowser = ("document" in globalThis || "WorkerGlobalScope" in globalThis) &&
    !globalThis.process?.versions?.node;
/** The open watches and subscriptions of all clients in this page, by origin. */
const feeds = new Map();
/** Counts a watch or subscription until the result is called. */
export function holdConnection(url) {
    const { origin } = new URL(url);
    const add = (n) => void feeds.set(origin, (feeds.get(origin) ?? 0) + n);
    add(1);
    return () => add(-1);
}
/** Returns the protocol of the last finished request, or "" if the browser does not reveal it. */
function protocolOf({ origin, protocol }) {
    if (protocol === "http:")
        return "http/1.1"; // browsers use HTTP/2 only with TLS
    const requests = performance.getEntriesByType("resource");
    const known = requests.findLast((r) => r.name.startsWith(`${origin}/`) && r.nextHopProtocol);
    return known?.nextHopProtocol ?? "";
}
const limit = `over HTTP/1.1 a browser has ${maxConnections} connections to a gateway for all its tabs, and ` +
    "each watch or subscription keeps one; serve the gateway with TLS and HTTP/2, or open fewer";
/** Refuses a request that the browser would never send. */
export function checkConnections(url) {
    const parsed = new URL(url);
    const held = feeds.get(parsed.origin) ?? 0;
    if (held >= maxConnections && protocolOf(parsed).startsWith("http/1")) {
        throw new MargayError("too_many", `request to ${url}: no connection is free: ${limit}`);
    }
}
/** Returns what to add to the message of a timeout. A page cannot count the feeds of other tabs. */
export const timeoutHint = (url) => /^h[23]/.test(protocolOf(new URL(url))) ? "" : ` (${limit})`;
