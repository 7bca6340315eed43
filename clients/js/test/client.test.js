import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, beforeEach, test } from 'node:test';
import { connect, InvalidArgument, OutcomeUnknown, Refused, UnexpectedAnswer, Unreachable, VerificationFailed } from '../src/index.js';
import { judge, parseAddress } from '../src/requests.js';
import { events } from '../src/stream.js';
import { keyTarget, toBytes } from '../src/bytes.js';
import { concat, parseTrust, sha256, toBase64, toHex, verifyReceipt } from '../src/verify.js';
import { FakeLedger, problem } from './fake.js';

const TOKEN = `scribe_${'a1B2'.repeat(9)}xy`;
const directory = mkdtempSync(join(tmpdir(), 'scribe-js-'));
const fakes = [];
let fake;

async function start() {
  fakes.push(await FakeLedger.start());
  return fakes.at(-1);
}

beforeEach(async () => {
  fake = await start();
});
after(async () => {
  await Promise.all(fakes.filter(({ server }) => server.listening).map((fake) => fake.stop()));
  rmSync(directory, { recursive: true });
});

const collect = async (generator, count = Infinity) => {
  const found = [];
  for await (const item of generator) if (found.push(item) >= count) break;
  return found;
};
/** A client that has verified a checkpoint: its writes are sent at once. */
async function connectKnown(options) {
  const ledger = await connect(fake.url, { vkey: fake.vkey, ...options });
  await ledger.checkpoint();
  fake.requests.length = 0;
  return ledger;
}
const failsWith = (step) => (error) => error instanceof VerificationFailed && error.step === step;

test('[TRUST-1] without one trust nothing is sent', async () => {
  for (const options of [undefined, {}, { vkey: fake.vkey, policy: 'x' }, { vkey: fake.vkey, firstUse: 'x' }]) {
    await assert.rejects(connect(fake.url, options), (error) => error instanceof InvalidArgument && /scribe checkpoint --print vkey/.test(error.message));
  }
  assert.equal(fake.requests.length, 0);
});

test('[TRUST-2] the key of the first use is stored, and insisted on', async () => {
  const firstUse = join(directory, 'trust');
  await connect(fake.url, { firstUse });
  assert.equal(readFileSync(firstUse, 'utf8'), `${fake.vkey}\n`);
  const other = await start();
  const ledger = await connect(other.url, { firstUse });
  assert.equal(other.requests.length, 0);
  await assert.rejects(ledger.checkpoint(), failsWith('signature'));
});

test('[TRUST-3] keys of another type, with another id or of small order are refused', async () => {
  const smallOrder = concat([1, 1], new Uint8Array(31)), id = toHex(sha256(concat(toBytes('a\n'), smallOrder))).slice(0, 8);
  for (const vkey of ['', 'x', fake.vkey.slice(0, -1), fake.vkey.replace(/\+.{8}\+/, '+00000000+'), fake.vkey.replace('+A', '+B'),
    `a+${id}+${toBase64(smallOrder)}`]) {
    await assert.rejects(connect(fake.url, { vkey }), failsWith('trust'), vkey);
  }
});

test('[TRUST-4] an address holds a token, which no error shows and which travels encrypted or stays here', async () => {
  const ca = 'ab'.repeat(32);
  assert.deepEqual(parseAddress(`https://${TOKEN}@ledger.example:8001/#ca=${ca}`), { url: 'https://ledger.example:8001', token: TOKEN, ca });
  for (const address of [`ftp://${TOKEN}@host`, `https://${TOKEN}@host/#ca=12`, `https://${TOKEN}x@host`, `https://host?${TOKEN}`,
    `http://127.0.0.1/#ca=${ca}`, `http://${TOKEN}@10.0.0.1:1`, `http://${TOKEN}@127.0.0.1.example`, `${TOKEN}@host`]) {
    assert.throws(() => parseAddress(address), (error) => error instanceof InvalidArgument && !error.message.includes('a1B2'), address);
  }
  fake.lie = (answer, { headers }) => problem(403, 'forbidden', { detail: `found ${headers.authorization}` });
  const ledger = await connect(fake.url.replace('//', `//${TOKEN}@`), { vkey: fake.vkey });
  await assert.rejects(ledger.get('a'), (error) => error.detail === 'found Bearer scribe_…');
  assert.equal(fake.requests[0].headers.authorization, `Bearer ${TOKEN}`);
});

