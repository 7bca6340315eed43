// Erasure, with the shared vectors and a real node: SCRIBE names the binary. The lies about it are in tests/clients/liar.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { actionOf } from '../src/erasing.js';
import { readErasure } from '../src/erasure.js';
import { connect, Erased, InvalidArgument, verifyErasure } from '../src/index.js';
import { parseLeaf, parseTrust, toHex } from '../src/verify.js';

const { SCRIBE } = process.env;
const leafOf = (hex) => parseLeaf(Uint8Array.from(Buffer.from(hex, 'hex')));

async function collect(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

test('[ERASE-1] erasure.json', () => {
  const { cases, pairs } = JSON.parse(readFileSync(new URL('../../../testdata/vectors/erasure.json', import.meta.url), 'utf8'));
  for (const { name, leaf, index, fields } of cases) {
    const found = readErasure(leafOf(leaf), index), action = found && actionOf(found);
    const { detail, requested, from, below, basis, ageMs, start, end, reference } = found ?? {};
    const read = action && { action, detail, requested: requested === 1, from, below, basis, age_ms: ageMs, key: toHex(start), end: toHex(end) || null, reference };
    assert.deepEqual(read ?? undefined, fields, name);
  }
  for (const { name, erasure, erasure_index: at, leaf, index, covers } of pairs) {
    assert.equal(readErasure(leafOf(erasure), at).covers({ ...leafOf(leaf), index }), covers, name);
  }
});

describe('erasure with a real node', { skip: !SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  let rig, vkey, ledger;

  before(async () => {
    rig = new Rig();
    const node = await rig.node();
    vkey = node.vkey;
    ledger = await connect(node.url, { vkey });
  });
  after(() => rig.close());

  test('[ERASE-7] loss is called loss', async () => {
    const node = await rig.node('--data-dir', 'loss-data', '--key-dir', 'loss-keys'), own = await connect(node.url, { vkey: node.vkey });
    for (const [key, ground, message] of [['gone/1', 'lost', /is lost/], ['gone/2', 'request', /was erased/]]) {
      const { index } = await own.put(key, 'value'), lost = ground === 'lost';
      await own.erase({ key, ground });
      await assert.rejects(own.get(key, { index }), { lost, message });
      await assert.rejects(own.unverified.get(key, { index }), { lost, message });
      assert.equal((await collect(own.unverified.history(key))).at(-1).lost ?? false, lost);
    }
  });

  test('[ERASE-2] [ERASE-3] [ERASE-5] [ERASE-6] erase, read, watch, and verify offline', async () => {
    const old = await ledger.put('p/1/a', 'secret'), empty = await ledger.put('p/2/a', ''), large = await ledger.put('p/1/b', 'x'.repeat(100_000));
    const shown = await ledger.erase({ prefix: 'p/1/', dryRun: true }), later = await ledger.put('p/1/a', 'later');
    assert.deepEqual([shown.values, shown.keys, shown.written, shown.erasures], [2, 2, false, []]);
    assert.deepEqual([shown.wouldDelete, shown.firstKeys], [2, ['p/1/a', 'p/1/b']]);
    const { values, deleted, erasures: [erasure] } = await ledger.erase({ prefix: 'p/1/', below: shown.below, ground: 'mistake', reference: 'T-17' });
    assert.deepEqual([values, deleted, erasure.start, erasure.end, erasure.ground], [2, 1, 'p/1/', 'p/10', 'mistake']);

    for (const [call, options] of [['get', { index: old.index }], ['get', { at: old.index + 1 }], ['latest', { at: old.index + 1 }]]) {
      const error = await ledger[call]('p/1/a', options).catch((failure) => failure);
      assert.ok(error instanceof Erased, error.stack);
      assert.deepEqual([error.entry.index, error.entry.value, error.erasure.index], [old.index, null, erasure.index]);
      assert.throws(() => error.entry.text(), /is erased/);
    }
    await assert.rejects(ledger.unverified.get('p/1/a', { index: old.index }), { name: 'Refused', erasedBy: erasure.index });
    assert.deepEqual((await collect(ledger.history('p/1/a'))).map((version) => version.erasure?.index), [undefined, erasure.index]);
    const listed = await collect(ledger.unverified.entries());
    assert.deepEqual([listed[old.index].value, listed[old.index].erasedBy, listed[empty.index].text()], [null, erasure.index, '']);
    for (const prefix of ['', 'p/']) {
      const erased = [], watched = await collect(ledger.watch({ prefix, untilNow: true, onErased: ({ entry }) => erased.push(entry.index) }));
      assert.deepEqual([watched.map((entry) => entry.kind + entry.text()), erased], [['put', 'putlater', 'delete'], [old.index, large.index]]);
    }

    const done = await ledger.waitErased(erasure.index), trust = parseTrust(vkey);
    assert.equal((await ledger.unverified.erasureStatus(erasure.index)).closed_by, done.index);
    assert.equal((await verifyErasure(old.receipt, erasure.receipt, trust, done.receipt)).erasure.reference, 'T-17');
    for (const [put, order, report] of [[later, erasure, done], [empty, erasure, done], [old, done, done], [old, erasure, erasure]]) {
      await assert.rejects(verifyErasure(put.receipt, order.receipt, trust, report.receipt), { step: 'erasure' });
    }
    const again = await ledger.erase({ key: 'p/1/b' });
    assert.deepEqual([again.written, again.erasures[0].index], [false, erasure.index]);
  });

  test('[ERASE-8] [FORGET-5] a hold on a near name, and the order that its end opens', async () => {
    await ledger.put('near/okta', 'event');
    await assert.rejects(ledger.orderErasure('hold', { prefix: 'near/okta/' }), { name: 'Refused', hint: /hold add near\/okta/ });
    assert.equal((await ledger.orderErasure('hold', { prefix: 'near/okta/', exact: true })).erasures[0].end, 'near/okta0');
    await assert.rejects(ledger.orderErasure('retain', { prefix: 'near/ok', ageMs: 1, exact: true }), { name: 'Refused' });
    const { erasures: [hold], archived } = await ledger.orderErasure('hold', { key: 'near/okta', exact: true });
    await ledger.forget('H-1', { keys: ['near/okta'] });
    assert.deepEqual([archived, (await ledger.orderStatus('H-1')).heldValues], [undefined, 1]);
    assert.deepEqual((await ledger.orderErasure('end', { basis: hold.index })).openOrders, ['H-1']);
    const { state, releasedValues } = await ledger.orderStatus('H-1');
    assert.deepEqual([state, releasedValues], ['open', 1]);
    assert.deepEqual([(await ledger.forget('H-1', {})).values, (await ledger.orderStatus('H-1')).state], [1, 'done']);
    for (const { index } of await collect(ledger.unverified.erasures({ action: 'hold' }))) {
      if (index !== hold.index) await ledger.orderErasure('end', { basis: index });
    }
  });

  test('[ERASE-4] [ERASE-5] versions, wrong options, a hold and the guard', async () => {
    const key = Uint8Array.of(107, 255), one = await ledger.put(key, 'a', { wait: 'appended' }), two = await ledger.put(key, 'b');
    for (const wrong of [{ index: undefined }, { indexes: [] }, { version: 1 }, { prefix: 'k' }, { reference: 'a b' }, { key: undefined, prefix: '' }]) {
      await assert.rejects(ledger.erase({ key, ...wrong }), InvalidArgument);
    }
    assert.equal((await ledger.erase({ key, index: one.index })).erasures[0].onlyIndex, one.index);
    await assert.rejects(one.verify(), Erased);

    const { erasures: [hold] } = await ledger.orderErasure('hold', { prefix: '' });
    await assert.rejects(ledger.erase({ key }), { code: 'held' });
    await ledger.orderErasure('end', { basis: hold.index });
    assert.deepEqual((await collect(ledger.unverified.erasures({ action: 'hold' }))).map(({ state }) => state), ['ended', 'ended', 'ended']);
    assert.equal((await ledger.orderErasure('retain', { prefix: 'logs/', ageMs: 86_400_000 })).erasures[0].ageMs, 86_400_000);
    await ledger.orderErasure('guard', { ageMs: 1 });
    const { requested, erasures: [request] } = await ledger.erase({ key });
    assert.deepEqual([requested, (await ledger.get(key)).text()], [true, 'b']);
    await assert.rejects(ledger.waitErased(request.index), InvalidArgument);
    await ledger.orderErasure('confirm', { basis: request.index });
    await assert.rejects(ledger.get(key, { index: two.index }), Erased);
  });
});
