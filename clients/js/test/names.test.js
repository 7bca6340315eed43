// Names, sessions, coverage and zones, with a real node (SCRIBE names the binary) and with the pages of testdata/clients/pages.json.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect } from '../src/index.js';
import { filterWith } from '../src/names.js';
import { Pages } from '../src/pages.js';
import { problem } from './fake.js';

const [NAMES, PAGES, LOGS] = ['names', 'pages', 'logs'].map((name) => JSON.parse(readFileSync(new URL(`../../../testdata/clients/${name}.json`, import.meta.url))));
const PERIOD = { fromTime: '2026-03-01', until: '2026-03-15' };
const QUIET = { onWarning() {} };

const showSilence = (silence) => silence ? `${silence.first.toISOString().slice(0, 10)} ${silence.length}` : '';

/** Yields after each page. */
function* read(pages) {
  const found = new Pages({ hasGroups: false, isContinued: false, isDescribed: true });
  for (const [at, page] of pages.entries()) {
    const partial = at + 1 < pages.length, summary = { ...PAGES.summary, partial, ...page.in_summary };
    found.add({ ...PAGES.base, ...partial && { next: 'more', carry: 'sums' }, progress: { done: at + 1, total: 9 }, summary, ...page });
    yield found;
  }
}

test('[QUERY-6] [QUERY-18] [QUERY-20] unknown codes are passed on, and a lost result stays out of each later summary', () => {
  const steps = read(PAGES.valid);
  steps.next().value.erasedMeanwhile(true);
  const { results, lost, open, reasons, coverage, sentences } = steps.next().value.summary();
  assert.deepEqual([results, lost, open], [4, 1, ['unproved', 'missing_field', 'undecided', 'newer']]);
  assert.deepEqual([reasons, showSilence(coverage.logs[0].silence), sentences], [['newer'], '2026-06-01 10', ['5 events.', '', '\\u{1b}[2J']]);
});

test('[QUERY-7] [QUERY-19] [QUERY-21] [QUERY-22] pages that a client refuses', () => {
  const tooLong = { error: 'carry is limited', pages: [{ carry: 'x'.repeat(16 * 2 ** 20 + 1) }, {}] };
  for (const { pages, error } of [...PAGES.invalid, tooLong]) assert.throws(() => [...read(pages)], { name: 'UnexpectedAnswer', message: new RegExp(error) });
});

