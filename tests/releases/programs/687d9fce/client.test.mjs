// A program written against release 687d9fce. It calls each public function of the JavaScript client. Never change it.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import * as scribe from 'scribe-ledger';
import * as offline from 'scribe-ledger/verify';

const { LEDGER_URL: url, LEDGER_VKEY: vkey, LEDGER_POLICY: policy, LEDGER_TOKEN: token } = process.env;
const same = assert.deepEqual;
const bytes = (text) => new TextEncoder().encode(text);

async function all(items, pick) {
  const found = [];
  for await (const item of items) found.push(pick(item));
  return found;
}

const ledger = await scribe.connect(url, { vkey, token, pin: 'pin', deadlineMs: 60_000 });
assert.ok(ledger instanceof scribe.Ledger);

// Writes
const options = { contentType: 'text/plain', metadata: { who: 'ann' }, ifAbsent: true, idempotencyKey: 'first' };
const one = await ledger.put('a/1', 'one', options);
assert.ok(one instanceof scribe.Included && one.time instanceof Date && one.treeSize > one.index);
same([one.key, one.kind, one.text(), one.contentType, { ...one.metadata }], ['a/1', 'put', 'one', 'text/plain', { who: 'ann' }]);
same([one.author[0], one.previous, one.origin, Array.isArray(one.cosigners)], ['p', null, vkey.split('+')[0], true]);
same((await ledger.put('a/1', 'one', options)).index, one.index);
const two = await ledger.put(bytes('a/1'), bytes('two'), { ifIndex: one.index, wait: 'archived' });
same(two.previous, one.index);
const appended = await ledger.put('a/2', 'soon gone', { wait: 'appended' });
assert.ok(appended instanceof scribe.Appended);
same((await appended.verify()).index, appended.index);
same((await ledger.delete('a/2', { ifIndex: appended.index, idempotencyKey: 'gone', wait: 'published' })).kind, 'delete');
const counts = [];
const many = [{ key: 'b/1', value: '1', contentType: 'a/b', metadata: { n: '1' }, idempotencyKey: 'b1' }, { key: 'b/1', delete: true }];
const results = ledger.putMany(many, { progress: (done, total) => counts.push([done, total]) });
same(await all(results, (result) => result.kind), ['put', 'delete']);
same(counts.at(-1), [2, 2]);

// Reads
same((await ledger.get('a/1')).text(), 'two');
same((await ledger.get('a/1', { index: one.index })).text(), 'one');
same((await ledger.get('a/1', { at: two.index })).text(), 'one');
same([await ledger.get('a/1', { at: new Date(Date.now() - 86_400_000) }), await ledger.get('a/2')], [null, null]);
const latest = await ledger.latest('a/1');
same([latest.version.index, latest.deleted, typeof latest.answer], [two.index, null, 'string']);
same((await ledger.latest('a/1', { at: two.index })).version.index, one.index);
same((await ledger.latest('a/2')).deleted.kind, 'delete');
const keys = await ledger.keys('a/', { at: latest.asOf });
same([keys.asOf, keys.keys], [latest.asOf, ['a/1']]);
same(await all(ledger.history('a/1'), (version) => version.index), [two.index, one.index]);
same(await all(ledger.history('a/1', { at: two.index }), (version) => version.index), [one.index]);
same(await all(ledger.watch({ prefix: 'a/1', from: two.index, untilNow: true }), (entry) => entry.text()), ['two']);
const checkpoint = await ledger.checkpoint();
assert.ok(checkpoint.note.startsWith(`${checkpoint.origin}\n${checkpoint.size}\n${offline.toBase64(checkpoint.rootHash)}\n`));

const word = ledger.unverified;
const told = await word.get('a/1', { index: one.index });
same([told.text(), told.valueLength, told.contentType, { ...told.metadata }], ['one', 3, 'text/plain', { who: 'ann' }]);
same(await all(word.keys({ prefix: 'a/' }), ({ key, index }) => [key, index]), [['a/1', two.index]]);
same(await all(word.keys({ start: 'a/2', end: 'b', at: appended.index + 1 }), ({ key }) => key), ['a/2']);
same(await all(word.history('a/1'), (version) => version.index), [two.index, one.index]);
same((await all(word.entries({ from: one.index }), (entry) => entry.key))[0], 'a/1');
same(await all(word.watch({ prefix: 'a/1', from: 0, untilNow: true }), (entry) => entry.text()), ['one', 'two']);

