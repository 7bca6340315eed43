// Verifies a bundle of leaves against a checkpoint: how a client proves entries that have no receipt.
import { hashLeaf, node, VerificationError, verifyInclusion } from './verify.js';

export const WIDTH = 256;
export const BUNDLE_LENGTH_MAX = WIDTH * (2 + 16_384);

/**
 * The path of the bundle that begins at leaf `first`, in a tree of this size.
 * @param {number} first
 * @param {number} size
 */
export function bundlePath(first, size) {
  const digits = String(first / WIDTH), padded = digits.padStart(Math.ceil(digits.length / 3) * 3, '0');
  return `/tile/entries/${padded.replace(/...(?=.)/g, 'x$&/')}${size - first < WIDTH ? `.p/${size - first}` : ''}`;
}

/**
 * The leaves from `first` on.
 * @param {Uint8Array} bytes
 * @param {number} first
 * @param {Uint8Array[]} hashes the inclusion proof of the first leaf
 * @param {{ size: number, rootHash: Uint8Array }} checkpoint
 */
export function verifyBundle(bytes, first, hashes, { size, rootHash }) {
  const width = Math.min(WIDTH, size - first), leaves = [];
  let at = 0;
  while (at + 2 <= bytes.length && leaves.length < width) {
    const end = at + 2 + bytes[at] * 256 + bytes[at + 1];
    leaves.push(bytes.subarray(at + 2, end));
    at = end;
  }
  if (at !== bytes.length || leaves.length !== width || hashes.some((hash) => hash.length !== 32)) {
    throw new VerificationError('inclusion', `the bundle from index ${first} on does not have ${width} leaves and a proof`, undefined);
  }
  // The bundle is a subtree: the proof's lower hashes are inside it, the others lead from it to the root.
  let level = leaves.map(hashLeaf), height = 0;
  for (; level.length > 1; height++) {
    level = level.flatMap((hash, i, all) => i % 2 ? [] : [all[i + 1] ? node(hash, all[i + 1]) : hash]);
  }
  verifyInclusion(level[0], first / WIDTH, Math.ceil(size / WIDTH), rootHash, hashes.slice(height));
  return leaves;
}