describe('names and coverage with a real node', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, node, ledger, file;
  const command = (...words) => execFileSync(process.env.SCRIBE, words, { env: { SCRIBE_SERVER: node.url }, encoding: 'utf8', stdio: 'pipe' });
  const download = (...question) => ledger.unverified.downloadSignedResult(file, ...question);

  function verdict() {
    const { results, open } = JSON.parse(command('verify', '--conclusive=false', file, '--vkey', node.vkey, '--output=json'));
    return [results, open];
  }

  function change(t, changeUrl, changeText = String) {
    t.mock.restoreAll();
    t.mock.method(globalThis, 'fetch', async (url, options) => {
      const response = await real(changeUrl(url), options);
      return new Response(changeText(await response.text()), response);
    });
  }

  before(async () => {
    rig = new Rig();
    node = await rig.node();
    file = join(rig.directory, 'result');
    ledger = await connect(node.url, { vkey: node.vkey });
    for (const { key, value } of LOGS) await ledger.put(key, value);
  });
  after(() => rig.close());

  test('[NAME-1] [QUERY-18] [QUERY-19] [QUERY-20] [QUERY-21] all ways to match a name', async () => {
    const ann = { who: 'ann', ...PERIOD, ...QUIET }, results = ledger.query('audit/', '', ann);
    const found = await Array.fromAsync(results), { names, sessions, reasons, open, coverage, asOfTime } = results.summary;
    assert.deepEqual(found.map(({ eventTime }) => eventTime.getUTCDate()), [10, 5, 3, 2, 1]);
    assert.deepEqual(names, {
      whole: 2, lastPart: 1, session: 1, text: 1, unlistedSessions: 0,
      actors: [{ value: 'Ops/ANN', count: 1 }, { value: 'ann', count: 2 }], mentions: [{ keys: 'audit/okta', field: 'target', count: 1 }],
    });
    assert.deepEqual([sessions, reasons, open], [[{ name: 'K1', openedBy: found.at(-1).index }], [], ['unproved']]);
    assert.deepEqual(coverage.logs.map((log) => [log.keys, log.results, log.events, log.others, showSilence(log.silence)]), [
      ['audit/auth', 1, 1, 0, '2026-03-06 9'], ['audit/aws', 3, 5, 0, '2026-03-03 7'], ['audit/okta', 1, 2, 1, '2026-03-04 11'], ['audit/quiet', 0, 0, 0, '2026-03-01 14'],
    ]);
    assert.ok(found[0].time <= asOfTime && asOfTime <= new Date());
    const payroll = ledger.query('audit/aws', 'user:role OR user:bob', { ...ann, who: ['ann', 'cy'], object: 'payroll' });
    assert.deepEqual(await Array.fromAsync(payroll, (one) => one.json().key), ['K1']);
  });

  test('[QUERY-3] [QUERY-5] [QUERY-18] any split into pages gives the same summary', async (t) => {
    const gone = await ledger.put('gapped/app', '{"at":"2026-03-02T10:00:00Z","user":"ann"}');
    await ledger.erase({ key: 'gapped/app', index: gone.index, tombstones: false });
    // At the ledger's end, each query would cover another time.
    const options = { who: 'ann', countBy: 'user', at: gone.index + 1, ...PERIOD, ...QUIET };
    const whole = await ledger.query('', '', options).count();
    let pagesBefore = Infinity;
    for (const size of [1, 2, 4]) {
      change(t, (url) => url.replace('limit=1000', `limit=${size}`));
      const progress = t.mock.fn(), results = ledger.query('', '', { ...options, progress });
      assert.deepEqual([(await Array.fromAsync(results)).length, results.summary], [6, whole]);
      assert.ok(progress.mock.callCount() > 1 && progress.mock.callCount() < pagesBefore);
      pagesBefore = progress.mock.callCount();
    }
    const { reasons, open, erased, gaps, coverage, names, groups, notes, sentences } = whole;
    assert.deepEqual([reasons, open], [['undecided', 'recorded_gap'], ['unproved', ...reasons]]);
    assert.deepEqual([erased, gaps, coverage.logs.at(-1).gaps, names.session, groups.get('ann')], [1, 1, 1, 1, 2]);
    assert.ok(notes.some(({ code, key }) => code === 'undescribed' && key === 'gapped/new') && coverage.logs[0].silence);
    assert.match(sentences[0], /^6 events/);
  });

  test('[QUERY-10] [QUERY-18] [QUERY-20] a query that is continued from a cursor is partial, but has the reasons of all pages', async () => {
    const ann = { who: 'ann', ...PERIOD, ...QUIET }, first = ledger.query('audit/', '', { ...ann, limit: 2 });
    assert.deepEqual([(await Array.fromAsync(first)).length, first.summary.reasons], [2, null]);
    const rest = await ledger.query('audit/', '', { ...ann, cursor: first.cursor }).count();
    assert.deepEqual([rest.results, rest.open, rest.reasons], [3, ['unproved', 'partial'], []]);
    assert.ok(![first.summary, rest].flatMap((part) => part.coverage.logs).some(({ silence }) => silence));
  });

  test('[NAME-2] [NAME-3] the command builds the same text', async () => {
    assert.deepEqual(NAMES.map(({ name }) => filterWith([['who', name]], '')), NAMES.map(({ written }) => `@who:${written}`));
    const who = NAMES.map(({ name }) => name), text = ' a:")" OR (b:1)\n', theirs = `${file}.theirs`;
    await download('audit/', text, { who, object: 'payroll' });
    command('query', 'audit/', text, ...who.map((name) => `--who=${name}`), '--object=payroll', '--out', theirs);
    assert.equal(...[file, theirs].map((path) => JSON.parse(readFileSync(path, 'utf8').split('\n')[0]).filter));
  });

  test('[NAME-1] [NAME-2] [QUERY-17] nothing widens a question by mistake', () => {
    for (const [text, options, message] of [
      ...['', ' \t', null, 7, ['ann', undefined], Array(1), '\ud800'].map((who) => ['', { who }, /not blank/]),
      ['', { object: [] }, /no names/],
      ['', { who: 'svc-*' }, /cannot contain/],
      ['a:1) OR (b:2', { who: 'ann' }, /closes a parenthesis/],
      [String.raw`a:"\\") OR (b:"2"`, { who: 'ann' }, /closes a parenthesis/],
      ['', { who: 'ann', time: 'at' }, /time and who/],
      ['', { zone: 'UTC' }, /requires time/],
      ['', { zone: 'UTC', described: true }, /requires time/],
    ]) {
      assert.throws(() => ledger.query('audit/', text, options), { name: 'InvalidArgument', message });
    }
  });

  test('[QUERY-17] [SIGNED-2] a time without a zone is undecided near an edge, unless the query names one', async (t) => {
    const count = (zone) => ledger.query('local', '', { time: 'at', zone, ...PERIOD, ...QUIET }).count();
    for (const [zone, ...expected] of [[undefined, 0, 1, undefined], ['europe/berlin', 0, 0, 'Europe/Berlin'], ['-02:00', 1, 0, '-02:00']]) {
      const summary = await count(zone);
      assert.deepEqual([summary.results, summary.untimed, summary.zone?.name], expected);
      await download('local', '', { time: 'at', zone, ...PERIOD });
      assert.deepEqual(verdict(), [summary.results, summary.reasons]);
    }
    for (const changed of ['&zone=Asia%2FTokyo', '']) {
      change(t, (url) => url.replace('&zone=UTC', changed));
      await assert.rejects(count('UTC'), { name: 'UnexpectedAnswer', message: /another zone/ });
      await assert.rejects(download('local', '', { time: 'at', zone: 'UTC' }), { step: 'question', message: /its zone/ });
    }
  });

  test('[SIGNED-1] [SIGNED-2] [SIGNED-3] a file with limit 0 has no event, and covers all leaves', async (t) => {
    const options = { who: 'ann', limit: 0, ...PERIOD };
    await download('audit/', '', options);
    assert.deepEqual([verdict(), readFileSync(file, 'utf8').includes('{"entry"')], [[5, []], false]);
    change(t, String, (text) => text.replace(/\{"result".*\n/, ''));
    await assert.rejects(download('audit/', '', options), { name: 'UnexpectedAnswer', message: /not whole/ });
    change(t, (url) => url.replace('&limit=0', ''));
    await assert.rejects(download('audit/', '', options), { step: 'question', message: /its limit/ });
  });

  test('[QUERY-16] older rules give no result and no file', async (t) => {
    const older = { name: 'VerificationFailed', message: /its rules/ }, path = `${file}.older`;
    change(t, String, (text) => text.replace('"as_of_ms"', '"other"'));
    await assert.rejects(ledger.query('audit/', '', { who: 'ann' }).next(), { name: 'UnexpectedAnswer', message: /as_of_ms/ });
    for (const described of [false, true]) {
      change(t, String, (text) => text.replace('"rules":3', `"rules":${described ? 2 : 1}`));
      await assert.rejects(ledger.unverified.downloadSignedResult(path, 'audit/', '', { described }), older);
    }
    assert.ok(!existsSync(path));
  });

  test('[QUERY-21] [QUERY-22] the client waits while the node collects sessions, and repeats a POST with its carry', async (t) => {
    let requests = 0;
    const { body, ...overloaded } = problem(429, 'overloaded');
    t.mock.method(globalThis, 'fetch', async (url, options) => ++requests % 3 ? new Response(JSON.stringify(body), overloaded) : real(url.replace('limit=1000', 'limit=3'), options));
    const results = ledger.unverified.query('audit/', '', { who: 'ann', ...PERIOD, ...QUIET });
    assert.deepEqual([(await Array.fromAsync(results)).length, results.summary.results], [5, 5]);
    await download('audit/', '', { who: 'ann', ...PERIOD });
    assert.deepEqual([verdict(), requests >= 9], [[5, []], true]);
  });
});
