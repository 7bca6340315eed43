// Verifies answers: what is the latest version of a key, and which keys there are, as of a number of entries.
// Written from docs/format-proof.md, on top of verify.js, which imports nothing.
import {
  checkVersion, concat, during, fromBase64, hashLeaf, need, NeedsNewerVersion, node, parseReceipt, Reader, restore, toBase64, verifyReceipt,
} from './verify.js';

export const LATEST = 1, HISTORY = 2, LIST = 3;
const KINDS = [, 'put', 'delete', 'system'];
const NOTHING = new Uint8Array();

/** Which of two byte strings comes first: negative, 0 or positive. */
export function compareBytes(a, b) {
  for (let i = 0; i < Math.min(a.length, b.length); i++) if (a[i] !== b[i]) return a[i] - b[i];
  return a.length - b.length;
}

/** The first key after all keys with this prefix. Empty if no key can follow them. */
export function endOf(prefix) {
  const end = prefix.slice(0, prefix.findLastIndex((byte) => byte < 255) + 1);
  if (end.length) end[end.length - 1]++;
  return end;
}

/** Records are ordered by subtype, key and leaf index. */
const compare = (a, b) => a.subtype - b.subtype || compareBytes(a.key, b.key) || a.index - b.index;

function readRecord(reader) {
  const start = reader.at, version = reader.number(1), subtype = reader.number(2), key = reader.sized(2), index = reader.number(8);
  const kind = KINDS[reader.number(1)];
  need(version === 2 && kind && (kind === 'system') === (subtype !== 0), 'receipt', 'a record is malformed');
  return { subtype, key, index, kind, hash: hashLeaf(reader.bytes.subarray(start, reader.at)) };
}

/** The runs of a state, oldest first. */
export function runsOf(covered) {
  const cuts = new Set([0, covered]);
  for (let width = 4096; width < covered * 8; width *= 8) cuts.add(Math.floor(Math.max(0, covered - width / 4) / width) * width);
  const sorted = [...cuts].sort((a, b) => a - b);
  return sorted.slice(1).map((end, at) => ({ start: sorted[at], end }));
}

/** The extra data of a receipt. */
const receiptExtra = (leaf, opening = NOTHING) => toBase64(concat([1, leaf.length >> 8, leaf.length & 255], leaf, opening));

/** Reads the question of an answer, behind the state's leaf. `at` is the number of entries that it speaks of. */
function readQuestion(reader) {
  const found = { claim: reader.number(1), since: reader.number(8), at: reader.number(8), subtype: reader.number(2), key: reader.sized(2) };
  return { ...found, end: found.claim === LIST ? reader.sized(2) : NOTHING };
}

/** The question that an answer claims to be to, or null if the text is no answer. Nothing is verified. */
export function questionOf(text) {
  try {
    const reader = new Reader(fromBase64(restore(text).split('\n', 2)[1].slice(6)));
    return reader.number(1) === 2 && reader.sized(2) ? readQuestion(reader) : null;
  } catch {
    return null;
  }
}

/** Reads an answer of this version up to its question. `verifyState` verifies the state entry that it rests on. */
export function openAnswer(text, version) {
  text = restore(text);
  checkVersion(text);
  const [header, extra = '', ...rest] = text.split('\n');
  need(text.length <= 2097152 && !text.includes('\r') && extra.startsWith('extra '), 'receipt', 'this is no answer of a ledger');
  const reader = new Reader(during('receipt', () => fromBase64(extra.slice(6)), 'the answer'));
  need(reader.number(1) === version, 'receipt', 'this is no answer of this kind: it may be a receipt');
  const receipt = [header, `extra ${receiptExtra(reader.sized(2))}`, ...rest].join('\n');
  async function verifyState(trust, wanted) {
    const state = await verifyReceipt(receipt, trust), { subtype, body } = parseReceipt(receipt).leaf;
    need(subtype === wanted && state.index === state.treeSize - 1, 'state', 'the checkpoint does not end with a state of this kind');
    if (body[0] > 1) throw new NeedsNewerVersion('state', 'the state is in the ledger, but of a later format');
    return { state, body };
  }
  return { reader, verifyState };
}

/**
 * Verifies that `text` answers a question: `claim`, `key`, of a list also `end` (empty for all), of a history `since`. It
 * speaks of the first `at` entries, or else of all that its state covers. With `mayEndEarly`, a list may end before `end`.
 */
