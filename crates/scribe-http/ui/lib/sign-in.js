// How a JWT gets into this tab: from a customer's link, or from a provider by the code flow of OpenID Connect, with PKCE.
// The node verifies the token. This file checks that the token belongs to the sign-in of this tab.
import { BASE, principal, token } from "./api.js";
import { textOf, toBase64Url } from "./keys.js";
import { encode, fromBase64, sha256 } from "../verify.js";

/**
 * @typedef {{name: string, issuer: string, client_id: string, scope: string, authorization_endpoint: string | null,
 *   token_endpoint: string | null, returns_iss: boolean, redirect_uri: string}} Provider
 * @typedef {{provider: Provider, state: string, nonce: string, verifier: string, address: string}} PendingSignIn
 * @typedef {{isLink?: boolean, provider?: string, wasAccepted?: boolean, hasSignedOut?: boolean, failure?: string,
 *   pending?: PendingSignIn, title?: string, wayBack?: string}} Session `provider` names the issuer of the token
 */
const PLACE = "scribe-sign-in";
const TITLE_MAX = 80;
const HOME = new URL("ui/", BASE).href;

export const session = {
  /** @returns {Session} */
  get: () => JSON.parse(sessionStorage.getItem(PLACE) ?? "{}"),
  set: (/** @type {Session} */ value) => sessionStorage.setItem(PLACE, JSON.stringify(value)),
};

/**
 * Replaces this tab's token, and all that belongs to it.
 * @param {string | null} text
 * @param {Session} origin
 */
export function useToken(text, origin = {}) {
  token.set(text);
  principal.set(null);
  session.set(origin);
}

/** Takes the token of a link out of the address, and leaves the search that follows it. Returns whether there was one. */
export function takeLink() {
  const [, text, search] = /^#\/?token=([^&]*)&?(.*)/.exec(location.hash) ?? [];
  if (text === undefined) return false;
  history.replaceState(null, "", `${location.pathname}#/${search && `search?${search}`}`);
  useToken(text, { isLink: true });
  return true;
}

/** The node has accepted this tab's JWT, so its claims are the application's. They stay when the token expires. */
export function noteAccepted() {
  if (session.get().wasAccepted) return;
  const { scribe_title: title, scribe_return: address } = claimsOf(token.get());
  const wayBack = typeof address === "string" ? URL.parse(address) : null;
  session.set({ ...session.get(), wasAccepted: true, ...typeof title === "string" && title.trim() && { title: title.slice(0, TITLE_MAX) },
    ...wayBack?.protocol === "https:" && { wayBack: wayBack.href } });
}

/**
 * Asks without the token, which may be the reason to sign in.
 * @returns {Promise<Provider[]>}
 */
export async function providers() {
  /** @type {Provider[]} */
  const all = (await (await fetch(new URL("v1/sign-in", BASE), { cache: "no-store" })).json()).providers ?? [];
  // RFC 9700, 4.4: of several providers, each must be told apart by its `iss`, or by the address to which it sends the browser.
  return all.map((one) => ({ ...one, redirect_uri: all.length > 1 && !one.returns_iss ? `${HOME}?issuer=${one.name}` : HOME }));
}

const secret = () => toBase64Url(crypto.getRandomValues(new Uint8Array(32)));

/**
 * Sends the browser to a provider. It comes back to the same address.
 * @param {Provider} provider
 */
export function signIn(provider) {
  const before = session.get();
  const pending = { provider, state: secret(), nonce: secret(), verifier: secret(), address: location.hash };
  const url = new URL(provider.authorization_endpoint ?? "");
  const query = {
    response_type: "code", client_id: provider.client_id, redirect_uri: provider.redirect_uri, scope: provider.scope, state: pending.state,
    nonce: pending.nonce, code_challenge: toBase64Url(sha256(encode(pending.verifier))), code_challenge_method: "S256",
    // The provider still knows the person who has signed out, and the next one at this browser may be another.
    ...before.hasSignedOut && { prompt: "login" },
  };
  for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
  token.set(null);
  session.set({ hasSignedOut: before.hasSignedOut, pending });
  location.assign(url);
}

