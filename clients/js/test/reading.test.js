// What the client reuses from one entry to the next must not change any verdict.
import assert from 'node:assert/strict';
import { createHash, randomBytes } from 'node:crypto';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { gathered } from '../src/stream.js';
import { commitment, encode, parseReceipt, parseTrust, sha256, toBase64, toHex, verifyReceipt } from '../src/verify.js';
import { FakeLedger } from './fake.js';

const hashOf = (...parts) => createHash('sha256').update(Buffer.concat(parts)).digest('hex');

test('hashes are right at each length around the edges of blocks and of the shared buffer', () => {
  const bytes = randomBytes(3 * 4096 + 200);
  for (const edge of [100, 4096, 8192, 12288]) {
    for (let length = edge - 100; length <= edge + 100; length++) {
      const value = bytes.subarray(0, length), salt = bytes.subarray(1, 17), metadata = bytes.subarray(2, 2 + length % 4100);
      assert.equal(toHex(sha256(value)), hashOf(value), `${length} bytes`);
      const lengths = Buffer.alloc(10);
      lengths.writeUInt16BE(metadata.length);
      lengths.writeBigUInt64BE(BigInt(length), 2);
      const expected = hashOf(Buffer.from('scribe/entry/v1\n'), salt, lengths.subarray(0, 2), metadata, lengths.subarray(2), value);
      assert.equal(toHex(commitment(salt, metadata, value)), expected, `${length} bytes`);
    }
  }
});

async function filled(context) {
  const ledger = await FakeLedger.start();
  context.after(() => ledger.stop());
  for (let number = 0; number < 21; number++) ledger.append(encode('log'), encode(`${number}`));
  return [ledger, parseTrust(ledger.vkey)];
}

test('[PROOF-1] a wrong hash is found at each height, directly after the honest receipt', async (context) => {
  const [ledger, trust] = await filled(context);
  for (const index of ledger.entries.keys()) {
    const receipt = await ledger.receipt(index), { hashes, checkpoint } = parseReceipt(receipt);
    for (const hash of [...hashes, checkpoint.rootHash]) {
      assert.equal((await verifyReceipt(receipt, trust)).index, index);
      const forged = receipt.replace(toBase64(hash), toBase64(sha256(hash)));
      await assert.rejects(verifyReceipt(forged, trust), { step: 'inclusion' });
    }
  }
});

test('a caller that overwrites returned bytes does not affect the next receipt', async (context) => {
  const [ledger, trust] = await filled(context), receipt = await ledger.receipt(5);
  const { leafHash, rootHash } = await verifyReceipt(receipt, trust);
  for (const bytes of [leafHash, rootHash, ...parseReceipt(receipt).hashes]) bytes.fill(0);
  assert.equal((await verifyReceipt(receipt, trust)).index, 5);
});

/** An answer with these pieces. After them it throws `failure`, or stays silent until it is aborted. */
function answerOf(pieces, failure) {
  const abort = new AbortController();
  return {
    abort, taken: 0, isReleased: false,
    async *pieces() {
      try {
        for (const piece of pieces) {
          await setImmediate();
          this.taken++;
          yield piece;
        }
        throw failure ?? await new Promise((done) => abort.signal.addEventListener('abort', done));
      } finally {
        this.isReleased = true;
      }
    },
  };
}

async function until(holds) {
  while (!holds()) await setImmediate();
}

test('[READ-4] pieces that arrive during work are yielded as one, and before the failure that follows them', async () => {
  const failure = new Error('lost'), answer = answerOf(['a', 'b', 'c'].map(encode), failure), pieces = gathered(answer);
  assert.deepEqual((await pieces.next()).value, encode('a'));
  await until(() => answer.isReleased);
  assert.deepEqual((await pieces.next()).value, encode('bc'));
  await assert.rejects(pieces.next(), failure);
});

test('[LIFE-1] reading ahead is bounded, and ends with its caller', async () => {
  const long = answerOf(Array(9).fill(new Uint8Array(512 * 1024))), silent = answerOf([encode('a')]);
  for (const [answer, taken] of [[long, 3], [silent, 1]]) {
    const pieces = gathered(answer);
    await pieces.next();
    for (let turn = 0; turn < 20; turn++) await setImmediate();
    assert.equal(answer.taken, taken);
    await pieces.return();
    assert.ok(answer.isReleased && answer.abort.signal.aborted);
  }
});
