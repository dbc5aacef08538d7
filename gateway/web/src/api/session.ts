// SPDX-License-Identifier: Apache-2.0

import { Store } from "../hooks/store";
import { hasStatus, http, toError } from "./http";
import type { Caller } from "./types";

const path = "/console/session";
/** Stores the half of the session's secret that is not in the cookie. */
const proofKey = "margay.session";
const refreshMs = 60_000;

interface Access {
  token: string;
  caller: Caller;
}

/** With a caller, the error is that of a link which has failed to replace the session. */
export const session = new Store<{ loading?: boolean; caller?: Caller; error?: Error }>({
  loading: true,
});

let current = { token: "", fetched: 0 };
let refreshing: Promise<void> | undefined;
let signingOut: Promise<unknown> | undefined;

const proofHeader = () => ({ "Margay-Session": localStorage.getItem(proofKey) ?? "" });

/** Bounds the search for a session's gateway among those behind one address. */
const maxAttempts = 32;

/** Sends a request about a link or a session. Any gateway but its own responds with 421. */
async function toOwnGateway(url: string, init: RequestInit): Promise<Response> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await http(url, init);
    } catch (error) {
      if (!hasStatus(error, 421) || attempt === maxAttempts) throw error;
    }
  }
}

function accept({ token, caller }: Access) {
  current = { token, fetched: Date.now() };
  session.set({ caller });
}

function end(error?: Error) {
  current = { token: "", fetched: 0 };
  localStorage.removeItem(proofKey);
  session.set({ error });
}

async function refresh(renew: boolean) {
  const proof = localStorage.getItem(proofKey);
  const unchanged = () => proof === localStorage.getItem(proofKey);
  try {
    if (!proof) throw new Error("you are signed out");
    const response = await toOwnGateway(renew ? `${path}?renew` : path, { headers: proofHeader() });
    const access: Access = await response.json();
    if (unchanged()) accept(access);
  } catch (error) {
    if (hasStatus(error, 401, 421) && unchanged()) end(error);
    throw error;
  }
}

/** Returns a token for the API. Pass a token that the API refused to get a different one. */
export async function getToken(refused?: string): Promise<string> {
  const renew = refused === current.token;
  if (renew || Date.now() - current.fetched > refreshMs) {
    refreshing ??= refresh(renew).finally(() => {
      refreshing = undefined;
    });
    await refreshing;
  }
  return current.token;
}

export async function signIn(secret: { credential: string } | { code: string }) {
  // The response to a sign-out deletes the cookie, so it must arrive before a new cookie is set.
  await signingOut;
  const response = await toOwnGateway(path, {
    method: "POST",
    headers: proofHeader(),
    body: JSON.stringify(secret),
  });
  const access: Access & { proof: string } = await response.json();
  localStorage.setItem(proofKey, access.proof);
  accept(access);
}

export async function signOut() {
  const headers = proofHeader();
  end();
  // Without its proof the session is unusable, even if the server is not reached.
  signingOut = toOwnGateway(path, { method: "DELETE", headers }).catch(() => undefined);
  await signingOut;
}

const linkCode = () => /^#\/signin\/(.+)/.exec(location.hash)?.[1];

async function resume() {
  if (localStorage.getItem(proofKey)) await refresh(false);
  else end();
}

async function restore() {
  const code = linkCode();
  session.set({ loading: true });
  try {
    if (code) location.replace("#/");
    // Any site can open a link, which must not silently switch the user to another tenant.
    if (code && (!localStorage.getItem(proofKey) || confirm("Replace your current session?"))) {
      await signIn({ code }).catch(async (error) => {
        await resume(); // a link that fails replaces nothing
        throw error;
      });
    } else {
      await resume();
    }
  } catch (error) {
    session.set({ caller: session.value.caller, error: toError(error) });
  }
}

/** Signs in with the link or the stored session, and follows sign-ins and sign-outs in other tabs. */
export function startSession() {
  addEventListener("hashchange", () => linkCode() && restore());
  addEventListener("storage", (event) => event.key === proofKey && restore());
  void restore();
}
