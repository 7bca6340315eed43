// What an application's audit log needs: pages, one request for an event, and few consistency proofs. SCRIBE names the binary.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { toBytes } from '../src/bytes.js';
import { connect, InvalidArgument, Refused, ScribeError, VerificationFailed } from '../src/index.js';
import { FakeLedger } from './fake.js';

const TASKS = 16;
const times = (length, make) => Array.from({ length }, (_, at) => make(at));

async function indexes(results) {
  const found = [];
  for await (const { index } of results) found.push(index);
  return found;
}

describe('an audit log on a real node', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, url, vkey, writer;
  const client = () => connect(url, { vkey });

  function writeTransaction(key, count) {
    const transaction = writer.transaction();
    for (let n = 0; n < count; n++) transaction.put(key, { n });
    return transaction.commit().then(indexes);
  }

  /** Lists the targets of all requests from now on, and sends each through `send`. */
  function record(t, send = real) {
    const asked = [];
    t.mock.method(globalThis, 'fetch', (target, options) => {
      asked.push(target.slice(url.length));
      return send(target, options);
    });
    return asked;
  }

  before(async () => {
    rig = new Rig();
    ({ url, vkey } = await rig.node());
    writer = await client();
  });
  after(() => rig.close());

  for (const oldestFirst of [false, true]) {
    test(`[QUERY-10] each event once, with a new client for each page, beside a writer; oldestFirst: ${oldestFirst}`, async () => {
      const key = `pages/${oldestFirst}`, written = await writeTransaction(key, 30), shown = [];
      let cursor;
      for (let number = 0; number < 5 && cursor !== null; number++) {
        const ledger = await client(), reader = number === 1 ? ledger.unverified : ledger;
        const page = reader.query(key, 'n:*', { fromTime: '24h', limit: 10, oldestFirst, cursor, onWarning: assert.fail });
        shown.push(...await indexes(page));
        assert.ok(!cursor || (await page.count()).open.includes('partial'));
        await writer.put(key, { n: 'later' });
        ({ cursor } = page);
      }
      assert.deepEqual([cursor, shown], [null, oldestFirst ? written : written.toReversed()]);
    });
  }

  test('[QUERY-10] no cursor in the middle of a page; `count` does not move it; it fits only its own query', async () => {
    const written = (await writeTransaction('cursor', 4)).toReversed(), page = writer.query('cursor', '', { limit: 2 });
    for (let taken = 0; taken < 2; taken++) {
      assert.throws(() => page.cursor, InvalidArgument);
      await page.next();
    }
    assert.equal((await page.count()).results, 4);
    assert.deepEqual(await indexes(writer.query('cursor', '', { cursor: page.cursor })), written.slice(2));
    assert.deepEqual(await indexes(writer.query('cursor', '', { cursor: '' })), written);
    await assert.rejects(indexes(writer.query('cursor', 'n:1', { cursor: page.cursor })), { code: 'invalid_argument' });
    assert.throws(() => writer.query('cursor', '', { cursor: 7 }), InvalidArgument);
  });

  test('[QUERY-10] [QUERY-2] the order is checked across calls', async (t) => {
    await writeTransaction('repeated', 4);
    const page = writer.query('repeated', '', { limit: 2 });
    await indexes(page);
    record(t, (target, options) => real(target.replace(/&cursor=[^&]*/, ''), options));
    await assert.rejects(indexes((await client()).query('repeated', '', { cursor: page.cursor, limit: 2 })), { step: 'question' });
  });

  test('[QUERY-11] a rounded `at` warns once, before the first result', async () => {
    const { index } = await writer.put('rounded', 'before'), written = await writeTransaction('rounded', 3), warned = [];
    const query = (at) => writer.query('rounded', '', { at, onWarning: (text) => warned.push(text) });
    assert.deepEqual([await indexes(query(written[0])), warned], [[index], []]);
    const results = query(written[2]);
    assert.deepEqual([(await results.next()).value.index, warned.length], [index, 1]);
    await results.count();
    assert.deepEqual(warned.map((text) => text.includes(`rounded down to ${written[0]}`)), [true]);
  });

  test('[PROOF-12] [WRITE-10] beside a writer, a put and an event take one request, and a query of 300 results takes three', async (t) => {
    await writeTransaction('requests', 300);
    const ledger = await client();
    await ledger.put('first', 'contact');
    const asked = record(t);
    for (const [call, requests] of [
      [() => ledger.put('a', '1'), 1],
      [() => ledger.append('log', [{ n: 1 }], { metadata: { user_id: 'é' } }), 1],
      [() => indexes(ledger.query('requests')), 3],
    ]) {
      await writer.put('other', 'moves the checkpoint');
      asked.length = 0;
      await call();
      assert.equal(asked.length, requests, String(asked));
    }
  });

  test('[PROOF-12] a write of the same client moves the pin while a query verifies its receipts', async (t) => {
    await writeTransaction('overtaken', 300);
    const ledger = await client();
    await ledger.put('first', 'contact');
    const asked = record(t, async (target, options) => {
      const response = await real(target, options);
      if (target.endsWith('/v1/receipts')) await ledger.put('other', 'moves the pin');
      return response;
    });
    assert.deepEqual([(await indexes(ledger.query('overtaken'))).length, asked.length], [300, 3]);
  });

  test('[PROOF-12] [PROOF-4] a read notices a ledger that has gone back to an accepted checkpoint', async (t) => {
    const ledger = await client(), { receipt } = await ledger.put('went-back', '1');
    await ledger.put('other', 'moves the pin');
    let isLost = false;
    record(t, async (target, options) => {
      if (target.endsWith('/v1/receipts')) return Response.json({ receipts: [{ receipt }] });
      return real(isLost ? target.replace(/new=\d+/, 'new=1000000') : target, options);
    });
    assert.equal((await indexes(ledger.history('went-back'))).length, 1);
    isLost = true;
    await assert.rejects(indexes(ledger.history('went-back')), { step: 'consistency' });
  });

  test('[PROOF-12] a checkpoint costs one proof, however many calls meet it, and however often', async (t) => {
    const ledger = await client(), entries = [];
    while (entries.length < TASKS + 2) entries.push(await writer.put('a', String(entries.length)));
    await ledger.verify(entries[1].receipt);
    const asked = record(t);
    for (const [batch, proofs] of [[times(TASKS, () => entries[0]), 1], [[...entries.slice(2), ...entries.slice(2)], TASKS], [entries, 0]]) {
      await Promise.all(batch.map(({ receipt }) => ledger.verify(receipt)));
      assert.equal(asked.splice(0).length, proofs);
    }
  });

  test('[PROOF-12] [WRITE-10] many tasks: one put for each event, and at most one proof for each checkpoint', async (t) => {
    const ledger = await client();
    await ledger.put('first', 'contact');
    const asked = record(t), results = await Promise.all(times(TASKS, (n) => ledger.append('tasks', [n])));
    const proofs = asked.filter((target) => target.includes('/consistency'));
    assert.deepEqual([asked.length - proofs.length, new Set(proofs).size], [TASKS, proofs.length]);
    assert.ok(proofs.length <= new Set(results.map(([{ treeSize }]) => treeSize)).size);
  });

  test('[WRITE-10] an event replays the upload that release 0a537a7f sends for the same call', async (t) => {
    const line = { key: 'replayed', value: '{"n":1}', content_type: 'application/json', metadata: { by: 'me' }, idempotency_key: 'mine.0' };
    const headers = { 'content-type': 'application/x-ndjson', 'scribe-in-order': '1' };
    const answer = await real(`${url}/v1/entries`, { method: 'POST', headers, body: `${JSON.stringify(line)}\n` });
    const { index } = JSON.parse((await answer.text()).split('\n')[0]), asked = record(t);
    const [found] = await writer.append('replayed', [{ n: 1 }], { metadata: { by: 'me' }, idempotencyKey: 'mine' });
    assert.deepEqual([found.index, found.replayed, found.json(), await indexes(writer.history('replayed'))], [index, true, { n: 1 }, [index]]);
    assert.ok(!asked.includes('/v1/entries'));
  });

  test('[WRITE-10] [WRITE-8] [ERROR-5] the errors of an event are those of an upload', async () => {
    await writer.append('errors', ['first'], { idempotencyKey: 'used' });
    await assert.rejects(writer.put('errors', 'never', { ifAbsent: true, idempotencyKey: 'failed.0' }));
    for (const [event, idempotencyKey, code, outcome, metadata] of [
      ['other', 'used', 'idempotency_mismatch', 'unknown'],
      ['other', 'failed', 'idempotency_mismatch', 'unknown'],
      ['x'.repeat(9 << 20), 'large', 'value_too_large', 'not_written'],
      ['other', 'named', 'metadata_invalid', 'not_written', { 'no name': 'a' }],
    ]) {
      const error = await writer.append('errors', [event], { idempotencyKey, metadata }).catch((failure) => failure);
      assert.deepEqual([error.name, error.code, error.outcome, error.operation, error.idempotencyKey, error.index], ['Refused', code, outcome, 0, idempotencyKey, undefined]);
    }
  });

  test('[WRITE-10] an event whose metadata the headers would lose is uploaded', async (t) => {
    record(t, (target, options) => real(target, { ...options, headers: Object.entries(options.headers).filter(([name]) => !name.includes('_')) }));
    for (const [key, metadata] of [['padded', { note: ' padded ' }], ['dropped', { user_id: '7' }]]) {
      const [found] = await writer.append(key, ['a'], { metadata });
      assert.deepEqual([found.metadata, await indexes(writer.history(key))], [metadata, [found.index]]);
    }
  });
});