// Receipts
await one.save('one');
const receipt = readFileSync('one.tlog-proof', 'utf8');
same([readFileSync('one', 'utf8'), receipt], ['one', one.receipt]);
same((await ledger.verify(receipt, { key: 'a/1', value: 'one' })).index, one.index);
const trust = offline.parseTrust(vkey);
same([trust.origins, trust.quorum], [[one.origin], 'none']);
const proved = await offline.verifyReceipt(receipt, offline.parseTrust(policy), { key: 'a/1', value: 'one' });
same([proved.index, proved.timeMs, proved.metadata.get('who')], [one.index, one.time.getTime(), 'ann']);
const { leaf, opening, index } = offline.parseReceipt(receipt);
same([index, offline.showKey(leaf.key), scribe.showKey('a/1')], [BigInt(one.index), 'a/1', 'a/1']);
same(offline.commitment(opening.salt, opening.metadataBytes, bytes('one')), leaf.commitment);
same((await offline.verifyCheckpoint(checkpoint.note, trust)).size, checkpoint.size);
offline.verifyConsistency(checkpoint.size, checkpoint.rootHash, checkpoint.size, checkpoint.rootHash, []);
assert.throws(() => offline.verifyConsistency(1, checkpoint.rootHash, 1, proved.leafHash, []), offline.VerificationError);
same(offline.toHex(offline.sha256(offline.fromBase64('YWJj'))).slice(0, 16), 'ba7816bf8f01cfea');

// Errors
const fails = (call, kind, fields = {}) => assert.rejects(call, (error) => {
  for (const [name, value] of Object.entries(fields)) same(error[name], value);
  return error instanceof kind;
});
await fails(ledger.verify(receipt, { value: 'two' }), scribe.VerificationFailed, { step: 'value' });
await fails(ledger.put('a/1', 'x', { ifAbsent: true }), scribe.Refused, { code: 'condition_failed', status: 412, currentIndex: two.index });
await fails((await scribe.connect(url, { vkey })).get('a/1'), scribe.Refused, { status: 401 });
await fails(scribe.connect(url, {}), scribe.InvalidArgument);
for (const kind of [scribe.Unreachable, scribe.OutcomeUnknown, scribe.UnexpectedAnswer]) assert.ok(kind.prototype instanceof Error);

// Other ways to trust
let kept = null;
const memory = { load: () => kept, store: (text) => { kept = text; } };
for (const choice of [{ policy, pin: 'pin' }, { firstUse: 'ledger.key' }, { firstUse: memory }]) {
  same((await (await scribe.connect([url, url], { ...choice, token })).get('a/1')).text(), 'two');
}
same([readFileSync('ledger.key', 'utf8').trim(), kept.trim()], [vkey, vkey]);

// Transactions
const transaction = ledger.transaction().put('t/1', '1', { ifAbsent: true }).delete('t/2').check('t/3', { ifAbsent: true });
const [put, deleted] = await transaction.commit({ idempotencyKey: 'together', wait: 'published' });
same([put.text(), put.replayed, deleted.kind, deleted.index], ['1', false, 'delete', put.index + 1]);
await fails(ledger.transaction().put('t/4', '4').check('t/1', { ifIndex: 1 }).commit(), scribe.Refused, { operation: 1 });
const [second] = await all(ledger.putMany([{ key: 't/1', value: '2' }], { sendAhead: true }), (result) => result.index);
same((await ledger.versions('t/1')).indexes, [second, put.index]);
await fails(ledger.get('t/1', { signal: AbortSignal.abort() }), scribe.Unreachable);
ledger.close();
await assert.rejects(ledger.get('t/1'));

