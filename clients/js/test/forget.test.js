// Forgetting a person, with a real node: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect, Erased, InvalidArgument, NotForgotten, Unreachable } from '../src/index.js';

const options = { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 };

async function start(t, more) {
  const rig = new Rig();
  t.after(() => rig.close());
  const { url, vkey } = await rig.node();
  return connect(url, { vkey, ...more });
}

test('[FORGET-3] near the end of a period, a time without a zone is undecided unless the search names one', options, async (t) => {
  const ledger = await start(t);
  await ledger.append('audit/a', [{ id: 'u1', at: '2020-12-31T23:30:00' }]);
  for (const [zone, expected] of [[{}, [0, 1]], [{ zone: 'UTC' }, [1, 0]]]) {
    const plan = await ledger.planForget('T-1', { searches: [{ prefix: 'audit/', filter: 'id=u1', time: 'at', until: '2021-01-01', ...zone }] });
    assert.deepEqual([plan.values, plan.undecided], expected);
  }
});

test('[FORGET-1] three places, a hold, a late value and a guard', options, async (t) => {
  const ledger = await start(t), keys = [Uint8Array.of(109, 255)];
  const places = { keys, prefixes: ['c/1/'], searches: [{ prefix: 'audit/', filter: 'id=u1', time: 'at', until: '2021-01-01' }] };
  for (const key of [...keys, 'c/1/name', 'c/1/tax/1']) await ledger.put(key, 'secret');
  const events = await ledger.append('audit/a', ['2020-06-01T00:00:00Z', '2022-06-01T00:00:00Z', undefined].map((at) => ({ id: 'u1', ...at && { at } })));
  await ledger.orderErasure('hold', { prefix: 'c/1/tax/', reference: 'TAX' });
  await assert.rejects(ledger.forget('T-0', { keys: ['nobody'] }), (error) => error instanceof NotForgotten && error.reason === 'nothing_found');
  const plan = await ledger.planForget('T-1', places);
  assert.deepEqual([plan.values, plan.firstUndecided, plan.earlier.state], [3, [events[2].index], 'none']);
  await assert.rejects(ledger.forget(plan, { keys }), InvalidArgument);
  await ledger.put('c/1/late', 'late');
  await assert.rejects(ledger.forget(plan), { reason: 'left', file: /"left":1/ });
  assert.equal((await ledger.get('c/1/late')).text(), 'late');
  await assert.rejects(ledger.forget('T-1', places), { reason: 'undecided' });
  const gone = await ledger.forget('T-1', { ...places, keepUndecided: true });
  assert.deepEqual([gone.values, gone.undecided, gone.held.map(({ reference }) => reference)], [4, 1, ['TAX']]);
  await assert.rejects(ledger.get('audit/a', { index: events[0].index }), Erased);
  assert.deepEqual([gone.mayKeepVersions, gone.otherPlaces, (await ledger.forget('T-1', { keys })).otherPlaces], [false, false, true]);

  await ledger.put('guarded', 'secret');
  await ledger.orderErasure('guard', { ageMs: 1 });
  for (const [values, decide] of ['cancelOrder', 'confirmOrder'].entries()) {
    await assert.rejects(ledger.forget('T-2', { keys: ['guarded'] }), { reason: 'waiting' });
    assert.equal((await ledger.latest('guarded')).version.text(), 'secret');
    const status = await ledger[decide]('T-2', (await ledger.orderStatus('T-2')).treeSize);
    assert.deepEqual([status.values, status.waiting], [values, []]);
  }
  assert.equal((await ledger.forget('T-2', { keys: ['guarded'] })).values, 1);
});

test('[FORGET-2] [FORGET-3] [FORGET-4] wrong answers and arguments', options, async (t) => {
  const ledger = await start(t, { deadlineMs: 0 }), files = [], send = globalThis.fetch, { mock } = t.mock.method(globalThis, 'fetch');
  for (const [reference, key] of [['T-0', 'a'], ['T-1', 'b'], ['T-1', 'c']]) {
    await ledger.put(key, 'secret');
    files.push((await ledger.forget(reference, { keys: [key] })).file.split(/(?<=\n)/));
  }
  const [other, earlier, [one, two, done]] = files, remains = { held: [], left: 0, undecided: 0, other_places: true };
  const forget = (path, ...answers) => {
    mock.mockImplementation((url, request) => url.endsWith(path) && request.headers.accept === 'application/x-ndjson'
      ? new Response(`{"progress":{}}\n${JSON.stringify(answers.shift())}\n`) : send(url, request));
    return ledger.forget('T-1', { keys: ['c'] });
  };
  assert.equal((await forget('files', { text: one, next: 'x' }, { text: two + done, remains })).file, one + two + done);
  for (const lines of [[], earlier, [one, two], [two, done], [two, two, done], [other[0].replace('T-0', 'T-1'), two, done],
    [one, two, earlier[1].replace('"lines":2', '"lines":3')], [one, two, done.replace('"left":0', '"left":1')]]) {
    await assert.rejects(forget('files', { text: lines.join(''), remains }), { step: 'erasure' });
  }
  await assert.rejects(forget('orders', { error: { type: 'urn:scribe-ledger:problem:held', code: 'held', status: 409 } }), { code: 'held' });
  await assert.rejects(forget('plans', { progress: {} }), Unreachable);
  for (const path of ['orders', 'files']) await assert.rejects(forget(path, { progress: {} }), { name: 'OutcomeUnknown', message: /the same call/ });

  const sent = mock.callCount(), changes = [{ filter: undefined }, { until: undefined }, { until: 5 }, { fromTime: '7d' }, { fromTime: new Date(NaN) }, { untl: '2021-01-01' }];
  for (const wrong of [
    ...['keys', 'prefixes', 'searches'].flatMap((name) => ['a/', undefined, [undefined], [7], ['']].map((given) => ({ [name]: given }))),
    ...changes.map((change) => ({ searches: [{ prefix: 'a/', filter: 'id=1', ...change }] })),
    { dryRun: true }, { keepUndecided: 'no' }, { timeoutMs: NaN }, null,
  ]) await assert.rejects(ledger.forget('T-1', wrong), InvalidArgument);
  await assert.rejects(ledger.confirmOrder('T-1'), InvalidArgument);
  await assert.rejects(ledger.orderStatus('..'), InvalidArgument);
  assert.equal(mock.callCount(), sent);
});
