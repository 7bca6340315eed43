// The proof that comes with a write or a read.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, VerificationFailed } from '../src/index.js';
import { toBytes } from '../src/bytes.js';
import { FakeLedger } from './fake.js';

async function start(t, proves) {
  const fake = Object.assign(await FakeLedger.start(), { proves });
  t.after(() => fake.stop());
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await ledger.put('a', '1');
  return [fake, ledger];
}

for (const [proves, requests] of [[true, 1], [false, 3]]) {
  test(`[PROOF-10] ${proves ? 'one request, also when the pin moves' : 'a node that sends no proof is asked for receipt and consistency proof'}`, async (t) => {
    const [fake, ledger] = await start(t, proves);
    for (const [call, text] of [[() => ledger.put('b', '2'), '2'], [() => ledger.get('a'), '1'], [() => ledger.delete('b'), '']]) {
      fake.append(toBytes('other'), toBytes('moves the checkpoint'));
      fake.requests = [];
      const found = await call();
      assert.deepEqual([fake.requests.length, found.treeSize, found.text()], [requests, fake.entries.length, text]);
    }
  });
}

test('[PROOF-10] [PROOF-3] [PROOF-4] the proof in a response is verified as any other', async (t) => {
  const [fake, ledger] = await start(t, true), receipts = [await fake.receipt(0)];
  fake.lie = (answer) => ({ ...answer, body: { ...answer.body, proof: { receipts } } });
  await assert.rejects(ledger.put('a', '1'), { step: 'key' });
  fake.lie = (answer) => {
    const text = Buffer.isBuffer(answer.body) ? String(answer.body) : JSON.stringify(answer.body);
    return { ...answer, body: text.replace(/(?<="hashes":\[")\w{64}/, '0'.repeat(64)) };
  };
  await assert.rejects(ledger.put('a', '1'), { step: 'consistency' });
  await assert.rejects(ledger.get('a'), { step: 'consistency' });
});

test('[WRITE-7] a failed proof tells of the part that was sent ahead', async (t) => {
  const [fake, ledger] = await start(t, true), writes = Array.from({ length: 1001 }, () => ({ key: 'b', value: '2' }));
  fake.upload = (lines) => lines.map((_, at) => ({ line: at + 1, index: 0 }));
  for (const sendAhead of [false, true]) {
    fake.requests = [];
    const error = await ledger.putMany(writes, { sendAhead }).next().catch((failure) => failure);
    assert.ok(error instanceof VerificationFailed, error);
    for (const text of [error.message, error.stack]) assert.equal(text.includes('may be appended too'), sendAhead);
    assert.equal(fake.requests.filter(({ path }) => path === '/v1/entries').length, sendAhead ? 2 : 1);
  }
});