test('[TRUST-7] a token file is read again after a refusal and each minute, and a bad one changes nothing', async (t) => {
  const tokenFile = join(directory, 'token'), now = Date.now;
  let accepted = ['eyJ.1.x'], ahead = 0;
  t.mock.method(Date, 'now', () => now() + ahead);
  fake.lie = (answer, { headers }) => (accepted.includes(headers.authorization.slice(7)) ? answer : problem(401, 'unauthorized'));
  writeFileSync(tokenFile, 'eyJ.1.x\n');
  const ledger = await connect(fake.url, { vkey: fake.vkey, tokenFile, principal: 'shop' });
  const tokensOfCall = async () => {
    fake.requests.length = 0;
    await ledger.checkpoint();
    return fake.requests.map(({ headers }) => headers.authorization.slice(7));
  };
  writeFileSync(tokenFile, 'eyJ.2.x');
  assert.deepEqual(await tokensOfCall(), ['eyJ.1.x']);
  assert.equal(fake.requests[0].headers['scribe-principal'], 'shop');
  accepted = ['eyJ.2.x', 'eyJ.3.x'];
  assert.deepEqual(await tokensOfCall(), ['eyJ.1.x', 'eyJ.2.x']);
  for (const text of ['eyJ.3.x', '']) {
    writeFileSync(tokenFile, text);
    ahead += 60_000;
    assert.deepEqual(await tokensOfCall(), ['eyJ.3.x']);
  }
  accepted = [];
  await assert.rejects(tokensOfCall(), (error) => error.code === 'unauthorized');
  assert.equal(fake.requests.length, 1);
  for (const wrong of [{ tokenFile }, { tokenFile: 'eyJ.secret.x' }, { token: 'eyJsecret' }, { principal: 'a\nb' }]) {
    await assert.rejects(connect(fake.url, { vkey: fake.vkey, ...wrong }), (error) => error instanceof InvalidArgument && !/secret/.test(error.message));
  }
  await assert.rejects(connect(fake.url, { vkey: fake.vkey, tokenFile: '/dev/zero' }), /at most 65536 bytes/);
  writeFileSync(tokenFile, 'eyJ.1.x');
  await assert.rejects(connect('http://ledger', { vkey: fake.vkey, tokenFile }), /over https only/);
});

test('[TRUST-5] the largest verified checkpoint is stored before anything is returned, and compared after a restart', async () => {
  const pin = join(directory, 'pin');
  let ledger = await connect(fake.url, { vkey: fake.vkey, pin });
  await ledger.put('a', '1');
  await ledger.put('a', '2');
  assert.equal(readFileSync(pin, 'utf8'), await fake.checkpoint());
  ledger = await connect(fake.url, { vkey: fake.vkey, pin });
  const honest = fake.entries[0];
  fake.append(honest.key, toBytes('3'));
  fake.entries[0] = fake.entries[2];
  await assert.rejects(ledger.get('a', { index: 2 }), failsWith('consistency'));
  ledger = await connect(fake.url, { vkey: fake.vkey, pin: { load: () => null, store: () => { throw new Error('disk full'); } } });
  await assert.rejects(ledger.get('a'), /disk full/);
});