test('[PROOF-12] [PROOF-4] two histories extend an accepted checkpoint, and arrive together: only one is ever accepted', async (t) => {
  const fake = await FakeLedger.start(), fork = await FakeLedger.start();
  t.after(() => Promise.all([fake.stop(), fork.stop()]));
  fake.append(toBytes('a'), toBytes('common'));
  Object.assign(fork, { keys: fake.keys, id: fake.id, entries: [...fake.entries] });
  fake.append(toBytes('a'), toBytes('one'));
  for (const value of ['two', 'three']) fork.append(toBytes('a'), toBytes(value));
  // Each proof comes from the history that has the larger of the two trees.
  const real = fetch;
  t.mock.method(globalThis, 'fetch', (target, options) => real(target.endsWith('new=3') ? target.replace(fake.url, fork.url) : target, options));
  const ledger = await connect(fake.url, { vkey: fake.vkey }), heads = [await fake.receipt(1), await fork.receipt(2)], steps = [new Set(), new Set()];
  await ledger.verify(await fake.receipt(0, 1));
  for (let round = 0; round < 2; round++) {
    await Promise.all(times(TASKS, async (n) => steps[n % 2].add(await ledger.verify(heads[n % 2]).then(() => 'accepted', ({ step }) => step))));
  }
  assert.deepEqual(steps.map((side) => [...side].join()).sort(), ['accepted', 'consistency']);
});

test('[ERROR-1] ScribeError matches every error of the package, and no other', () => {
  const errors = [new Refused('a'), new VerificationFailed('key', 'a'), new Error('a'), null];
  assert.deepEqual(errors.map((error) => error instanceof ScribeError), [true, true, false, false]);
  assert.deepEqual(errors.map((error) => error instanceof Refused), [true, false, false, false]);
});
