// With real nodes: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { Appended, connect, Included, InvalidArgument, Refused, showKey, VerificationFailed } from '../src/index.js';

const { SCRIBE } = process.env;
const rig = SCRIBE && new Rig(), directory = rig?.directory;

const collect = async (generator, count = Infinity) => {
  const found = [];
  for await (const item of generator) if (found.push(item) >= count) break;
  return found;
};

describe('with a real node', { skip: !SCRIBE && 'SCRIBE does not name the binary', timeout: 600_000 }, () => {
  let node, ledger;
  before(async () => {
    node = await rig.node('--data-dir', 'data', '--key-dir', 'keys');
    ledger = await connect(node.urls, { vkey: node.vkey, pin: join(directory, 'pin') });
  });
  after(() => rig.close());

  test('[READ-12] a history is complete, also where the first answer begins inside a transaction', async () => {
    const written = [];
    for (let round = 0; round < 2; round++) {
      const transaction = ledger.transaction();
      for (let number = 0; number < 520; number++) transaction.put(number === 3 ? 'beside' : 'long', '');
      written.push(...(await transaction.commit()).filter(({ key }) => key === 'long').map(({ index }) => index));
    }
    const { indexes, answers } = await ledger.versions('long');
    assert.deepEqual([indexes, answers.length], [written.reverse(), 2]);
  });

  test('[WRITE-6] [FRESH-2] a transaction is verified, names the operation that failed, and is appended once', async () => {
    const old = await ledger.put('t/old', '1');
    const transaction = ledger.transaction().put('t/new', new Uint8Array([255]), { metadata: { m: '1' } }).check('t/none', { ifAbsent: true })
      .delete('t/old', { ifIndex: old.index });
    const [added, deleted] = await transaction.commit({ idempotencyKey: 't' }), [again] = await transaction.commit({ idempotencyKey: 't' });
    assert.deepEqual([added.metadata, deleted.kind, added.replayed, again.replayed, again.index], [{ m: '1' }, 'delete', false, true, added.index]);
    await assert.rejects(transaction.commit(), { code: 'condition_failed', operation: 2 });
    const inside = await ledger.keys('t/', { at: deleted.index });
    assert.deepEqual([inside.asOf, inside.keys, inside.answers.length], [added.index, ['t/old'], 1]);
  });

  test('[WRITE-5] a write waits for the archive, and is refused without one', async () => {
    await assert.rejects(ledger.put('nowhere', '1', { wait: 'archived' }), (error) => error instanceof Refused && error.code === 'not_supported');
    const archive = join(directory, 'archive');
    mkdirSync(archive);
    const other = await rig.node('--data-dir', 'archived', '--key-dir', 'archived-keys',
      '--archive', `file://${archive}`, '--archive-pack=false');
    const archived = await connect(other.urls, { vkey: other.vkey });
    await archived.put('kept', '1', { wait: 'archived' });
    const folder = join(archive, 'log', '0000000000');
    assert.ok(readdirSync(folder).some((name) => readFileSync(join(folder, name)).includes('kept')));
  });

  test('[WRITE-1] [READ-1] [READ-3] [READ-5] what was put is read, verified', async () => {
    const put = await ledger.put('invoice/1', '100 EUR', { contentType: 'text/plain', metadata: { from: 'Zoë' } });
    assert.ok(put instanceof Included);
    const changed = await ledger.put('invoice/1', '90 EUR');
    const found = await ledger.get('invoice/1', { index: put.index });
    assert.deepEqual([found.key, found.text(), found.contentType, found.metadata], ['invoice/1', '100 EUR', 'text/plain', { from: 'Zoë' }]);
    assert.ok(Math.abs(found.time - Date.now()) < 60_000);
    assert.equal((await ledger.get('invoice/1')).index, changed.index);
    assert.equal((await ledger.get('invoice/1', { at: changed.index })).index, put.index);
    const gone = await ledger.delete('invoice/1', { ifIndex: changed.index });
    assert.deepEqual([gone.kind, gone.previous], ['delete', changed.index]);
    assert.equal(await ledger.get('invoice/1'), null);
    assert.equal(await ledger.get('invoice/1', { index: gone.index }), null);
    const versions = await collect(ledger.history('invoice/1'));
    assert.deepEqual(versions.map(({ index }) => index), [gone.index, changed.index, put.index]);
    assert.equal(versions[0].text(), '');
    // Not the empty text: the version has another.
    assert.throws(() => versions[1].text(), InvalidArgument);
    const { unverified } = ledger;
    assert.deepEqual((await collect(unverified.history('invoice/1'))).map(({ kind }) => kind), ['delete', 'put', 'put']);
    assert.equal((await unverified.get('invoice/1', { index: put.index })).metadata.from, 'Zoë');
    assert.equal((await collect(unverified.entries()))[put.index].text(), '100 EUR');
    const appended = await ledger.put('later', 'x', { wait: 'appended' });
    assert.ok(appended instanceof Appended);
    assert.equal((await appended.verify()).index, appended.index);
    assert.deepEqual(await collect(unverified.keys({ prefix: 'la' })), [{ key: 'later', index: appended.index }]);
    assert.equal((await ledger.checkpoint()).size, appended.index + 1);
  });

  test('[READ-9] [READ-10] latest, absent and complete are proved as of a number of entries', async () => {
    const old = await ledger.put('state/a', 'old'), put = await ledger.put('state/a', 'new');
    const found = await ledger.latest('state/a');
    assert.deepEqual([found.version.index, found.version.text()], [put.index, 'new']);
    assert.ok(found.asOf > put.index);
    assert.equal((await ledger.latest('state/a', { at: put.index })).version.index, old.index);
    assert.equal((await ledger.latest('state/')).version, null);
    await ledger.put('state/b', 'x');
    assert.deepEqual((await ledger.keys('state/')).keys, ['state/a', 'state/b']);
    const gone = await ledger.delete('state/a');
    const { version, deleted } = await ledger.latest('state/a');
    assert.deepEqual([version, deleted.index, (await ledger.keys('state/')).keys], [null, gone.index, ['state/b']]);
    assert.ok((await ledger.keys('state/', { at: gone.index })).keys.includes('state/a'));
  });

  test('[WRITE-3] conditions', async () => {
    const first = await ledger.put('once', '1', { ifAbsent: true });
    await assert.rejects(ledger.put('once', '2', { ifAbsent: true }),
      (error) => error instanceof Refused && error.code === 'condition_failed' && error.currentIndex === first.index);
    assert.equal((await ledger.put('once', '2', { ifIndex: first.index })).previous, first.index);
  });

  test('[WRITE-7] [WRITE-4] the next part is sent ahead only on request, and in order', async () => {
    const writes = Array.from({ length: 2100 }, (_, at) => ({ key: 'ahead', value: String(at) }));
    const ahead = { sendAhead: true };
    for (const [source, options, newest] of [[writes, undefined, '999'], [writes, ahead, '1999'], [writes.values(), ahead, '1999']]) {
      const results = ledger.putMany(source, options), { value: first } = await results.next();
      assert.equal((await ledger.unverified.get('ahead')).text(), newest);
      const rest = (await collect(results)).map((entry) => [entry.index - first.index, entry.text()]);
      assert.deepEqual(rest, writes.slice(1).map(({ value }) => [Number(value), value]));
    }
  });

  test('[READ-6] value and receipt are files for `scribe verify`', async () => {
    await ledger.put('saved', new Uint8Array([0, 255]));
    const path = join(directory, 'saved'), found = await ledger.get('saved');
    await found.save(path);
    execFileSync(SCRIBE, ['verify', `${path}.tlog-proof`, '--value', path, '--vkey', node.vkey, '--entry-key', 'saved'], { stdio: 'pipe' });
    const offline = await ledger.verify(readFileSync(`${path}.tlog-proof`), { key: 'saved', value: readFileSync(path) });
    assert.equal(offline.index, found.index);
    await assert.rejects(ledger.verify(found.receipt, { value: 'x' }), (error) => error instanceof VerificationFailed && error.step === 'value');
  });

  test('[READ-7] every key can be used', async () => {
    for (const key of ['.', '..', 'a/b', '/', '?#%+ ', 'é\u{1f980}', '\ufeff', '\0', new Uint8Array([255, 46])]) {
      const { index } = await ledger.put(key, 'x');
      const found = await ledger.get(key);
      assert.deepEqual([found.key, found.index], [key, index]);
      assert.match(showKey(found.key), typeof key === 'string' ? /./ : /^base64:/);
      assert.equal((await collect(ledger.history(key))).length, 1);
      assert.deepEqual((await collect(ledger.watch({ prefix: key, fromIndex: index }), 1))[0].key, key);
    }
  });

  test('[READ-4] a watch fetches long values and leaves the ledger\'s own entries out', async () => {
    await ledger.put('watched/1', new Uint8Array(100_000).fill(65));
    await ledger.delete('watched/1');
    const found = await collect(ledger.watch({ prefix: 'watched/', fromIndex: 0 }), 2);
    assert.deepEqual(found.map(({ kind, value }) => [kind, value?.length]), [['put', 100_000], ['delete', undefined]]);
    const [first] = await collect(ledger.watch({ fromIndex: 0 }), 1);
    assert.deepEqual([first.index, first.kind], [3, 'put']);
  });

  test('[READ-8] a watch until now ends at the tree size of its beginning, also if no entry matches', async () => {
    await ledger.put('then/1', 'a');
    const { index } = await ledger.put('then/2', 'b');
    await ledger.put('other', 'c');
    const found = [];
    for await (const { key } of ledger.watch({ prefix: 'then/', untilNow: true })) {
      found.push(key);
      await ledger.put('then/later', 'd');
    }
    assert.deepEqual(found, ['then/1', 'then/2']);
    assert.deepEqual(await collect(ledger.watch({ prefix: 'never/', untilNow: true })), []);
    const told = await collect(ledger.unverified.watch({ fromIndex: index, untilNow: true }));
    assert.deepEqual(told.map(({ key }) => key).slice(0, 2), ['then/2', 'other']);
    assert.deepEqual(await collect(ledger.watch({ fromIndex: (await ledger.checkpoint()).size, untilNow: true })), []);
  });

  test('[WRITE-4] many writes, of which some are refused or long', async () => {
    const told = [], writes = Array.from({ length: 2_500 }, (_, i) => ({ key: `many/${i}`, value: i === 7 ? 'x'.repeat(2 ** 21) : `${i}` }));
    writes[3].contentType = 'a\nb';
    // As escaped text its line would be too long, and end the upload.
    writes[5].value = new Uint8Array(9 * 2 ** 20);
    writes[9].value = new Uint8Array(2 ** 25 + 1);
    writes.push({ key: 'many/0', delete: true }, { key: 'many/0', value: 'again' });
    const results = await collect(ledger.putMany(writes, { progress: (...numbers) => told.push(numbers) }));
    assert.deepEqual(results.map(({ key }) => key), writes.map(({ key }) => key));
    const refused = results.flatMap(({ error }, at) => error ? [[at, error.code]] : []);
    assert.deepEqual(refused, [[3, 'metadata_invalid'], [5, 'value_too_large'], [9, undefined]]);
    assert.ok(results[9].error instanceof InvalidArgument);
    assert.deepEqual(told.at(-1), [2_502, 2_502]);
    assert.equal((await ledger.get('many/0')).text(), 'again');
  });

  test('[TRUST-4] the line of `scribe access add`: token and fingerprint', async () => {
    const closed = await rig.node('--data-dir', 'closed', '--key-dir', 'closed-keys', '--http-tls-cert', 'auto');
    const line = execFileSync(SCRIBE, ['access', 'add', 'shop', '--read', 'a/', '--write', 'a/', '--url', '--key-dir', 'closed-keys'], { cwd: directory, encoding: 'utf8', stdio: 'pipe' }).trim();
    const shop = await connect(line, { vkey: closed.vkey });
    await shop.put('a/1', 'x');
    assert.equal((await shop.get('a/1')).text(), 'x');
    await assert.rejects(shop.put('b', 'x'), (error) => error.code === 'forbidden');
    const other = await connect(line.replace(/ca=../, 'ca=00'), { vkey: closed.vkey });
    await assert.rejects(other.put('a/1', 'x'), { name: 'Unreachable', message: /not from the CA/ });
    const without = await connect(closed.urls, { vkey: closed.vkey });
    await assert.rejects(without.get('a/1'), { name: 'Unreachable', message: /hint: .*NODE_EXTRA_CA_CERTS/ });
  });

  test('[WRITE-6] a token that may only write verifies its writes, and a key may repeat in a transaction', async () => {
    const closed = await rig.node('--data-dir', 'sensor', '--key-dir', 'sensor-keys');
    const line = execFileSync(SCRIBE, ['access', 'add', 'sensor', '--write', 'a/', '--url', '--key-dir', 'sensor-keys'], { cwd: directory, encoding: 'utf8', stdio: 'pipe' });
    const sensor = await connect(line, { vkey: closed.vkey });
    const written = [await sensor.put('a/1', 'x'), await sensor.delete('a/1'), ...await collect(sensor.putMany([{ key: 'a/2', value: 'x' }])),
      ...await sensor.transaction().put('a/3', '1').put('a/3', '2').commit()];
    assert.deepEqual(written.map(({ author }) => author), Array(5).fill('p3'));
    await assert.rejects(sensor.get('a/2'), { code: 'forbidden' });
  });

  test('the first lines of README.md run as they stand, but for the port', () => {
    const [, lines] = /```js\n(.*?)```/s.exec(readFileSync(new URL('../README.md', import.meta.url), 'utf8'));
    mkdirSync(join(directory, 'node_modules'));
    symlinkSync(fileURLToPath(new URL('..', import.meta.url)), join(directory, 'node_modules', 'scribe-ledger'));
    writeFileSync(join(directory, 'ledger.vkey'), node.vkey);
    writeFileSync(join(directory, 'first.mjs'), lines.replace('http://127.0.0.1:8001', node.urls[0]));
    assert.match(execFileSync(process.execPath, ['first.mjs'], { cwd: directory, encoding: 'utf8' }), /^100 EUR \d+ 20.*\n\d+ put\n/);
  });

  test('the judge names a step a line', () => {
    const { cases } = JSON.parse(readFileSync(new URL('../../../testdata/vectors/receipt.json', import.meta.url), 'utf8'));
    const base64 = (text, encoding) => text === undefined ? null : Buffer.from(text, encoding).toString('base64');
    const judge = (values) => execFileSync(process.execPath, [fileURLToPath(new URL('../src/judge.js', import.meta.url))], { encoding: 'utf8', input: values.map((value) =>
      `${JSON.stringify({ receipt: base64(cases[0].receipt), trust: base64(cases[0].policy), key: base64(cases[0].key, 'hex'), value: base64(cases[0].value, 'hex'), ...value })}\n`).join('') });
    assert.equal(judge([{}, { key: null, value: null }, { key: 'AA==' }, { value: '' }, { trust: '/w==' }, { receipt: '/w==' }]), 'valid\nvalid\nkey\nvalue\ntrust\nreceipt\n');
  });

  test('[WRITE-2] [WRITE-4] [READ-4] a cluster whose leader is killed loses nothing and has nothing twice', async () => {
    const cluster = await rig.cluster();
    const { node_id: leader } = await (await fetch(`${cluster.urls[0]}/v1/cluster/leader`)).json();
    const pid = Number(new RegExp(`node ${leader} .* pid (\\d+)`).exec(cluster.output)[1]);
    // Both clients ask the leader first.
    const urls = [...cluster.urls.slice(leader - 1), ...cluster.urls.slice(0, leader - 1)];
    // The reader asks for the signatures of two of three nodes.
    const { policy } = await (await fetch(`${cluster.urls[0]}/v1/ledger`)).json();
    const writer = await connect(urls, { vkey: cluster.vkey }), reader = await connect(urls, { policy });
    const expected = Array.from({ length: 3_500 }, (_, i) => `k/${i}`);
    const watching = collect(reader.watch({ prefix: 'k/', fromIndex: 0 }), expected.length);
    const written = [];
    for await (const { key, error } of writer.putMany(expected.map((key) => ({ key, value: 'x' })))) {
      assert.equal(error, undefined);
      if (written.push(key) === 1_500) process.kill(pid, 'SIGKILL');
    }
    assert.deepEqual(written, expected);
    const watched = await watching;
    assert.deepEqual(watched.map(({ key }) => key), expected);
    assert.ok(watched.every(({ cosigners }) => cosigners.length >= 2));
    const entries = await collect(writer.unverified.entries());
    assert.deepEqual(entries.filter(({ kind }) => kind === 'put').map(({ key }) => key), expected);
  });
});
