// `append` and `find`, with a real node: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect, Included, InvalidArgument, OutcomeUnknown } from '../src/index.js';

const { SCRIBE } = process.env;

async function collect(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

describe('events with a real node', { skip: !SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  let rig, url, vkey, ledger;
  const command = (...args) => execFileSync(SCRIBE, args, { env: { SCRIBE_SERVER: url }, encoding: 'utf8', stdio: 'pipe' });
  const texts = async (key) => (await collect(ledger.unverified.entries())).filter((entry) => entry.key === key).map((entry) => entry.text());

  /** Sends each upload through `change`, which gets its number, its body, and a function that sends a body to the node. */
  function changeUploads(t, change) {
    const real = fetch;
    let count = 0;
    t.mock.method(globalThis, 'fetch', (target, options) => !target.endsWith('/v1/entries') ? real(target, options)
      : change(++count, options.body, (body) => real(target, { ...options, body })));
  }
  const lose = async (response) => new Response((await (await response).text()).slice(0, 0));

  before(async () => {
    rig = new Rig();
    ({ url, vkey } = await rig.node('--value-length-max', '1KiB'));
    ledger = await connect(url, { vkey });
  });
  after(() => rig.close());

  test('[WRITE-8] all events in order, also equal ones; a wrong one is found first; the caller\'s key appends once', async () => {
    const found = await ledger.append('log', [Uint8Array.of(65), 'same', 'same', { a: 'é' }, null], { metadata: { by: 'me' } });
    assert.deepEqual([found.map((entry) => entry.text()), await texts('log')], Array(2).fill(['A', 'same', 'same', '{"a":"é"}', 'null']));
    assert.deepEqual([found[2].contentType, found[3].contentType, found[0].metadata, await ledger.append('log', [])], ['', 'application/json', { by: 'me' }, []]);
    for (const wrong of ['text', { a: 1 }, ['a', NaN], ['a', { b: new Map() }], ['a', undefined],
      [new Error('denied')], [{ b: new Headers({ c: 'd' }) }], [{ at: new Date(NaN) }], ['a', 1n], ['a', '\ud800']]) {
      await assert.rejects(ledger.append('wrong', wrong), InvalidArgument);
    }
    assert.deepEqual(await texts('wrong'), []);
    const send = async () => (await ledger.append('once', ['a', 'a'], { idempotencyKey: 'mine' }))[1].replayed;
    assert.deepEqual([await send(), await send(), await texts('once')], [false, true, ['a', 'a']]);
  });

  test('[WRITE-8] a refused event is an error that names it, and no later event is appended', async () => {
    await assert.rejects(ledger.append('refused', ['a', 'b'.repeat(2000), ...Array(1100).fill('c')]), { name: 'Refused', code: 'value_too_large', operation: 1 });
    assert.deepEqual(await texts('refused'), ['a']);
  });

  test('[WRITE-8] a lost response doubles nothing, also if the node had refused an event in it', async (t) => {
    changeUploads(t, (count, body, send) => count === 1 ? lose(send(body)) : count === 3 ? lose(send(body.subarray(body.indexOf(10) + 1))) : send(body));
    await ledger.append('lost', ['a', 'a', 'b']);
    await assert.rejects(ledger.append('late', ['a', 'b', 'c']), { step: 'sent' });
    assert.deepEqual([await texts('lost'), await texts('late')], [['a', 'a', 'b'], ['b', 'c', 'a']]);
  });

  test('[WRITE-8] [FIND-2] [FIND-3] a call that ends half way is finished under its key; more results than one page has', async (t) => {
    command('index', 'add', 'many', 'who');
    changeUploads(t, (count, body, send) => count === 2 ? lose(send(body)) : send(body));
    const events = Array(1100).fill({ who: 'ann' }), error = await (await connect(url, { vkey, deadlineMs: 0 })).append('many', events).catch((error) => error);
    assert.ok(error instanceof OutcomeUnknown);
    const indexes = (await ledger.append('many', events, { idempotencyKey: error.idempotencyKey })).map(({ index }) => index);
    for (const complete of [false, true]) {
      assert.deepEqual((await ledger.find('many', 'who', 'ann', { all: true, complete })).map(({ index }) => index), indexes);
    }
  });

  test('[FIND-2] [FIND-3] [FIND-4] [FIND-5] current and all versions, periods, counts, and a file that `scribe verify` takes', async () => {
    await assert.rejects(ledger.find('cars/', 'owner.id', '17'), { code: 'no_index' });
    command('index', 'add', 'cars/', 'owner.id', '--time', 'at');
    const put = async (key, id, day) => (await ledger.put(key, JSON.stringify({ owner: { id }, at: `2026-03-0${day}T00:00:00Z` }))).index;
    const sold = await put('cars/a', 17, 3), kept = await put('cars/b', '17', 4), early = await put('cars/c', 17, 2), odd = await put('cars/a', 'a b+é&', 5);
    await put('carsx', 17, 1);
    await ledger.put('cars/d', '{"owner":{"id":17},"owner":{"id":18}}');
    const facts = (matches) => matches.map((match) => [match.index, match.text(), match.eventTime]);
    for (const [value, options, expected] of [['17', {}, [early, kept]], [17, { all: true }, [early, sold, kept]], ['a b+é&', { all: true }, [odd]], ['', { all: true }, []],
      ['17', { all: true, fromTime: new Date('2026-03-03T02:00+02:00'), until: '2026-03-04' }, [sold]]]) {
      const found = await ledger.find('cars/', 'owner.id', value, options), complete = await ledger.find('cars/', 'owner.id', value, { ...options, complete: true });
      assert.deepEqual(found.map(({ index }) => index), expected);
      assert.deepEqual([facts(complete), facts(await collect(ledger.unverified.find('cars/', 'owner.id', value, options)))], [facts(found), facts(found)]);
      assert.deepEqual([complete.unreadable, complete.erased, complete.timeField, found.timeField], [1, 0, 'at', 'at']);
    }
    const last = await put('cars/e', 17, 9), complete = await ledger.find('cars/', 'owner.id', '17', { complete: true }), match = complete.at(-1);
    assert.ok(match instanceof Included && complete.asOf > last && complete.asOfTime >= match.time);
    assert.deepEqual([(await ledger.verify(match.receipt, { value: match.value })).index, match.eventTime], [last, new Date('2026-03-09')]);
    await complete.save(join(rig.directory, 'cars.evidence'));
    assert.match(command('verify', '--conclusive=false', join(rig.directory, 'cars.evidence'), '--vkey', vkey), /valid/);
  });

  test('[FIND-6] [FIND-7] the counts, what is open, and the order within a millisecond', async () => {
    command('index', 'add', 'sum', 'who', '--time', 'at');
    const find = (options) => ledger.find('sum', 'who', 'ann', options);
    assert.deepEqual((await find({ complete: true })).summary.open, ['empty']);
    const events = ['2', '11', '', '', '', ''].map((micro) => ({ who: 'ann', at: `2026-03-01T00:00:00.000${micro}Z` }));
    const at = (await ledger.append('sum', [...events, { who: ['ann'] }, { who: 'ann', at: 17 }])).map(({ index }) => index);
    command('erase', 'sum', '--index', String(at[5]), '--ground', 'lost', '--yes');
    for (const [complete, lost, open] of [[false, 1, 'unproved unreadable erased time'], [true, null, 'unreadable erased time period']]) {
      const found = await find({ all: true, until: '2999-01-01', complete });
      assert.deepEqual(found.map(({ index }) => index), [2, 3, 4, 1, 0, 7].map((n) => at[n]));
      assert.deepEqual(found.summary, { results: 6, replaced: 0, unreadable: 1, erased: 1, lost, timeField: 'at', untimed: 1, open: open.split(' ') });
      assert.equal((await find({ complete })).summary.replaced, 5);
    }
  });

  test('[FIND-5] [LIFE-3] a wrong question is not sent', async () => {
    for (const question of [['', 'a', 'b'], ['a/', 'a..b', 'c'], ['a/', 'b', 1.5], ['a/', 'b', 'x'.repeat(4097)],
      ...[{ fromTime: '2026-03-01T00:00:00' }, { until: new Date(NaN) }, { fromTime: 5 }, { fromTime: '2026-03-01', until: '2026-03-01' }, { since: new Date() }, { compete: true }]
        .map((options) => ['a/', 'b', 'c', options])]) {
      await assert.rejects(ledger.find(...question), InvalidArgument);
    }
    await assert.rejects(ledger.unverified.find('a/', 'b', 'c', { complete: true }).next(), InvalidArgument);
  });
});
