// What this tab's token may do, and the names of authors as far as it may know them.
import { html } from "../vendor/lit-html.js";
import { get, getHashes, sleep, token } from "./api.js";
import { visible } from "./format.js";
import { textOf, toBytes } from "./keys.js";
import { fromBase64 } from "../verify.js";

/**
 * @typedef {{name: string, read?: string[], write?: string[], read_all?: boolean, write_all?: boolean, audit?: boolean,
 *   status?: boolean, requests_per_second?: number}} Principal
 * @typedef {{ledger: any, kept: any, refresh(): void, name(): void, go(address: string): void, load(): Promise<boolean>}} App
 * @typedef {string | Uint8Array} Key
 * @typedef {{issuer: string, sub: string | null, customer: string | null, expires_ms: number, records_reads: boolean}} Identity
 */
/** @type {Principal} */
const EVERYTHING = { name: "", read_all: true, write_all: true, status: true };

/** The node decides what is allowed. This only keeps the pages from offering what it would refuse. */
export const me = { id: -1, rights: EVERYTHING, identity: /** @type {Identity | null} */ (null), learned: 0, changed: () => {} };
/** @type {string | undefined} */
let askedFor;
/** @type {Map<number, Uint8Array | null>} */
const bodies = new Map();
let queue = Promise.resolve();

/**
 * Asks for the rights, once for each ledger and token.
 * @param {string} origin
 */
export async function learnRights(origin) {
  const asking = `${origin} ${token.get()}`;
  if (asking === askedFor) return;
  const self = await getHashes("v1/access/self").catch(() => null);
  if (self) askedFor = asking;
  bodies.clear();
  me.id = self?.principal?.id ?? -1;
  me.identity = self?.identity ?? null;
  me.rights = self?.principal?.principal ?? (self?.closed && !self.operator ? { name: "" } : EVERYTHING);
}

/**
 * Whether a name of a right covers a key, or all keys that begin so.
 * @param {string} name
 * @param {Key} key
 * @param {boolean} isPrefix
 */
function covers(name, key, isPrefix) {
  const [wide, bytes] = [toBytes(name), toBytes(key)];
  return (name.endsWith("/") || (!isPrefix && wide.length === bytes.length)) && Array.from(wide).every((byte, at) => byte === bytes[at]);
}
/** @type {(key: Key, isPrefix?: boolean) => boolean} */
export const mayRead = (key, isPrefix = false) => Boolean(me.rights.read_all || me.rights.read?.some((name) => covers(name, key, isPrefix)));
/** @type {(key: Key) => boolean} */
export const mayWrite = (key) => Boolean(me.rights.write_all || me.rights.write?.some((name) => covers(name, key, false)));
export const seesNames = () => Boolean(me.rights.read_all || me.rights.audit);
/** Whether the token has a right to the whole ledger. Others are shown neither its size nor the commands of its operators. */
export const isStaff = () => seesNames() || Boolean(me.rights.status);

/** Waits before a request that nobody clicked for, so that half of the token's limit is left for clicks. */
export const pace = () => sleep(2000 / (me.rights.requests_per_second || Infinity));

/**
 * The body of an entry of the ledger itself, by the node's word. Null until it is there, and if the token may not see it.
 * @param {number} index
 */
export function bodyOf(index) {
  if (!bodies.has(index) && seesNames()) {
    bodies.set(index, null);
    queue = queue.then(pace).then(async () => {
      const entry = await get(`v1/entries/${index}`, { query: { raw: true, consistency: "stale" } });
      bodies.set(index, fromBase64(entry.body_base64));
      me.learned += 1;
      me.changed();
    }).catch(() => {});
  }
  return bodies.get(index) ?? null;
}

/**
 * The change of an access entry.
 * @param {Uint8Array | null} body
 */
export function changeOf(body) {
  try {
    return body && JSON.parse(textOf(body) ?? "").change;
  } catch {
    return null;
  }
}

/**
 * A principal's id is the index of the entry that admitted it, and that entry has its name.
 * @param {number} id
 * @returns {string | undefined}
 */
export const nameOf = (id) => (id === me.id ? me.rights.name : changeOf(bodyOf(id))?.add?.name);

/**
 * Who wrote an entry. The entry itself has only the id.
 * @param {string | undefined} id
 * @param {boolean} isBesideProof then it says that the name is not part of what is proved
 */
export function author(id, isBesideProof = false) {
  if (!id) return html`<span class="author soft" title="The entry names no author: it was written without a token, or imported">no author</span>`;
  const [, kind, number] = /^([pn])(0|[1-9]\d{0,14})$/.exec(id) ?? [];
  const name = kind === "n" ? "operator" : kind && nameOf(Number(number));
  const title = kind === "n" ? `An operator on node ${number}, or that node when it records a read` : `Admitted by entry ${number}. The name is unverified`;
  return name ? html`<span class="author" title=${title}>${visible(String(name))} <small class="soft">${id}${isBesideProof && kind === "p"
    ? ", named so by the node" : ""}</small></span>`
    : html`<span class="author">${visible(id)}</span>`;
}