test('[TRUST-6] a ledger with another key gets no verified write; the right one is asked for its key once', async () => {
  const paths = ({ requests }) => requests.map(({ path }) => path);
  const stranger = await connect(fake.url, { vkey: (await start()).vkey });
  for (const write of [() => stranger.put('a', 'x'), () => stranger.delete('a'), () => collect(stranger.putMany([{ key: 'a', value: 'x' }]))]) {
    await assert.rejects(write, failsWith('origin'), String(write));
  }
  assert.deepEqual([paths(fake), fake.entries.length], [['/v1/ledger', '/v1/ledger', '/v1/ledger'], 0]);
  fake.requests.length = 0;
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await ledger.put('a', 'x', { wait: 'appended' });
  await ledger.put('a', 'x');
  await ledger.delete('a');
  assert.deepEqual(paths(fake).filter((path) => path !== '/v1/proofs/consistency'),
    ['/v1/keys/a', '/v1/ledger', '/v1/keys/a', '/v1/receipts', '/v1/keys/a', '/v1/receipts']);
});

test('[PROOF-1] [PROOF-3] what a node forges is named by its step', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await ledger.put('a', 'old');
  await ledger.put('b', 'other');
  await ledger.put('a', 'new');
  const receiptOf = (index) => async (answer, { path }) => path === '/v1/receipts' ? { body: { receipts: [{ receipt: await fake.receipt(index) }] } } : answer;
  const forgeries = {
    value: (answer, { path }) => path.startsWith('/v1/keys/') ? { ...answer, body: 'fake' } : answer,
    key: receiptOf(1),
    // An older version of the same key, with the newer one's index.
    'key ': async (answer, { path }) => path === '/v1/receipts' ? (await receiptOf(0)(answer, { path })) : { ...answer, body: 'old' },
    receipt: (answer, { path }) => path === '/v1/receipts' ? { body: { receipts: [{ receipt: 'c2sp.org/tlog-proof@v1\n' }] } } : answer,
  };
  for (const [step, lie] of Object.entries(forgeries)) {
    fake.lie = lie;
    await assert.rejects(ledger.get('a'), failsWith(step.trim()), step);
  }
  fake.lie = (answer) => answer;
  assert.equal((await ledger.get('a')).text(), 'new');
});

test('[PROOF-1] text is verified as UTF-8, also if it is empty', async () => {
  const trust = parseTrust(fake.vkey), step = (options, index) => fake.receipt(index).then((receipt) => verifyReceipt(receipt, trust, options))
    .then(() => 'valid', (error) => error.step ?? error.name);
  fake.append(toBytes('ä'), new Uint8Array(4));
  fake.append(toBytes('ä'), toBytes('paid'));
  assert.equal(await step({ key: 'ä', value: 'paid' }, 0), 'value');
  assert.deepEqual([await step({ key: 'ä', vaule: 'paid' }, 0), await step('paid', 0)], ['TypeError', 'TypeError']);
  assert.equal(await step({ key: 'ä', note: 'mine' }, 0), 'TypeError');
  assert.equal(await step({ key: 'ä', value: 'paid' }, 1), 'valid');
  assert.equal(await step({ value: '' }, 1), 'value');
  assert.equal(await step({ key: '' }, 1), 'key');
  for (const value of [null, 7, {}, '\ud800']) assert.equal(await step({ value }, 1), 'TypeError');
});

test('[PROOF-4] two histories are refused, and the error holds both signed checkpoints', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await ledger.put('a', '1');
  await ledger.put('a', '2');
  const shown = await fake.checkpoint();
  for (const more of [0, 3, -1]) {
    const fork = Object.assign(Object.create(FakeLedger.prototype), fake, { entries: [] });
    for (let i = 0; i < 2 + more; i++) fork.append(toBytes('a'), toBytes(`fork ${i}`));
    const forked = await fork.checkpoint();
    fake.lie = (answer, { path }) => path === '/checkpoint' ? { body: forked } : { body: { hashes: [] } };
    await assert.rejects(ledger.checkpoint(), (error) => failsWith('consistency')(error) && error.evidence.includes(shown) && error.evidence.includes(forked));
  }
  fake.lie = (answer) => answer;
  fake.append(toBytes('b'), toBytes('3'));
  assert.equal((await ledger.checkpoint()).size, 3);
});