export async function verifyAnswer(text, trust, { claim, key, end = NOTHING, since = 0, subtype = 0 }, { at, mayEndEarly } = {}) {
  const { reader, verifyState } = openAnswer(text, 2), found = readQuestion(reader), size = found.at;
  need(found.claim >= 1 && found.claim <= 3 && found.since <= size && (found.claim === HISTORY || !found.since)
    && (!found.end.length || compareBytes(found.end, found.key) > 0), 'receipt', 'the answer has no possible question');
  const shorter = mayEndEarly && found.end.length && (!end.length || compareBytes(found.end, end) < 0);
  const isLate = mayEndEarly && since < found.since && found.since < size;
  need(found.claim === claim && (isLate || found.since === since) && found.subtype === subtype && !compareBytes(found.key, key)
    && (shorter || !compareBytes(found.end, end)), 'question', 'the answer is about something else');

  const { state, body } = await verifyState(trust, 4);
  const version = body[0], covered = new Reader(body.subarray(1)).number(Math.min(8, body.length - 1));
  need(version === 1 && covered > 0 && covered <= state.index && Number.isSafeInteger(covered), 'state', 'the state is malformed');
  const runs = runsOf(covered);
  need(body.length === 9 + 32 * runs.length, 'state', 'the state is malformed');
  need(size <= covered && size === (at ?? covered), 'question', `the answer is as of ${size} entries`);

  const versions = [], seen = new Set();
  let latest = null;
  for (let i = runs.length - 1; i >= 0 && !latest; i--) {
    if (runs[i].start >= size || runs[i].end <= found.since) continue;
    const root = body.subarray(9 + 32 * i, 41 + 32 * i);
    for (const record of shownOf(reader, runs[i], root, found, size).reverse()) {
      // Of several versions the newest comes first, and counts, but in a history.
      const place = claim === HISTORY ? record.index : toBase64(record.key);
      if (!seen.has(place)) versions.push({ key: record.key, index: record.index, kind: record.kind });
      seen.add(place);
    }
    if (claim === LATEST && versions.length) latest = await readVersion(reader, versions[0], state.checkpoint, trust);
  }
  reader.end();
  versions.sort((a, b) => compareBytes(a.key, b.key) || a.index - b.index);
  const { origin, treeSize, rootHash, cosigners, checkpoint } = state;
  return { at: size, end: found.end, since: found.since, versions, latest, origin, treeSize, rootHash, cosigners, checkpoint };
}

/** The records that an answer shows of a run with `length` records. They ascend, belong to the run, and lead to its root hash. */
export function readShown(reader, run, root, length) {
  const complete = (holds, message) => need(holds, 'complete', `entries ${run.start} to ${run.end}: ${message}`);
  const stretches = [], shown = [];
  for (let left = reader.number(2); left > 0; left--) {
    const first = reader.number(8), count = reader.number(4);
    complete(count && first + count <= length, 'a place is outside');
    complete(!stretches.length || first > stretches.at(-1).behind, 'the places are not in order');
    stretches.push({ first, behind: first + count });
  }
  for (const { first, behind } of stretches) {
    for (let place = first; place < behind; place++) shown.push({ place, ...readRecord(reader) });
  }
  complete(shown.every((record, i) => !i || compare(shown[i - 1], record) < 0), 'the records are not in order');
  complete(shown.every(({ index }) => index >= run.start && index < run.end), 'an entry is not of this run');
  const found = rootOf(0, length, shown, reader);
  complete(!compareBytes(found, root), 'the records do not lead to the root hash that the state names');
  return shown;
}

/** The records of a run that answer the question. None of them can have been left out. */
function shownOf(reader, run, root, { claim, key, end, since, subtype }, size) {
  const complete = (holds, message) => need(holds, 'complete', `entries ${run.start} to ${run.end}: ${message}`);
  const length = run.end - run.start, shown = readShown(reader, run, root, length);
  const first = { subtype, key, index: claim === LATEST ? size : since };
  const list = end.length ? { subtype, key: end, index: 0 } : { subtype: subtype + 1, key: NOTHING, index: 0 };
  const behind = claim === LIST ? list : { subtype, key, index: size };
  const low = shown.filter((record) => compare(record, first) < 0).length;
  const high = shown.filter((record) => compare(record, behind) < 0).length;
  complete(shown.length && low <= 1 && shown.length - high <= 1, 'other neighbours are shown than needed');
  complete(low || shown[0].place === 0, 'a record before the first one is missing');
  complete(high < shown.length || shown.at(-1).place === length - 1, 'a record behind the last one is missing');
  for (let i = 0; i + 1 < shown.length; i++) {
    const [one, two] = [shown[i], shown[i + 1]];
    // Between two versions of a key, a list may leave out those that cannot be the latest.
    const maySkip = claim === LIST && i >= low && i + 1 < high && !compareBytes(one.key, two.key) && (one.index < size) === (two.index < size);
    complete(one.place + 1 === two.place || maySkip, 'a record in between is missing');
  }
  const chosen = claim === LATEST ? shown.slice(0, low) : shown.slice(low, high);
  return chosen.filter((record) => record.index < size
    && (claim === LIST || (record.subtype === subtype && !compareBytes(record.key, key))));
}

/** The root hash over places of a run: shown records are hashed, the hashes beside them are read. */
function rootOf(low, high, shown, reader) {
  if (!shown.length) return reader.take(32);
  if (high - low === 1) return shown[0].hash;
  let half = 1;
  while (half * 2 < high - low) half *= 2;
  const left = shown.filter(({ place }) => place < low + half);
  const hash = rootOf(low, low + half, left, reader);
  return node(hash, rootOf(low + half, high, shown.slice(left.length), reader));
}

/** Verifies the entry that the state names, as a receipt under the same checkpoint. */
async function readVersion(reader, { key, index, kind }, note, trust) {
  const leaf = reader.sized(2), hashes = Array.from({ length: reader.number(1) }, () => `${toBase64(reader.take(32))}\n`);
  const receipt = `c2sp.org/tlog-proof@v1\nextra ${receiptExtra(leaf, reader.rest())}\nindex ${index}\n${hashes.join('')}\n${note}`;
  const found = await verifyReceipt(receipt, trust);
  need(found.kind === kind && !compareBytes(found.key, key), 'version', 'the proved entry has another key or kind than the state says');
  return { ...found, receipt };
}
