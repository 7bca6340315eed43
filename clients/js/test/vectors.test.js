import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { verifyAnswer } from '../src/answer.js';
import * as verify from '../src/verify.js';
import { inclusion } from './fake.js';

const bytes = (hex) => Uint8Array.from(Buffer.from(hex, 'hex'));

/** Runs `check` on every case of a file of vectors. It must fail exactly for those that are not valid. */
function vectors(name, rules, check) {
  const { cases } = JSON.parse(readFileSync(new URL(`../../../testdata/vectors/${name}.json`, import.meta.url), 'utf8'));
  test(`${rules} ${name}.json: ${cases.length} cases`, async () => {
    for (const vector of cases) {
      const why = `${vector.name}: ${vector.reason ?? 'valid'}`;
      if (vector.valid) await check(vector);
      else await assert.rejects(async () => check(vector), (error) => error.code !== 'ERR_ASSERTION', why);
    }
  });
}

/** The step that the words of the Rust error belong to. */
const STEPS = { inclusion: /^(inclusion|index|leads|proof)/, origin: /^origin/, signature: /^(signature|quorum)/, later: /not understood/,
  key: /^entry key/, value: /^value/ };

vectors('receipt', '[PROOF-1]', async ({ receipt, policy, key, value, error, index, size }) => {
  const expected = Object.keys(STEPS).find((step) => STEPS[step].test(error)) ?? 'receipt';
  try {
    const found = await verify.verifyReceipt(receipt, verify.parseTrust(policy), { key: key && bytes(key), value: value != null ? bytes(value) : undefined });
    assert.equal(found.index, index);
    assert.equal(found.treeSize, size);
  } catch (failure) {
    assert.equal(`${failure.step}`, expected, `${error}: ${failure.message}`);
    throw failure;
  }
});

vectors('answer', '[PROOF-7]', async ({ answer, policy, claim, key, end, since, system, at, value, versions }) => {
  const question = { claim: ['latest', 'history', 'list'].indexOf(claim) + 1, key: bytes(key), end: bytes(end ?? ''), since, subtype: system ? 3 : 0 };
  const trust = verify.parseTrust(policy), found = await verifyAnswer(answer, trust, question, { at });
  if (value != null) await verify.verifyReceipt(found.latest.receipt, trust, { value: bytes(value) });
  const named = found.versions.map(({ key, index, kind }) => [verify.toHex(key), index, ['put', 'delete', 'system'].indexOf(kind) + 1]);
  assert.deepEqual(named, versions);
});

vectors('checkpoint', '[PROOF-1]', async ({ note, key, origin, size, root }) => {
  const found = await verify.verifyCheckpoint(note, verify.parseTrust(key));
  assert.deepEqual([found.origin, found.size, verify.toHex(found.rootHash)], [origin, size, root]);
});

vectors('signers', '[PROOF-1] [PROOF-13]', async ({ trust: text, checkpoint, pin, serial }) => {
  const trust = verify.parseTrust(text);
  await verify.verifyCheckpoint(checkpoint, trust);
  if (pin) await trust.expectSuccessor(pin, checkpoint);
  assert.equal(String((await trust.signerList(checkpoint))?.serial ?? 0), serial);
});

vectors('note', '[PROOF-1]', async ({ note, key, timestamp_s: time }) => {
  const type = /\+B[A-P]/.test(key) ? 4 : 1;
  const found = await new verify.Key(key, type).find(verify.parseNote(note));
  if (found === null) throw new Error('not signed');
  assert.equal(Number(found), time ?? 0);
});

vectors('leaf', '[PROOF-1]', ({ leaf, fields, leaf_hash: hash }) => {
  const found = verify.parseLeaf(bytes(leaf));
  if (!found) throw new Error('of a later format');
  assert.equal(verify.toHex(verify.sha256([0, ...bytes(leaf)])), hash);
  assert.equal(verify.toHex(found.key), fields.key);
  assert.equal(Number(found.timeMs), fields.timestamp_ms);
  assert.equal(['put', 'delete', 'system'].indexOf(found.kind) + 1, fields.kind);
});

vectors('commitment', '[PROOF-1]', ({ salt, metadata, value, commitment, content_type: type, pairs }) => {
  const found = verify.parseMetadata(bytes(metadata));
  assert.equal(found.contentType, type);
  assert.deepEqual([...found.metadata], pairs);
  if (verify.toHex(verify.commitment(bytes(salt), bytes(metadata), bytes(value))) !== commitment) throw new Error('another commitment');
});

vectors('inclusion', '[PROOF-1]', ({ leaf_hash: leaf, index, size, root, proof }) =>
  verify.verifyInclusion(bytes(leaf), index, size, bytes(root), proof.map(bytes)));

vectors('consistency', '[PROOF-4]', ({ old_size: old, old_root: oldRoot, new_size: size, new_root: root, proof }) =>
  verify.verifyConsistency(old, bytes(oldRoot), size, bytes(root), proof.map(bytes)));

vectors('ed25519', '[PROOF-2]', async ({ public_key: key, signature, text }) => {
  const raw = verify.concat([1], bytes(key)), id = verify.toHex(verify.sha256(verify.concat(Buffer.from('a\n'), raw))).slice(0, 8);
  await new verify.Key(`a+${id}+${verify.toBase64(raw)}`, 1).find({ text, signatures: [{ name: 'a', id, bytes: bytes(signature) }] });
});

vectors('tree', '[PROOF-1]', ({ size, root, leaves = Array.from({ length: size }, (_, at) => at.toString(16).padStart(16, '0')) }) => {
  const hashes = leaves.map((leaf) => verify.sha256([0, ...bytes(leaf)]));
  if (!size) verify.verifyConsistency(0, bytes(root), 0, bytes(root), []);
  for (const at of size ? [0, size - 1] : []) verify.verifyInclusion(hashes[at], at, size, bytes(root), inclusion(at, hashes));
});

test('keys are shown as `scribe` shows them', () => {
  for (const [key, shown] of [['config/a b', 'config/a b'], ['\u{1f980}/\u{e9}/\u{928}\u{93f}', '\u{1f980}/\u{e9}/\u{928}\u{93f}'], ['a"b\\c', 'a"b\\c'],
    ['contract/7\u{200b}', '"contract/7\\u{200b}"'], ['a\u{a0}b', '"a\\u{a0}b"'], ['e\u{301}', '"e\\u{301}"'], ['\u{feff}a', '"\\u{feff}a"'],
    ['greeting ', '"greeting "'], ['a\tb\n', '"a\\u{9}b\\u{a}"'], ['"a\\"', '"\\"a\\\\\\""'], ['base64:YQ==', '"base64:YQ=="'], ['', '']]) {
    assert.equal(verify.showKey(new TextEncoder().encode(key)), shown);
  }
  assert.equal(verify.showKey(new Uint8Array([255])), 'base64:/w==');
});
