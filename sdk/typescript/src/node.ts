// SPDX-License-Identifier: Apache-2.0

import { createSecureContext, getCACertificates } from "node:tls";
import { dialWith, dispatchers } from "./agents.js";
import { Client } from "./client.js";
import { findContext, readText } from "./context.js";
import { connector } from "./dial.js";
import { ConfigError } from "./errors.js";
import { fromContext } from "./gateways.js";
import { checkOptions } from "./options.js";
import { type ClientOptions, clientNames } from "./session.js";

export * from "./index.js";

dialWith(connector());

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
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  checkOptions("connect", options, { context: true, ca: true, ...clientNames });
  const { env } = process;
  const complete = options.url && options.token && !options.context;
  const context = complete ? {} : findContext(options.context || env.MARGAY_CONTEXT);
  const address = options.url || env.MARGAY_ADDRESS;
  const url = address || context.http;
  if (!url) {
    throw new ConfigError(
      "no gateway: run `margay serve`, pass url or context, or set MARGAY_ADDRESS",
    );
  }
  const token = options.token || env.MARGAY_TOKEN || context.api_key;
  if (!token) {
    throw new ConfigError(
      "no credential: pass token, set MARGAY_TOKEN, or use a context's api_key",
    );
  }
  const caFile = options.ca || env.MARGAY_CA;
  const ca = caFile ? readText(caFile) : context.ca;
  if ((caFile || ca) && !ca?.includes("-----BEGIN CERTIFICATE-----")) {
    throw new ConfigError("the CA holds no PEM certificate");
  }
  let { fetch } = options;
  if (ca && !fetch && /https:/i.test(url)) {
    // A context's CA signs the cluster's certificates, but a gateway elsewhere may have a public one.
    // Node drops its own certificates if a connection has a `ca`, so they are added here. The default
    // ones include those of NODE_EXTRA_CA_CERTS and --use-system-ca.
    const others = caFile ? [] : getCACertificates(address ? "default" : "extra");
    fetch = await trusting([ca, ...others]);
  }
  const tenant = options.tenant || context.tenant;
  const namespace = options.namespace || context.namespace;
  const resolved = { url, token, tenant, namespace, fetch, [fromContext]: !address };
  const { context: _context, ca: _ca, ...others } = options;
  const openTelemetry = options.openTelemetry ?? (await installedOpenTelemetry());
  return new Client({ ...others, ...resolved, openTelemetry });
}

async function installedOpenTelemetry(): Promise<object | false> {
  try {
    return await import("@opentelemetry/api"); // within a try, bundlers accept that it is missing
  } catch {
    return false;
  }
}

/** Returns a fetch that trusts the certificates. Node's own has no option for that. */
async function trusting(ca: string[]): Promise<typeof fetch> {
  const undici = await import("undici");
  // With `ca` instead, each connection would parse the certificates, and block the event loop.
  const secureContext = createSecureContext({ ca });
  const dispatcher = new undici.Agent({ connect: connector(secureContext), allowH2: false });
  const trustingFetch: typeof undici.fetch = (url, init) =>
    undici.fetch(url, { ...init, dispatcher });
  dispatchers.set(trustingFetch as unknown as typeof fetch, dispatcher);
  return trustingFetch as unknown as typeof fetch;
}
