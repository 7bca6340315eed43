// Requests to the node that served this page, and to no other: the page's policy forbids them.
import { toHex } from "../verify.js";
import { toBase64Url, toBytes } from "./keys.js";

export const BASE = new URL("../../", import.meta.url);

const HINTS = {
  unknown_outcome: "Press the button again: the same write is appended once.",
  condition_failed: "Another version came first: load this page again.",
};
/** What the node refused, or why there is no answer. */
export class Problem extends Error {
  constructor(status, body) {
    super(body.detail || body.title || `The answer has status ${status}`);
    this.status = status;
    this.code = body.code || "";
    this.erasedBy = body.erased_by;
    this.lost = body.lost;
    this.filterAt = body.filter_at;
    this.hint = HINTS[body.code] || body.hint || "";
    if (status >= 500 && body.request_id) this.hint += ` (request ${body.request_id})`;
  }
}

// `stale`: no majority answers. `away`: the node itself does not answer.
export const link = { stale: false, away: false, changed: () => {} };
function mark(name, value) {
  if (link[name] === value) return;
  link[name] = value;
  link.changed();
}

const stored = (/** @type {string} */ name) => ({
  get: () => sessionStorage.getItem(name),
  set: (/** @type {string | null} */ text) => (text ? sessionStorage.setItem(name, text) : sessionStorage.removeItem(name)),
});
// The token lives as long as this tab. A cookie would be sent by pages of other sites, too.
export const token = stored("scribe-token");
/** The principal that the user has chosen, because the JWT matches several. */
export const principal = stored("scribe-principal");

/** @type {(path: string, options?: RequestInit & {query?: object}) => Promise<Response>} */
export async function send(path, { query = {}, headers, ...options } = {}) {
  const bearer = token.get(), chosen = principal.get();
  // `fetch` would reject it as it does a lost connection.
  if (/[^ -~]/.test(bearer ?? "")) throw new Problem(401, { code: "unauthorized", detail: "this is not a token: it contains characters that no token has" });
  const url = new URL(path, BASE);
  for (const [name, value] of Object.entries(query)) if (value || value === 0) url.searchParams.set(name, value);
  let response;
  try {
    response = await fetch(url, {
      ...options, cache: "no-store",
      headers: { ...headers, ...(bearer && { Authorization: `Bearer ${bearer}` }), ...(chosen && { "Scribe-Principal": chosen }) },
    });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    mark("away", true);
    throw new Problem(0, { code: "away", detail: "The node is not responding" });
  }
  mark("away", false);
  if (response.ok) return response;
  const principals = response.headers.get("scribe-principal")?.split(", ");
  const retryAfterMs = 1000 * Number(response.headers.get("retry-after"));
  throw Object.assign(new Problem(response.status, await response.json().catch(() => ({}))), { principals, retryAfterMs });
}

export const sleep = (ms) => new Promise((done) => setTimeout(done, ms));

const LOST = ["unavailable", "not_leader", "not_applied"];
const PATIENCE = 1500;

/**
 * A node without a majority says so after up to 10 seconds. Sooner it is asked for what it has itself, which may be old.
 */
export async function read(path, { query = {}, ...options } = {}) {
  const old = () => send(path, { ...options, query: { ...query, consistency: "stale" } });
  if (link.stale) return old();
  const fresh = send(path, { ...options, query });
  try {
    const answer = await Promise.race([fresh, sleep(PATIENCE)]);
    if (answer) return answer;
    fresh.catch(() => {});
  } catch (error) {
    if (!LOST.includes(error.code)) throw error;
  }
  const answer = await old();
  if (!link.stale) {
    mark("stale", true);
    watchMajority();
  }
  return answer;
}

async function watchMajority() {
  for (;;) {
    if (await send("health/ready").catch(() => null)) return mark("stale", false);
    await sleep(3000);
  }
}

/** What the node itself knows, without a majority. */
export const get = async (path, options) => (await send(path, options)).json();
export const json = async (path, options) => (await read(path, options)).json();
/** As `get`, for sizes and hashes. A closed ledger without a majority shows them only to a stale read. */
export const getHashes = (path, options) => (link.stale ? json(path, options)
  : get(path, options).catch((error) => (LOST.includes(error.code) ? json(path, options) : Promise.reject(error))));

/** A key in a path. Base64url reaches every key, also `.` and `..`, which browsers rewrite. */
export const keyPath = (key, rest = "") => `v1/keys/${toBase64Url(key)}${rest}?key_encoding=base64url`;

// The same write under the same id is appended once. So it keeps its id until it has succeeded: people press the button again.
let last = {};
const write = (method) => async (key, headers, body) => {
  const what = JSON.stringify([method, keyPath(key), headers, String(body)]);
  if (last.what !== what) last = { what, id: toHex(crypto.getRandomValues(new Uint8Array(16))) };
  const answer = await send(keyPath(key), { method, body, headers: { "Idempotency-Key": last.id, ...headers } });
  last = {};
  return answer.json();
};
export const put = write("PUT");
export const remove = write("DELETE");

/** An argument of a command, in quotes where a shell would change it. Control characters are escaped: a terminal would obey them. */
export function quoted(text) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(text)) return text;
  const escape = (hidden) => `'$'${toHex(toBytes(hidden)).replace(/../g, "\\x$&")}''`;
  return `'${text.replaceAll("'", "'\\''").replace(/[\p{Cc}\p{Cf}\u2028\u2029]+/gu, escape)}'`;
}
/** A flag with its value, which may begin with a dash itself. */
export const option = (name, value) => `--${name}${value.startsWith("-") ? "=" : " "}${quoted(value)}`;
export function curl(path) {
  const url = quoted(new URL(path, BASE).href);
  return token.get() ? `curl -H "Authorization: Bearer $SCRIBE_TOKEN" ${url}` : `curl ${url}`;
}
