// Tells erasure from loss. Written from docs/format-erasure.md.
import { compareBytes } from './answer.js';
import { need, NeedsNewerVersion, parseReceipt, Reader, verifyReceipt } from './verify.js';

/** @typedef {{ kind: string, key: Uint8Array, index: number }} Version */

export const GROUNDS = ['', 'request', 'mistake', 'retention', 'lost', 'again'];

/**
 * Null if the leaf is no erasure entry, or breaks a rule of all actions or of the action erase.
 * @param {{ subtype: number, key: Uint8Array, body: Uint8Array }} leaf
 * @param {number} index
 */
export function readErasure({ subtype, key: start, body }, index) {
  const length = body[36] * 256 + body[37], reader = new Reader(body);
  if (subtype !== 5 || body[0] !== 1 || body[38 + length] !== body.length - 39 - length) return null;
  const [, action, detail, requested, from, below, basis, ageMs] = [1, 1, 1, 1, 8, 8, 8, 8].map((width) => reader.number(width));
  const end = reader.sized(2), reference = String.fromCharCode(...reader.sized(1));
  const fits = requested < (basis ? 1 : 2) && Math.max(from, basis, below - 1) < index && /^[\w.-]{0,64}$/.test(reference)
    && (!length || (length < 1026 && compareBytes(start, end) < 0))
    && (action !== 1 || (start.length && GROUNDS[detail] && below > 1 && (!from || from === below - 1) && !ageMs));
  const covers = (/** @type {Version} */ put) => action === 1 && !requested && put.kind === 'put' && put.index >= from && put.index < below
    && compareBytes(start, put.key) <= 0 && (!length || compareBytes(put.key, end) < 0);
  return fits ? { action, detail, requested, from, below, basis, ageMs, start, end, reference, covers } : null;
}

/**
 * Verifies the receipt of an erasure entry, and that it covers the verified `put`, if one is given.
 * @param {string | Uint8Array} receipt
 * @param {unknown} trust
 * @param {Version} [put]
 */
export async function provedErasure(receipt, trust, put, step = 'erasure') {
  const entry = await verifyReceipt(receipt, trust), { leaf } = parseReceipt(receipt), found = readErasure(leaf, entry.index);
  if (step === 'erasure' && leaf.subtype === 5 && leaf.body[0] > 1) throw new NeedsNewerVersion(step, 'the erasure is of a later format', undefined);
  need(found && (!put || found.covers(put)), step, `entry ${entry.index} is no erasure${put ? ` of entry ${put.index}` : ''}`);
  return { ...entry, ...found };
}