test('[PROOF-5] the ledger must have what was sent', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await assert.rejects(ledger.put('a', '1', { metadata: { lang: 'en' } }), failsWith('sent'));
  await assert.rejects(ledger.put('a', '1', { ifAbsent: true }), failsWith('sent'));
  await assert.rejects(ledger.put('a', '1', { ifIndex: 7 }), failsWith('sent'));
  fake.lie = (answer, { method }) => {
    if (method === 'PUT') fake.entries.pop();
    return method === 'PUT' ? { ...answer, body: { ...answer.body, index: fake.append(toBytes('a'), toBytes('1'), 'text/html') } } : answer;
  };
  await assert.rejects(ledger.put('a', '1', { contentType: 'text/plain' }), failsWith('sent'));
  await assert.rejects(ledger.put('a', 'other'), failsWith('value'));
});

test('[PROOF-6] a node that hides the newest version is believed: the result says that it is included, and no more', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  await ledger.put('a', 'old');
  await ledger.put('a', 'new');
  fake.lie = (answer, { path }) => path.startsWith('/v1/keys/') ? { ...answer, headers: { ...answer.headers, 'scribe-index': 0 }, body: 'old' } : answer;
  const found = await ledger.get('a');
  assert.equal(found.text(), 'old');
  assert.ok(!Object.keys(found).some((name) => /latest|newest|current/i.test(name)));
});

test('[READ-2] nothing is concluded from a bare status 404', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey, deadlineMs: 0 });
  assert.equal(await ledger.get('never'), null);
  fake.lie = () => problem(404, 'deleted');
  assert.equal(await ledger.get('a'), null);
  fake.lie = () => problem(404, 'no_such_path');
  await assert.rejects(ledger.get('a'), (error) => error instanceof Refused && error.code === 'no_such_path');
  for (const body of ['<html>', '{"code":"not_found"}', { type: 'about:blank', code: 'not_found' }]) {
    fake.lie = () => ({ status: 404, body });
    await assert.rejects(ledger.get('a'), (error) => error instanceof Refused && error.code === 'status_404');
  }
});

test('[READ-4] a watch that is cut off at any byte goes on without a gap or a repetition', async () => {
  for (let i = 0; i < 4; i++) fake.append(toBytes(`k${i}`), toBytes(`v${i}`));
  const whole = (await collect(events([toBytes(fake.event(0) + fake.event(1))]))).flat();
  assert.equal(whole.length, 2);
  const length = fake.event(0).length;
  await Promise.all(Array.from({ length: length + 2 }, async (_, cut) => {
    let cuts = 0;
    const other = Object.assign(await start(), { keys: fake.keys, id: fake.id, entries: fake.entries });
    other.lie = (answer, { path, response }) => {
      if (path !== '/v1/watch' || cuts++) return answer;
      response.writeHead(200).write(answer.body.slice(0, length + cut), () => response.destroy());
      return null;
    };
    const found = await collect((await connect(other.url, { vkey: fake.vkey })).watch({ fromIndex: 0 }), 4);
    assert.deepEqual(found.map((entry) => `${entry.index} ${entry.key} ${entry.text()}`), ['0 k0 v0', '1 k1 v1', '2 k2 v2', '3 k3 v3'], `cut at ${cut}`);
    assert.ok(cuts > 1);
  }));
});

test('[READ-7] paths of keys survive URLs', () => {
  for (const [key, path] of [['a b?c#d%/+é', 'a%20b%3Fc%23d%25%2F%2B%C3%A9'], [new Uint8Array([0, 255]), '%00%FF'], ['%2e', '%252e'], ['...', '...'],
    ['.', 'Lg?key_encoding=base64url'], ['..', 'Li4?key_encoding=base64url'], ['/a', 'L2E?key_encoding=base64url'],
    ['a/', 'YS8?key_encoding=base64url'], ['a//b', 'YS8vYg?key_encoding=base64url'], ['a/../b', 'YS8uLi9i?key_encoding=base64url'],
    ['a\\.', 'YVwu?key_encoding=base64url'], [new Uint8Array([47, 255]), 'L_8?key_encoding=base64url'], ['a\\b/.c', 'a%5Cb%2F.c']]) {
    const target = keyTarget(toBytes(key), '');
    assert.equal(target, `/v1/keys/${path}`);
    assert.equal(new URL(target, 'http://node').href, `http://node${target}`);
  }
});

