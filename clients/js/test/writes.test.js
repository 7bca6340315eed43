// Arguments, outcomes and watches, with a real node: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { inspect } from 'node:util';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect, InvalidArgument } from '../src/index.js';
import { problem } from './fake.js';

const NEVER = [NaN, new Map([['a', 'b']]), new Set('a'), Symbol('a'), Promise.resolve('a'), '\ud800', new Date(NaN)];
const TEXT = [...NEVER, 1.5, true, {}, ['published']], KEY = [...TEXT, 42, 42n, [107], null, undefined];
const VALUE = [...NEVER, undefined, 1n, () => 1, [undefined], { a: Infinity }, { a: new Error('a') }, new (class { #a = 1; a() { return this.#a; } })()];
const FLAG = [...NEVER, 'false', '', 2, {}], WHOLE = [...TEXT, '3', -1, 2 ** 53, null];
const LIST = ['ab', Uint8Array.of(1), 42, null, undefined, { a: 1 }, new Map([['a', 'b']]), new URLSearchParams('a=b')];
const CONTENT = { contentType: TEXT, metadata: [...NEVER, 'ab', ['a'], 42, ...KEY.map((a) => ({ a }))], meta: [{ a: 'b' }] };
const CONDITION = { ifAbsent: FLAG, ifIndex: WHOLE, if_index: [3] }, ONCE = { idempotencyKey: [...TEXT, '', 'a b', 'é'] };
const PUT = { key: KEY, value: [...VALUE, null], ...CONTENT }, ORDER = { reference: TEXT, dryRun: [...FLAG, null], tombstones: FLAG, dryrun: [true], ...ONCE };

const failing = (code) => () => Promise.reject(Object.assign(new Error(code), { code }));
const refusing = (status, code, more) => async () => Response.json(problem(status, code, more).body, { status });
const down = failing('ECONNREFUSED');

async function collect(results) {
  const found = [];
  for await (const result of results) {
    if (result.error) throw result.error;
    found.push(result);
  }
  return found;
}

describe('writes and watches', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  let rig, ledger;
  before(async () => {
    rig = new Rig();
    const { url, vkey } = await rig.node(), file = join(rig.directory, 'ledger.vkey');
    writeFileSync(file, `${vkey}\r\n`);
    ledger = await connect(url, { vkey: file, deadlineMs: 1 });
  });
  after(() => {
    ledger?.close();
    return rig.close();
  });

  test('[WRITE-9] wrong types write nothing', async () => {
    const { index } = await ledger.put('k', 'v'), pair = { key: 'k', value: 'v' }, begin = () => ledger.transaction().put('other', 'v');
    for (const [call, right, wrong] of [
      [({ key, value, ...more }) => ledger.put(key, value, more), pair, { ...PUT, ...CONDITION, ...ONCE, wait: TEXT, signal: TEXT, dryRun: [true] }],
      [({ options }) => ledger.put('k', 'v', options), {}, { options: [...NEVER, null, [{ ifAbsent: true }], { contentType: ' a/b' }, { contentType: 'a\nb' }] }],
      [({ key, ...more }) => ledger.delete(key, more), { key: 'k' }, { key: KEY, ...CONDITION, ...ONCE, wait: TEXT }],
      [(write) => collect(ledger.putMany([write])), pair, { ...PUT, ...ONCE, delete: [...FLAG, true] }],
      [({ writes, ...more }) => collect(ledger.putMany(writes, more)), { writes: [pair] }, { writes: [...LIST, [undefined]], progress: TEXT, sendAhead: FLAG }],
      [({ key, events, ...more }) => ledger.append(key, events, more), { key: 'k', events: ['e'] },
        { key: KEY, events: [...LIST, ...VALUE.filter((each) => !each?.then).map((each) => ['e', each])], ...CONTENT, ...ONCE }],
      [({ key, value, ...more }) => begin().put(key, value, more).commit(), pair, { ...PUT, ...CONDITION }],
      [({ key, ...more }) => begin().delete(key, more).commit(), { key: 'k' }, { key: KEY, ...CONDITION }],
      [({ key, ...more }) => begin().check(key, more).commit(), { key: 'none', ifAbsent: true }, { key: KEY, ...CONDITION }],
      [(options) => begin().commit(options), {}, { ...ONCE, wait: TEXT }],
      [(order) => ledger.erase(order), { key: 'k' }, { ...ORDER, key: KEY, below: WHOLE, index: WHOLE, indexes: NEVER, ground: TEXT }],
      [(order) => ledger.orderErasure('hold', order), { prefix: 'k/' }, { ...ORDER, prefix: KEY, ageMs: WHOLE, basis: WHOLE, principal: WHOLE, secondAuthor: FLAG }],
      [({ reference, ...more }) => ledger.forget(reference, more), { reference: 'T-1', keys: ['k'] },
        { reference: KEY, keys: [...LIST, [42]], prefixes: LIST, searches: LIST, mayLack: LIST, timeoutMs: NEVER, keepUndecided: FLAG }],
      ...['confirmOrder', 'cancelOrder'].map((name) => [({ reference, below }) => ledger[name](reference, below), { reference: 'T-1', below: 9 }, { reference: KEY, below: WHOLE }]),
    ]) {
      for (const change of Object.entries(wrong).flatMap(([name, values]) => values.map((value) => ({ [name]: value })))) {
        await assert.rejects(async () => call({ ...right, ...change }), { name: 'InvalidArgument', outcome: 'not_written' }, `${call} ${inspect(change)}`);
      }
    }
    assert.equal((await collect(ledger.unverified.entries({ fromIndex: index }))).length, 1);
  });

  test('[WRITE-9] [PROOF-11] JSON, a buffer that is used again, a byte order mark, and shared names', async (t) => {
    const put = await ledger.put('j', { a: ['é', 1] }), buffer = Uint8Array.of(106), writing = ledger.put(buffer, buffer);
    buffer.fill(0);
    assert.deepEqual([put.text(), put.contentType, (await writing).key, (await writing).text()], ['{"a":["é",1]}', 'application/json', 'j', 'j']);
    const { index } = await ledger.put('j', '\ufeffa');
    assert.deepEqual((await collect(ledger.query('j', '', { fromIndex: index }))).map((each) => each.text()), ['\ufeffa']);
    assert.deepEqual(await collect(ledger.query('j', '', { fromTime: '2999-01-01', onWarning() {} })), []);
    await assert.rejects(ledger.watch({ from: 1 }).ready, InvalidArgument);
    assert.equal((await ledger.verify(`\ufeff ${put.receipt.replaceAll('\n', '\r\n').trim()}`, { value: { a: ['é', 1] } })).receipt, put.receipt);
    await ledger.putMany([{ key: 'j', value: 'v' }]);
    assert.match(await new Promise((done) => { t.mock.method(console, 'warn', done); }), /sent nothing/);
  });

  test('[ERROR-5] each error of a write has its outcome', async (t) => {
    await assert.rejects(ledger.append('log', ['a', new Uint8Array(9 << 20)]), { outcome: 'unknown', operation: 1 });
    const appended = await ledger.put('k', 'v', { wait: 'appended' }), { mock } = t.mock.method(globalThis, 'fetch');
    const single = [(once) => ledger.put('k', 'v', once), (once) => ledger.delete('k', once), (once) => ledger.transaction().put('k', 'v').commit(once)];
    const others = [(once) => ledger.append('k', ['e', 'f'], once), (once) => collect(ledger.putMany([{ key: 'k', value: 'v', ...once }])), (once) => ledger.erase({ key: 'k', ...once })];
    for (const [reply, idempotencyKey, outcome, index] of [
      [refusing(503, 'not_published', { current_index: 7 }), undefined, 'written', 7],
      [refusing(410, 'erased', { index: 7 }), 'mine', 'written', 7],
      [refusing(422, 'idempotency_mismatch', { first_outcome: 'written', current_index: 7 }), 'mine', 'not_written', 7],
      [refusing(422, 'idempotency_mismatch', { first_outcome: 'not_written' }), 'mine', 'not_written'],
      [refusing(422, 'idempotency_mismatch'), 'mine', 'not_written'],
      [refusing(412, 'condition_failed', { current_index: 7 }), 'mine', 'not_written'],
      [refusing(503, 'unavailable'), 'mine', 'unknown'],
      [failing('ECONNRESET'), undefined, 'unknown'], [down, undefined, 'not_written'], [down, 'mine', 'unknown'],
    ]) {
      mock.mockImplementation(reply);
      for (const write of index ? single : [...single, ...others]) {
        await assert.rejects(write({ idempotencyKey }), { outcome, idempotencyKey: idempotencyKey ?? /^[\w-]{36}$/, ...index && { index } });
      }
    }
    await assert.rejects(ledger.get('k'), { retryable: true });
    await assert.rejects(appended.verify(), { outcome: 'written', index: appended.index });
    await assert.rejects(ledger.forget('T-1', { keys: ['k'] }), { outcome: 'unknown', idempotencyKey: 'T-1' });
  });

  test('[READ-13] [READ-14] a watch of one key begins at the call, outlasts an outage, and says where it stopped', async (t) => {
    const send = globalThis.fetch, steps = [], replies = new Map([['/v1/watch', down], ['/v1/receipts', down]]);
    t.mock.method(globalThis, 'fetch', (url, request) => {
      const { pathname } = new URL(url), reply = replies.get(pathname) ?? send;
      replies.delete(pathname);
      steps.push(request.method);
      return reply(url, request).finally(() => steps.push('answer'));
    });
    const watch = ledger.watch({ key: 'w' });
    await ledger.put('w2', 'beside', { wait: 'appended' });
    assert.deepEqual(steps, ['GET', 'answer', 'PUT', 'answer']);
    const told = ledger.unverified.watch({ key: 'w' }), { index } = await ledger.put('w', '1');
    assert.deepEqual([(await watch.next()).value.index, replies.size, (await told.next()).value.index], [index, 0, index]);
    await told.return();
    await ledger.put('w', '2');
    replies.set('/v1/receipts', refusing(403, 'forbidden')).set('/v1/watch', down);
    await assert.rejects(watch.next(), { code: 'forbidden', nextIndex: index + 1 });
    await assert.rejects(ledger.watch({ fromIndex: 2 }).next(), { name: 'Unreachable', nextIndex: 2 });
  });
});
