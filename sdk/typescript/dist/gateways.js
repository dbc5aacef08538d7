// SPDX-License-Identifier: Apache-2.0
import { ConfigError } from "./errors.js";
const isLoopback = (url) => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(url.hostname);
function parseUrls(address, allowPlain = false) {
    // MARGAY_ADDRESS may also list brokers, for the margay command.
    const texts = String(address)
        .split(",")
        .filter((text) => /^\s*https?:\/\//i.test(text));
    if (texts.length === 0) {
        throw new ConfigError(`no gateway in "${address}": want http(s)://HOST:PORT`);
    }
    return texts.map((text) => {
        const url = URL.canParse(text) ? new URL(text) : undefined;
        if (!url || url.username || url.password || url.search || url.hash) {
            throw new ConfigError("a gateway's address must have the form http(s)://HOST:PORT");
        }
        if (url.protocol === "http:" && !isLoopback(url) && !allowPlain) {
            throw new ConfigError(`${url.origin} would expose the credential: use https, or allowPlain`);
        }
        return url.href.replace(/\/+$/, "");
    });
}
function namedGateways(header) {
    try {
        return [...new Set(parseUrls(header, true))].filter((url) => url.startsWith("https:"));
    }
    catch {
        return []; // the caller reports the control plane's own error
    }
}
/** Marks the options of a client whose `url` is a context's, rather than one that the user named. */
export const fromContext = Symbol("fromContext");
/** A client's gateways, and the one in use. */
export class Gateways {
    urls;
    url;
    /** Whether one has responded. */
    reached = false;
    /** Whether a control plane has replaced the URLs. */
    #directed = false;
    constructor(options) {
        const urls = [...new Set(parseUrls(options.url, options.allowPlain))];
        let plain = [];
        if (options[fromContext] && urls.some((url) => url.startsWith("https:"))) {
            // A stored context may begin with its node's plain port. The file may have been copied to this
            // host, where any program can listen on that port, and would receive the key.
            plain = urls.filter((url) => url.startsWith("http:") && isLoopback(new URL(url)));
        }
        this.urls = urls.filter((url) => !plain.includes(url));
        this.url = this.urls[0];
    }
    /** Moves on from a gateway that failed, unless another request has done so. */
    leave(url) {
        if (url !== this.url)
            return;
        this.url = this.urls[(this.urls.indexOf(url) + 1) % this.urls.length];
    }
    /** Replaces the control plane's URLs with the gateways with TLS that it names, once. */
    direct(header) {
        const urls = namedGateways(header);
        if (urls.length === 0 || this.#directed)
            return;
        this.urls = urls;
        this.url = urls[0];
        this.reached = false;
        this.#directed = true;
    }
    /** Reports whether some gateway is not among these. */
    anyBesides(urls) {
        return this.urls.some((url) => !urls.has(url));
    }
}
