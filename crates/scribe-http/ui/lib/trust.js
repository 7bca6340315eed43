// The key that this browser trusts for a ledger, and the largest checkpoint that it verified, kept for later visits: a node
// that shows another history then contradicts it, with both signatures as evidence.
import { getHashes, json } from "./api.js";
import { textOf } from "./keys.js";
import { fromBase64, hashLeaf, Key, parseLeaf, parseNote, parseTrust, toHex, VerificationError, verifyCheckpoint, verifyConsistency,
  verifyInclusion } from "../verify.js";

const PLACE = "scribe-ledger ";
const fromHex = (text) => Uint8Array.from(text.match(/../g) || [], (byte) => parseInt(byte, 16));

/** Browsers give their cryptography to pages from https or from this machine only. */
export const canVerify = () => Boolean(globalThis.crypto?.subtle);
export const NO_CRYPTOGRAPHY = "The page came over plain HTTP from another machine. Browsers then keep their cryptography back.";

/**
 * `record` is what is stored, `seen` what was stored before this visit.
 * @type {{state: string, [more: string]: any}}
 */
export const trust = { state: "unknown" };

function store(changes) {
  trust.record = { ...trust.record, ...changes };
  localStorage.setItem(PLACE + trust.origin, JSON.stringify(trust.record));
}
const newKey = (vkey, own) => store({ vkey, own, since: Date.now() });
function load({ origin, owner_keys: [vkey] }) {
  if (trust.origin === origin) return;
  const seen = JSON.parse(localStorage.getItem(PLACE + origin));
  Object.assign(trust, { origin, seen, record: seen || { size: 0 }, state: "unknown" });
  if (!seen) newKey(vkey, false);
}
export const trusted = () => parseTrust(trust.record.vkey);
export const whoseKey = () => (trust.record.own ? "the key that you gave"
  : trust.seen ? "the key that this browser remembers" : "the key that this node sent");

export async function useKey(text, ledger) {
  const [{ name, key }] = parseTrust(text).logs;
  if (name !== ledger.origin) throw new Error(`this is the key of ${name}, not of this ledger`);
  newKey(key, true);
  await remember(ledger);
}
export function forget(ledger) {
  localStorage.removeItem(PLACE + trust.origin);
  trust.origin = null;
  remember(ledger);
}

/** The leaf at an index, proved under a checkpoint: the remembered one, unless another is given. */
export async function provedLeaf(index, size = trust.record.size, rootHash = fromHex(trust.record.root)) {
  const leaf = fromBase64((await json(`v1/entries/${index}`, { query: { raw: true } })).leaf_base64);
  const { hashes } = await getHashes("v1/proofs/inclusion", { query: { index, tree_size: size } });
  verifyInclusion(hashLeaf(leaf), BigInt(index), BigInt(size), rootHash, hashes.map(fromHex));
  return parseLeaf(leaf);
}

/**
 * The rotations that both keys have signed, as a chain that begins at the trusted key. With `isBackward`, it ends there instead.
 * @returns {Promise<{text: string, old: string, next: string, index: number}[]>}
 */
async function signedRotations({ rotations }, isBackward = false) {
  const chain = [];
  let key = trust.record.vkey;
  for (const text of isBackward ? rotations.toReversed() : rotations) {
    const [, , old, next, place] = text.split("\n"), note = parseNote(text);
    if (key !== (isBackward ? next : old)) continue;
    if (await new Key(old, 1).find(note) === null || await new Key(next, 1).find(note) === null) {
      throw new Error("the new key is not signed for by the old one");
    }
    chain.push({ text, old, next, index: Number(place) });
    key = isBackward ? old : next;
  }
  return chain;
}
const anyOf = (keys) => parseTrust(`# scribe-owner ${keys[0]} 0\n${keys.map((key) => `log ${key}\n`).join("")}quorum none\n`);

/** The trusted key and those that it has replaced, which may have signed a file that the user has kept. */
export const trustedForFiles = async (ledger) => anyOf([trust.record.vkey, ...(await signedRotations(ledger, true)).map(({ old }) => old)]);

/** Whether two checkpoints are of one history: `consistent`, `fork`, or `behind` if the node cannot tell. */
async function relate(now, { size, root = "" } = trust.record) {
  const known = { size, rootHash: fromHex(root) };
  const [old, next] = known.size <= now.size ? [known, now] : [now, known];
  if (!old.size) return "consistent";
  let hashes = [];
  if (old.size !== next.size) {
    const answer = await getHashes("v1/proofs/consistency", { query: { old: old.size, new: next.size } }).catch((error) => error);
    // The node has less than this browser saw: it lags, or it lost entries. Nothing can be compared yet.
    if (next === known && answer.status >= 400 && answer.status < 500) return "behind";
    if (answer instanceof Error) throw answer;
    hashes = Array.from(answer.hashes ?? [], (hash) => fromHex(String(hash)));
  }
  try {
    verifyConsistency(old.size, old.rootHash, next.size, next.rootHash, hashes);
    return "consistent";
  } catch {
    return "fork";
  }
}