// Searches
const indexed = await scribe.connect(process.env.INDEXED_URL, { vkey: process.env.INDEXED_VKEY, deadlineMs: 60_000 });
const events = [{ user: 'ann', at: '2026-03-02T09:30:00Z' }, { user: 'ann', at: '2026-04-02T09:30:00Z' }, 'no JSON'];
const [march, april] = await indexed.append('audit/shop', events, { idempotencyKey: 'events' });
const [again] = await indexed.append('audit/shop', events, { idempotencyKey: 'events' });
same([again.index, again.replayed], [march.index, true]);
same(await all(await indexed.find('audit/', 'user', 'ann', { all: true }), (match) => match.index), [march.index, april.index]);
same(await all(indexed.unverified.find('audit/', 'user', 'ann', { all: true }), (match) => match.eventTime.getUTCMonth()), [2, 3]);
const found = await indexed.find('audit/', 'user', 'ann', { all: true, from: '2020-01-01', until: '2026-04-01', complete: true });
same([found.length, found.timeField, found.unreadable, found.erased, found.asOf > april.index], [1, 'at', 1, 0, true]);
await found.save('march.evidence');
assert.ok(readFileSync('march.evidence').equals(found.evidence));
same([found.summary.results, found.summary.unreadable], [1, 1]);

// Queries
const inMarch = indexed.query('audit/', 'user:ANN', { time: 'at', from: '2026-03-01', until: new Date('2026-04-01') });
same(await all(inMarch, (result) => [result.index, result.text(), result.eventTime.getUTCMonth()]), [[march.index, march.text(), 2]]);
same([inMarch.summary.results, inMarch.summary.unreadable, inMarch.summary.open.includes('undecided')], [1, 1, true]);
const counted = await indexed.query('audit/shop', 'user=ann', { countBy: 'user', progress: () => {} }).count();
same([counted.results, [...counted.groups], counted.fields[0].name, counted.fields[0].events], [2, [['ann', 2]], 'user', 2]);
same(await all(indexed.query('audit/', 'user:ann', { undecided: true }), (result) => result.undecided), ['unreadable']);
same(await all(indexed.query('audit/', '', { since: april.index, at: april.index + 1 }), (result) => result.index), [april.index]);
const oldest = indexed.unverified.query('audit/', 'user:ann', { appendedSince: '24h', oldestFirst: true, limit: 1 });
same(await all(oldest, (result) => result.index), [march.index]);
const warnings = [];
const mistyped = await indexed.query('audit/', 'usr:ann', { onWarning: (text) => warnings.push(text) }).count();
same([mistyped.missingFields, warnings.length], [['usr'], 1]);
await assert.rejects(indexed.query('audit/', 'user==ann').count(), (error) => error.filterAt.length === 2);

// Erasures
const address = await indexed.put('p/address', '1 Main Street');
const [hold] = (await indexed.orderErasure('hold', { prefix: 'p/', reference: 'C-1' })).erasures;
await fails(indexed.erase({ key: 'p/address' }), scribe.Refused, { code: 'held' });
same((await indexed.orderErasure('end', { basis: hold.index })).erasures[0].ends, hold.index);
const shown = await indexed.erase({ prefix: 'p/', dryRun: true });
same([shown.values, shown.keys, shown.current, shown.written], [1, 1, 1, false]);
same([shown.wouldDelete, shown.firstKeys], [1, ['p/address']]);
const [erasure] = (await indexed.erase({ prefix: 'p/', below: shown.below, ground: 'mistake', reference: 'T-17' })).erasures;
same([erasure.covers('p/address', address.index), (await indexed.erasure(erasure.index)).reference], [true, 'T-17']);
const done = await indexed.waitErased(erasure.index, { timeoutMs: 120_000 });
await fails(indexed.get('p/address', { index: address.index }), scribe.Erased, { lost: false });
const gone = await scribe.verifyErasure(address.receipt, erasure.receipt, offline.parseTrust(process.env.INDEXED_VKEY), done.receipt);
same([gone.index, gone.erasure.ground], [address.index, 'mistake']);
same(await all(indexed.history('p/address'), (version) => version.erasure?.index), [undefined, erasure.index]);
const skipped = [];
const watch = indexed.watch({ prefix: 'p/', from: 0, untilNow: true, onErased: ({ entry }) => skipped.push(entry.index) });
same([await all(watch, (entry) => entry.kind), skipped], [['delete'], [address.index]]);
same((await indexed.unverified.erasureStatus(erasure.index)).state, 'done');
same(await all(indexed.unverified.erasures({ action: 'hold' }), (entry) => entry.index), [hold.index]);
assert.ok(scribe.NeedsNewerVersion.prototype instanceof offline.VerificationError);