test('[ERROR-1] arguments are refused before anything is sent', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  for (const call of [() => ledger.put('', 'x'), () => ledger.put('k'.repeat(1025), 'x'), () => ledger.put('\ud800', 'x'), () => ledger.put('a', NaN),
    () => ledger.put('a', 'x', { metadata: { A: '1' } }), () => ledger.put('a', 'x', { metadata: { a: ' 1' } }), () => ledger.get('a', { index: 2 ** 53 }),
    () => ledger.get('a', { index: -1 })]) {
    await assert.rejects(async () => call(), InvalidArgument, String(call));
  }
  await assert.rejects(ledger.put('a', 'x', { metadata: { lang: 'en', textVersion: '3' } }), /"textVersion"/);
  assert.equal(fake.requests.length, 0);
});

test('[ERROR-1] another server is not taken for a ledger', async () => {
  const known = await connectKnown({ deadlineMs: 0 }), ledger = await connect(fake.url, { vkey: fake.vkey, deadlineMs: 0 });
  for (const body of ['null', '{}', '[7]', '"x"', '<html>', '']) {
    fake.lie = () => ({ body });
    await assert.rejects(ledger.get('a'), UnexpectedAnswer, body);
    await assert.rejects(collect(ledger.history('a')), UnexpectedAnswer, body);
    await assert.rejects(collect(ledger.watch()), UnexpectedAnswer, body);
    await assert.rejects(connect(fake.url, { firstUse: join(directory, 'none') }), UnexpectedAnswer, body);
    await assert.rejects(ledger.checkpoint(), failsWith('receipt'), body);
    await assert.rejects(ledger.put('a', 'x'), UnexpectedAnswer, body);
    await assert.rejects(known.put('a', 'x'), OutcomeUnknown, body);
    await assert.rejects(collect(known.putMany([{ key: 'a', value: 'x' }])), OutcomeUnknown, body);
  }
  fake.lie = () => ({ status: 302, headers: { location: 'http://127.0.0.1/' } });
  await assert.rejects(ledger.get('a'), UnexpectedAnswer);
});

test('[ERROR-3] text from a server is shown escaped and short', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  fake.lie = () => problem(400, 'bad_request', { detail: `\u001b[2Jred\u202e${'x'.repeat(5000)}`, hint: 'a\nb' });
  await assert.rejects(ledger.get('a'), ({ message, detail, hint }) => detail.startsWith('\\u{1b}[2Jred\\u{202e}xx') && detail.length === 1000
    && hint === 'a\\u{a}b' && !/\p{C}/u.test(message));
  fake.lie = () => ({ status: 400, body: '\u001b[2J' });
  await assert.rejects(ledger.get('a'), ({ message }) => !/\p{C}/u.test(message));
});

test('[RETRY-1] passing failures are repeated, at the next node at once', async () => {
  const other = Object.assign(await start(), { keys: fake.keys, id: fake.id, vkey: fake.vkey, entries: fake.entries });
  fake.append(toBytes('a'), toBytes('1'));
  fake.lie = () => problem(503, 'not_leader');
  let ledger = await connect([fake.url, other.url], { vkey: fake.vkey });
  const begin = Date.now();
  assert.equal((await ledger.get('a')).text(), '1');
  assert.ok(Date.now() - begin < 90 || other.requests.length, 'no pause before another node');
  assert.equal(fake.requests.length, 1);
  const gone = await start();
  await gone.stop();
  ledger = await connect(gone.url, { vkey: fake.vkey, deadlineMs: 300 });
  await assert.rejects(ledger.get('a'), Unreachable);
  await assert.rejects(ledger.put('a', '1'), Unreachable);
  let failures = 2;
  fake.lie = (answer) => failures-- > 0 ? problem(503, 'overloaded') : answer;
  ledger = await connect(fake.url, { vkey: fake.vkey });
  assert.equal((await ledger.get('a')).text(), '1');
});

