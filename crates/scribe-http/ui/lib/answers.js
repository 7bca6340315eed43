// Asks the node which version is the latest, or which keys there are, and verifies its answer here.
import { compareBytes, endOf, LATEST, LIST, verifyAnswer } from "../answer.js";
import { concat, VerificationError } from "../verify.js";
import { link, send } from "./api.js";
import { keyOf, shown, toBase64Url, toBytes } from "./keys.js";
import { doubt, provedLeaf, rememberProof, tooOld, trust, trusted } from "./trust.js";

const SLASH = 47;

async function ask(app, question, query, signal, at) {
  const known = trust.record?.size ?? 0;
  const consistency = link.stale && at !== undefined && "stale";
  const text = await (await send("v1/answer", { signal, query: { ...query, at, consistency, key_encoding: "base64url" } })).text();
  const found = await verifyAnswer(text, trusted(), question, { at, mayEndEarly: true });
  const missing = doubt(await rememberProof(app.ledger, text));
  if (missing) throw new Error(`the answer is not proved. ${missing}`);
  // The state entry itself may follow what it covers.
  if (at === undefined && found.at < known && !(found.at + 1 === known && found.treeSize === known)) throw tooOld(found.at, known);
  return found;
}

/** The key's latest version, and the number of entries `at` that the proof covers. An absent key has no `index`. */
export async function latest(app, key, signal) {
  const question = { claim: LATEST, key: toBytes(key) };
  const { at, versions: [version] } = await ask(app, question, { proves: "latest", key: toBase64Url(key) }, signal);
  return { at, ...version };
}

/** The keys and folders of a page, in order, with the bytes of each. */
const rowsOf = ({ keys, prefixes }) => [...keys, ...prefixes].sort((a, b) => compareBytes(a.bytes, b.bytes));

/** Where the page behind this one begins. */
export function behind(page) {
  const { bytes, index } = rowsOf(page).at(-1);
  return index === undefined ? endOf(bytes) : concat(bytes, [0]);
}

/** Whether a read at a size or time sees this many entries. A size inside a transaction sees none of it. */
async function isSizeAt(size, at) {
  if (size === Number(at)) return true;
  // Without a later entry, it is a list of now.
  const next = size < trust.record.size ? await provedLeaf(size) : { timeMs: Infinity };
  if (/^\d+$/.test(at)) return size < at && next.position === 0 && at < size + next.length;
  return next.timeMs > Date.parse(at) && (!size || (await provedLeaf(size - 1)).timeMs <= Date.parse(at));
}

/**
 * Compares a page of a folder with what the ledger proves between its bounds. Returns up to which key it did, and what differs.
 */
export async function compareList(app, { folder, start, end, at, known, tree_size: size, ...page }, signal) {
  const query = { proves: "list", start: toBase64Url(start), end: toBase64Url(end) };
  const answer = await ask(app, { claim: LIST, key: start, end }, query, signal, size).catch(async (error) => {
    if (error.code !== "rate_limited") throw error;
    // The ledger ends with state entries, and appends no further one. The last one changes no key.
    const earlier = await ask(app, { claim: LIST, key: start, end }, query, signal, size - 1);
    if (earlier.treeSize !== size) throw error;
    return earlier;
  });
  if (!at && size < known) throw tooOld(size, known);
  const fits = !at || await isSizeAt(size, at);
  if (!fits) throw new VerificationError("question", `the list is as of ${size} entries, not of ${at}`);
  const proved = new Map();
  for (const { key, kind, index } of answer.versions) {
    const slash = key.indexOf(SLASH, toBytes(folder).length);
    if (kind === "put") proved.set(...(slash < 0 ? [shown(key), index] : [shown(key.slice(0, slash + 1)), undefined]));
  }
  // An answer that ends early says nothing of the rows from there on, nor of the folder in which it ends.
  const early = compareBytes(answer.end, end) ? answer.end : null;
  const open = early && shown(early.slice(0, early.indexOf(SLASH, toBytes(folder).length) + 1));
  const rows = new Map(rowsOf(page).filter(({ bytes }) => !early || compareBytes(bytes, early) < 0)
    .map(({ bytes, index }) => [shown(bytes), index]));
  const differs = [...new Set([...proved.keys(), ...rows.keys()])].filter((name) => name !== open
    && !(proved.has(name) && rows.has(name) && proved.get(name) === rows.get(name)));
  return { at: answer.at, early: early && keyOf(early), differs };
}