// A token in a file, JSON values, and outcomes
writeFileSync('token', token);
const workload = await scribe.connect(url, { vkey: 'ledger.key', tokenFile: 'token', principal: 'program', deadlineMs: 60_000 });
const order = await workload.put('j/1', { eur: 40 });
same([order.contentType, JSON.parse(order.text())], ['application/json', { eur: 40 }]);
await workload.transaction().put('j/10', [1]).commit();
const ofKey = workload.watch({ key: 'j/1', fromIndex: 0, untilNow: true });
await ofKey.ready;
same(await all(ofKey, (entry) => entry.index), [order.index]);
await fails(workload.put('j/1', 'x', { ifAbsent: true }), scribe.Refused, { outcome: 'not_written', retryable: false });

// An audit log
const single = { metadata: { by: 'app' }, idempotencyKey: 'single' };
const [first] = await workload.append('log/app', [{ n: 1 }], single);
const [repeated] = await workload.append('log/app', [{ n: 1 }], single);
same([first.key, first.json(), repeated.index, repeated.replayed], ['log/app', { n: 1 }, first.index, true]);
const [next] = await workload.append('log/app', [{ n: 2 }]);
same((await workload.unverified.get('log/app')).json(), { n: 2 });
same((await workload.append('/log', ['rooted'])).map(({ key }) => key), ['/log']);
const page = workload.query('log/', '', { appendedSince: '18mo', oldestFirst: true, limit: 1 });
same(await all(page, (result) => result.json()), [{ n: 1 }]);
const rest = workload.query('log/', '', { appendedSince: '18mo', oldestFirst: true, cursor: page.cursor });
same([await all(rest, (result) => result.index), rest.cursor], [[next.index], null]);
await fails(workload.put('j/1', 'x', { ifAbsent: true }), scribe.ScribeError);
await fails(workload.verify(receipt, { value: 'two' }), scribe.ScribeError);

// Signed results
await indexed.unverified.downloadSignedResult('ann.evidence', 'audit/shop', 'user:ann', { time: 'at', fromTime: '2026-03-01' });
assert.ok(readFileSync('ann.evidence', 'utf8').includes('user:ann'));
same([counted.early, counted.ahead], [0, 0]);

// Forgetting
for (const key of ['mail/1', 'mail/2', 'people/1/name']) await indexed.put(key, 'personal');
await indexed.append('visits/web', [{ user: 'u-1' }, { user: 'u-2' }]);
const searches = [{ prefix: 'visits/', filter: 'user=u-1' }];
const plan = await indexed.planForget('T-1', { keys: ['mail/1'], prefixes: ['people/1/'], searches });
const forgotten = await indexed.forget(plan, { timeoutMs: 120_000 });
same([plan.values, forgotten.values, forgotten.held, forgotten.otherPlaces, forgotten.file.includes('T-1')], [3, 3, [], false, true]);
same((await indexed.orderStatus('T-1')).state, 'done');
// The guard makes each order wait for a confirmation, which its own author may not give before a day has passed.
await indexed.orderErasure('guard', { ageMs: 86_400_000 });
await fails(indexed.forget('T-2', { keys: ['mail/2'] }), scribe.NotForgotten, { reason: 'waiting' });
const status = await indexed.orderStatus('T-2');
await fails(indexed.confirmOrder('T-2', status.treeSize), scribe.Refused);
same([status.state, (await indexed.cancelOrder('T-2', status.treeSize)).state], ['requested', 'cancelled']);