/**
 * Compares a checkpoint with the one that this browser remembers, and remembers the larger of them. The old key signs only for
 * a while after a rotation, so a successor may have signed. It is trusted once this checkpoint is proved to contain its rotation.
 */
async function compare(ledger, note) {
  // A rotation that the checkpoint does not cover yet counts at the next visit.
  const size = Number(note.split("\n")[1]), chain = (await signedRotations(ledger)).filter(({ index }) => index < size);
  const keys = anyOf([trust.record.vkey, ...chain.map(({ next }) => next)]), now = await verifyCheckpoint(note, keys);
  let state = await relate(now);
  trust.recoveredAt = state !== "consistent" && trust.record.note && await keys.lossSince(trust.record.note, note);
  // What the archive held cannot be lost, so a rewrite does not pass for a recovery.
  if (trust.recoveredAt) state = await relate(now, trust.record.archived ?? { size: 0 }) === "consistent" ? "recovered" : "fork";
  if (state === "fork" || state === "recovered") trust.other = note;
  if (state !== "consistent") return state;
  for (const { text, index } of chain) {
    if (textOf((await provedLeaf(index, now.size, now.rootHash)).body) !== text) throw new Error("the ledger does not contain the change of its key");
  }
  if (trust.record.note && now.size > trust.record.size) await keys.expectSuccessor(trust.record.note, note);
  // An owner's key outlasts the ledger's.
  if (chain.length && !await keys.signerList(note)) newKey(chain.at(-1).next, false);
  if (now.size > trust.record.size) store({ note });
  if (now.size >= trust.record.size) store({ size: now.size, root: toHex(now.rootHash), last: Date.now() });
  rememberArchived(ledger);
  return state;
}

/** A busy ledger's newest checkpoint is never archived yet, so an earlier one waits until it is. */
function rememberArchived({ archived_size: held }) {
  const { size, root, note, candidate, archived } = trust.record, newest = { size, root, note };
  const due = [newest, candidate].find((it) => it?.size <= held && it.size > (archived?.size ?? 0));
  if (due || !candidate) store({ archived: due ?? archived, candidate: newest });
}

/** After a recovery, goes on from the last checkpoint that the archive held. */
export function acceptRecovery(ledger) {
  store({ size: 0, root: undefined, note: undefined, candidate: undefined, ...trust.record.archived });
  Object.assign(trust, { seen: trust.record, state: "unknown" });
  remember(ledger);
}

/** As `remember`, with the checkpoint of a file. One that only a former key has signed changes nothing that the browser remembers. */
export async function rememberFile(ledger, note) {
  if (await verifyCheckpoint(note, trusted()).catch(() => null)) return remember(ledger, note);
  const [state, then] = [await remember(ledger), await verifyCheckpoint(note, await trustedForFiles(ledger))];
  return state !== "consistent" ? state : then.size > trust.record.size ? "uncompared" : relate(then).catch(() => "uncompared");
}

/** The checkpoint of a receipt or answer stands behind the first empty line. */
export const checkpointOf = (text) => text.slice(text.indexOf("\n\n") + 2);
export const rememberProof = (ledger, text) => remember(ledger, checkpointOf(text));

export const tooOld = (size, known) => new VerificationError("stale", `it is as of ${size} entries, and this browser has seen ${known}`);

const DOUBTS = {
  fork: "Its checkpoint contradicts what this browser saw before.",
  recovered: "The ledger was recovered from a loss, and lacks entries that this browser saw before.",
  behind: "Its checkpoint is older than what this browser saw before, and the node does not prove that it is of the same history.",
};
/** Why a proof under a checkpoint in this state is not valid yet. Undefined if nothing is missing. */
export const doubt = (state) => (state === "consistent" ? undefined
  : DOUBTS[state] || "Its checkpoint was not compared with what this browser saw before: the node gave no proof for that.");

let queue = Promise.resolve();
/** `note`: a signed checkpoint, the ledger's newest one if none is given. Returns the state of this checkpoint. */
export function remember(ledger, note = ledger.checkpoint) {
  queue = queue.then(async () => {
    load(ledger);
    // A fork stays until this browser is told to forget: the node's next answer does not undo it.
    if (trust.state === "fork" || !note) return trust.state;
    try {
      trust.state = canVerify() ? await compare(ledger, note) : "unable";
    } catch (error) {
      // An answer that did not come says nothing about the ledger, and proves nothing.
      Object.assign(trust, { state: error.status === undefined ? "unsigned" : "uncompared", error });
    }
    return trust.state;
  }).finally(() => trust.changed());
  return queue;
}