/** After a 401: signs in again, if the node has accepted this token before. So a token that it never accepts causes no loop. */
export async function signInAgain() {
  const { provider: name, wasAccepted } = session.get();
  const provider = wasAccepted && (await providers().catch(() => [])).find((one) => one.name === name);
  if (!provider || !provider.authorization_endpoint) return false;
  signIn(provider);
  return true;
}

export function signOut() {
  useToken(null, { hasSignedOut: true });
  history.replaceState(null, "", location.pathname);
  location.reload();
}

/**
 * The claims of a JWT, unverified.
 * @param {string | null} text
 * @returns {Record<string, any>}
 */
export function claimsOf(text) {
  try {
    const part = (text ?? "").split(".")[1].replaceAll("-", "+").replaceAll("_", "/");
    return JSON.parse(textOf(fromBase64(part.padEnd(Math.ceil(part.length / 4) * 4, "="))) ?? "") ?? {};
  } catch {
    return {};
  }
}

/**
 * Checks the provider's response, and exchanges its code for the ID token.
 * @param {URLSearchParams} response
 * @param {PendingSignIn | undefined} pending
 * @returns {Promise<string>}
 */
async function redeem(response, pending) {
  if (!pending || response.get("state") !== pending.state) throw new Error("this tab has not begun that sign-in");
  const { provider, verifier, nonce } = pending;
  // RFC 9207: the code of another provider must not go to this one.
  if (((response.has("iss") || provider.returns_iss) && response.get("iss") !== provider.issuer)
    || response.get("issuer") !== new URL(provider.redirect_uri).searchParams.get("issuer")) {
    throw new Error(`the response is not from ${provider.issuer}`);
  }
  const refusal = (/** @type {any} */ { error, error_description: why }) => new Error(`the provider says ${error}${why ? `: ${why}` : ""}`);
  if (response.has("error")) throw refusal(Object.fromEntries(response));
  const body = new URLSearchParams({
    grant_type: "authorization_code", code: response.get("code") ?? "", redirect_uri: provider.redirect_uri, client_id: provider.client_id,
    code_verifier: verifier,
  });
  const reply = await fetch(provider.token_endpoint ?? "", { method: "POST", body, credentials: "omit", redirect: "error" })
    .then((got) => got.json()).catch(() => {
      throw new Error(`this page cannot read the response of ${provider.token_endpoint}. The provider must know \`${provider.client_id}\` as a `
        + `single-page application without a secret, and allow the origin ${location.origin}`);
    });
  if (reply.error) throw refusal(reply);
  if (typeof reply.id_token !== "string") throw new Error("the provider has sent no ID token");
  const claims = claimsOf(reply.id_token), audiences = [claims.aud].flat();
  const party = claims.azp ?? (audiences.length === 1 ? audiences[0] : null);
  const wrong = claims.iss !== provider.issuer ? "iss" : !audiences.includes(provider.client_id) ? "aud" : party !== provider.client_id ? "azp"
    : claims.nonce !== nonce ? "nonce" : typeof claims.iat !== "number" ? "iat" : "";
  if (wrong) throw new Error(`the ID token belongs to another sign-in: its \`${wrong}\` is wrong`);
  return reply.id_token;
}

/**
 * If a provider has sent the browser back, ends the sign-in and never returns. The page is loaded again, because the node has
 * allowed this one to connect to providers.
 */
export async function finishSignIn() {
  const response = new URLSearchParams(location.search);
  if (!response.has("code") && !(response.has("error") && response.has("state"))) return;
  const { pending, ...before } = session.get();
  session.set(before);
  history.replaceState(null, "", `${location.pathname}${pending?.address ?? ""}`);
  try {
    token.set(await redeem(response, pending));
    session.set({ provider: pending?.provider.name });
  } catch (/** @type {any} */ error) {
    session.set({ ...before, failure: error.message });
    history.replaceState(null, "", `${location.pathname}#/access`);
  }
  location.reload();
  await new Promise(() => {});
}
