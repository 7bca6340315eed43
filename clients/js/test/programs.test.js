// The client in a program: options, signals, a balancer, several nodes, and formats of a later version.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect, InvalidArgument, NeedsNewerVersion, OutcomeUnknown, Unreachable } from '../src/index.js';
import { toBytes } from '../src/bytes.js';
import { bundlePath } from '../src/leaves.js';
import { hashLeaf } from '../src/verify.js';
import { FakeLedger, problem } from './fake.js';

const TOKEN = `scribe_${'a'.repeat(38)}`;

async function start(t, like = {}) {
  const { keys, id, vkey, entries } = like, fake = Object.assign(await FakeLedger.start(), keys && { keys, id, vkey, entries });
  t.after(() => fake.stop());
  return [fake, await connect(fake.url, { vkey: fake.vkey })];
}

/** Resolves when the node has got a request for this path. It never answers. */
const silence = (fake, path) => new Promise((done) => {
  fake.lie = (answer, call) => call.path.startsWith(path) ? done(call) : answer;
});

test('[LIFE-3] every unknown option is rejected, and nothing is sent', async (t) => {
  const [fake, ledger] = await start(t);
  for (const call of [() => ledger.put('a', '1', { if_absent: true }), () => ledger.put('a', '1', { ifVersion: 1 }), () => ledger.put('a', '1', { wait: 'archive' }),
    () => ledger.put('a', '1', { metdata: {} }), () => ledger.get('a', 5), () => ledger.latest('a', { index: 1 }), () => ledger.watch({ from_index: 1 }).next(),
    () => ledger.watch({ perfix: 'a' }).next(), () => ledger.unverified.entries({ prefix: 'a' }).next(), () => connect(fake.url, { vkey: fake.vkey, Pin: 'x' }),
    () => ledger.transaction().put('a', '1', { wait: 'archived' }), () => ledger.transaction().commit()]) {
    await assert.rejects(async () => call(), InvalidArgument, String(call));
  }
  const { value: { error } } = await ledger.putMany([{ key: 'a', value: '1', ifAbsent: true }]).next();
  assert.ok(error instanceof InvalidArgument);
  await assert.rejects(ledger.put('a', '1', { colour: 'red' }), { name: 'InvalidArgument', message: /put has no option "colour"/ });
  assert.equal(fake.requests.length, 0);
  assert.equal((await ledger.put('a', '1', { colour: undefined })).text(), '1');
});

test('[LIFE-1] a signal, close() and return() end what waits', async (t) => {
  const [fake, ledger] = await start(t), stop = new AbortController();
  for (const watch of [ledger.watch({ fromIndex: 0 }), ledger.unverified.watch({ fromIndex: 0 })]) {
    const asked = silence(fake, '/v1/watch'), waiting = watch.next();
    (await asked).response.writeHead(200).write(': quiet\n\n');
    await watch.return();
    assert.equal((await waiting).done, true);
  }
  let asked = silence(fake, '/v1/keys/');
  const write = ledger.put('a', '1', { signal: stop.signal });
  await asked;
  stop.abort();
  await assert.rejects(write, (error) => error instanceof OutcomeUnknown && /ended by the caller/.test(error.message));
  await assert.rejects(ledger.put('a', '1', { signal: stop.signal, wait: 'appended' }), Unreachable);
  asked = silence(fake, '/v1/watch');
  const waiting = ledger.watch({ fromIndex: 0 }).next();
  await asked;
  ledger.close();
  await assert.rejects(waiting, (error) => error instanceof Unreachable && /closed/.test(error.message));
});

test('[RETRY-1] a watch whose node breaks off continues at the next node', async (t) => {
  const [first] = await start(t), [second] = await start(t, first), watch = (await connect([first.url, second.url], { vkey: first.vkey })).watch({ fromIndex: 0 });
  const asked = silence(first, '/v1/watch'), next = silence(second, '/v1/watch'), waiting = watch.next();
  const { response } = await asked, again = silence(first, '/v1/watch');
  response.writeHead(200).end(': quiet\n\n');
  assert.equal(await Promise.race([next.then(() => 'next'), again.then(() => 'same')]), 'next');
  await watch.return();
  await waiting;
});

test('[RETRY-5] the first connections lead to a node that is cut off', async (t) => {
  const [fake, ledger] = await start(t), bad = new Set();
  fake.lie = (answer, { response }) => bad.add(response.socket) && answer;
  await ledger.put('a', '1');
  fake.lie = (answer, { response }) => bad.has(response.socket) ? problem(503, 'unavailable') : answer;
  assert.equal((await ledger.get('a')).text(), '1');
});