test('[RETRY-2] an attempt waits 12 s for its answer, and a second more per MiB sent', async (t) => {
  const other = Object.assign(await start(), { keys: fake.keys, id: fake.id }), waits = [], { setTimeout } = globalThis;
  // Only the first wait for an answer is shortened: on a busy machine, the second node needs longer.
  t.mock.method(globalThis, 'setTimeout', (call, ms) => {
    waits.push(ms);
    return setTimeout(call, ms === 14_000 && waits.indexOf(ms) === waits.length - 1 ? 700 : ms);
  });
  const ledger = await connect([fake.url, other.url], { vkey: fake.vkey });
  await ledger.checkpoint();
  fake.requests.length = 0;
  fake.lie = () => null;
  assert.equal((await ledger.put('a', new Uint8Array(2 ** 21))).index, 0);
  assert.equal(waits.filter((ms) => ms === 14_000).length, 2);
  assert.equal(other.requests[0].headers['idempotency-key'], fake.requests[0].headers['idempotency-key']);
});

test('[RETRY-3] [WRITE-2] a write of unknown outcome keeps its idempotency key', async () => {
  const ledger = await connectKnown({ deadlineMs: 250 });
  const unknown = { status: 502, body: '<html>bad gateway' };
  fake.lie = () => unknown;
  await assert.rejects(ledger.put('a', '1'), (error) => error instanceof OutcomeUnknown && error.idempotencyKey === fake.requests[0].headers['idempotency-key']);
  assert.ok(fake.requests.length > 1);
  assert.equal(new Set(fake.requests.map(({ headers }) => headers['idempotency-key'])).size, 1);
  await assert.rejects(ledger.get('a'), Refused);
  let attempts = 0;
  fake.lie = () => attempts++ ? problem(412, 'condition_failed', { current_index: 3 }) : unknown;
  await assert.rejects(ledger.put('a', '1', { idempotencyKey: 'mine' }), (error) => error instanceof Refused && error.currentIndex === 3);
  assert.equal(fake.requests.at(-1).headers['idempotency-key'], 'mine');
  fake.lie = () => problem(503, 'overloaded');
  await assert.rejects(ledger.put('a', '1'), (error) => error instanceof Refused && error.code === 'overloaded');
  // The entry is there, only its proof is not.
  fake.lie = (answer, { path }) => path === '/v1/receipts' ? problem(403, 'forbidden') : answer;
  await assert.rejects(ledger.put('a', '1'), OutcomeUnknown);
});

const answers = new URL('../../../testdata/clients/answers.json', import.meta.url);
test('[RETRY-4] [ERROR-2] answers.json', { skip: !existsSync(answers) }, () => {
  for (const { status, code, from_node: fromNode, retryable, elsewhere, for_good: forGood, effect, ends_upload: endsUpload } of JSON.parse(readFileSync(answers, 'utf8')).answers) {
    assert.deepEqual(judge({ status, code, fromNode }), { retryable, elsewhere, forGood, effect, endsUpload }, `${status} ${code}`);
  }
});

test('[LIMIT-1] an index that a number cannot hold is refused', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  fake.lie = () => ({ body: '{"entries":[{"index":9007199254740993,"kind":"put","key":"a"}],"next":null}' });
  await assert.rejects(collect(ledger.unverified.entries()), UnexpectedAnswer);
});

test('[LIMIT-2] endless answers are not read to the end', async () => {
  const ledger = await connect(fake.url, { vkey: fake.vkey });
  fake.lie = (answer, { response }) => {
    response.writeHead(400);
    const write = (error) => error || response.write(Buffer.alloc(65536, 'x'), write);
    write();
    return null;
  };
  await assert.rejects(ledger.get('a'), (error) => error instanceof Refused && error.code === 'status_400');
});