test('[RETRY-6] [LIFE-4] a node that does not know a token does not decide alone; one token is for all nodes', async (t) => {
  const [behind] = await start(t), [current] = await start(t, behind), { vkey } = behind;
  behind.lie = () => problem(401, 'unauthorized');
  for (const [first, token] of [[behind.url.replace('//', `//${TOKEN}@`)], [behind.url, `${TOKEN}\n`]]) {
    await (await connect([first, current.url], { vkey, token })).put('a', '1');
  }
  assert.ok(current.requests.every(({ headers }) => headers.authorization === `Bearer ${TOKEN}`));
  current.lie = behind.lie;
  await assert.rejects((await connect([behind.url, current.url], { vkey })).get('a'), { code: 'unauthorized' });
});

test('[PROOF-4] one node with fewer entries is behind; if all have fewer, the ledger lost entries', async (t) => {
  const [main] = await start(t), [copy] = await start(t, main), ledger = await connect([main.url, copy.url], { vkey: main.vkey });
  for (const value of '123') await ledger.put('a', value);
  copy.lie = async (answer, { path }) => path === '/checkpoint' ? { body: await main.checkpoint(1) } : problem(400, 'future');
  main.lie = () => problem(503, 'unavailable');
  await assert.rejects(ledger.checkpoint(), Unreachable);
  main.lie = copy.lie;
  await assert.rejects(ledger.checkpoint(), { step: 'consistency' });
});

test('[WRITE-4] the last version stays the latest if the node refused an earlier one, and its response was lost', async (t) => {
  const [fake, ledger] = await start(t), taken = new Map(), results = [];
  fake.upload = (lines) => {
    const isFirst = !taken.size;
    const told = lines.slice(isFirst ? 1 : 0).map(({ key, value, idempotency_key: name }) => {
      if (!taken.has(name)) taken.set(name, fake.append(toBytes(key), toBytes(value)));
      return { index: taken.get(name), leaf_hash: Buffer.from(fake.entries[taken.get(name)].hash).toString('hex') };
    });
    return isFirst ? [{ error: problem(504, 'unknown_outcome').body }] : told;
  };
  for await (const result of ledger.putMany([{ key: 'a', value: 'old' }, { key: 'b', value: 'other' }, { key: 'a', value: 'new' }])) {
    results.push(result.index);
  }
  const [other, , old, again] = taken.values();
  assert.deepEqual([results, (await ledger.get('a')).text()], [[old, other, again], 'new']);
});

test('[WRITE-4] versions of a key travel together, and a refused line is not sent again after a later one of its key', async (t) => {
  const [fake, ledger] = await start(t), parts = [];
  fake.upload = (lines) => lines.map(({ key, value }, at) => {
    if (!at) parts.push(lines.length);
    if (parts.length === 1 && at < 2) return { error: problem(503, 'overloaded').body };
    const index = fake.append(toBytes(key), toBytes(value));
    return { index, leaf_hash: Buffer.from(fake.entries[index].hash).toString('hex') };
  });
  const results = [];
  for await (const result of ledger.putMany([{ key: 'a', value: 'old' }, { key: 'b', value: 'other' }, { key: 'a', value: 'new' }])) {
    results.push(result.error?.code ?? result.text());
  }
  assert.deepEqual([results, parts], [['overloaded', 'other', 'new'], [3, 1]]);
});

test('[ERROR-4] a later format is no forgery, if the bytes are proved and are what was asked for', async (t) => {
  const [fake, ledger] = await start(t), { receipt } = await ledger.put('a', '1');
  const isNewer = (error) => error instanceof NeedsNewerVersion && /needs a newer version/.test(error.message);
  await assert.rejects(ledger.verify(receipt.replace('@v1', '@v2')), isNewer);
  const later = fake.entries[fake.append(toBytes('b'), toBytes('2'))];
  later.leaf[1] = 9;
  await assert.rejects(ledger.get('b'), { name: 'VerificationFailed', step: 'inclusion' });
  later.hash = hashLeaf(later.leaf);
  await assert.rejects(ledger.get('b'), isNewer);
  fake.lie = async (answer, { path }) => path === '/v1/receipts' ? { body: { receipts: [{ receipt: await fake.receipt(1) }] } } : answer;
  await assert.rejects(ledger.get('a'), { name: 'VerificationFailed', step: 'key' });
});

test('[READ-11] the path of a bundle', () => {
  assert.deepEqual([bundlePath(1_234_067 * 256, 1_234_067 * 256 + 9), bundlePath(0, 256)], ['/tile/entries/x001/x234/067.p/9', '/tile/entries/000']);
});
