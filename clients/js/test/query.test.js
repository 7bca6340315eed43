// `query`, with a real node: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect, Included, InvalidArgument } from '../src/index.js';
import { Groups } from '../src/pages.js';

const MARCH = { time: 'at', fromTime: '2026-03-01', until: new Date('2026-04-01') };
const EVENTS = [
  { user: 'ann', did: 'login', at: '2026-03-02T09:30:00Z' },
  { user: 'bob', did: 'login', at: '2026-03-03T00:00:00Z', org: { id: 1 } },
  { user: 'ann', did: 'refund', at: '2026-03-04 08:00:00' },
  { user: 'ann', did: 'login', at: '2026-04-01T00:00:00Z' },
  { user: 'ann', at: 'soon' },
  'no JSON',
  { user: 'ann', did: 'erased' },
  { user: 'ann', did: 'lost' },
];

async function collect(items, take = ({ index }) => index) {
  const found = [];
  for await (const item of items) found.push(take(item));
  return found;
}

const shortPages = (url) => url.replace(/limit=\d\d+/, 'limit=2');

describe('queries with a real node', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, ledger, written, at;

  /** Changes the address of each request for a page, and the page. */
  function changePages(t, changeUrl, changePage) {
    t.mock.restoreAll();
    t.mock.method(globalThis, 'fetch', async (url, options) => {
      if (!url.includes('/v1/query')) return real(url, options);
      const response = await real(changeUrl(url), options);
      if (!changePage) return response;
      const page = await response.json();
      await changePage(page);
      return Response.json(page);
    });
  }

  before(async () => {
    rig = new Rig();
    const { url, vkey } = await rig.node();
    ledger = await connect(url, { vkey });
    written = await ledger.append('log/a', EVENTS.slice(0, 1));
    // The ledger's time must differ between the first event and the others.
    await setTimeout(2);
    written.push(...await ledger.append('log/a', EVENTS.slice(1)));
    await ledger.put('log/ab', '{}');
    await ledger.erase({ key: 'log/a', index: written[6].index, tombstones: false });
    await ledger.erase({ key: 'log/a', index: written[7].index, ground: 'lost', tombstones: false });
    written.push(await ledger.delete('log/a'));
    at = written.map(({ index }) => index);
  });
  after(() => rig.close());

  test('[QUERY-1] [QUERY-2] each option, over several pages, verified or not', async (t) => {
    changePages(t, shortPages);
    for (const client of [ledger, ledger.unverified]) {
      for (const [filter, options, expected] of [
        ['user:ann', undefined, [4, 3, 2, 0]],
        ['user:ann', { oldestFirst: true, limit: 3 }, [0, 2, 3]],
        ['user:ann', { fromIndex: at[2], at: at[8] }, [4, 3, 2]],
        ['user:ann', { at: written[0].time }, [0]],
        ['user:ann', { appendedSince: written[1].time, fromTime: '24h' }, [4, 3, 2]],
        [undefined, { fromTime: written[0].time, until: written[1].time.toJSON().slice(0, -1) }, [0]],
        ['user:ann', MARCH, [2, 0]],
        ['user:ann', { limit: 0 }, []],
      ]) {
        assert.deepEqual(await collect(client.query('log/a', filter, options)), expected.map((n) => at[n]), JSON.stringify(options));
      }
      const contents = await collect(client.query('log/a', '', { limit: 4 }), ({ kind, value }) => `${kind} ${value?.length}`);
      assert.deepEqual(contents, ['delete undefined', 'put undefined', 'put undefined', 'put 7']);
      const reasons = await collect(client.query('log/a', 'user:ann', { ...MARCH, undecided: true }), ({ undecided }) => undecided);
      assert.deepEqual(reasons, ['lost', 'erased', 'unreadable', 'untimed']);
    }
    assert.deepEqual(await collect(ledger.query('log/a', '', { fromIndex: at[6], at: at[8] }), ({ erasure }) => erasure.ground), ['lost', 'request']);
  });

  test('[QUERY-1] [QUERY-3] [QUERY-5] [LIFE-1] a caller stops early, counts the rest, or aborts', async (t) => {
    changePages(t, shortPages);
    const seen = [], results = ledger.query('log/a', 'user:ann', { countBy: 'did', oldestFirst: true, progress: (done, total) => seen.push(total - done) });
    const { value: first } = await results.next();
    assert.ok(first instanceof Included);
    assert.deepEqual([first.text(), first.eventTime, seen.length], [written[0].text(), written[0].time, 1]);
    assert.deepEqual([results.summary.results, results.summary.open], [2, ['unproved', 'partial']]);
    const { results: count, groups, without, open } = await results.count();
    assert.deepEqual([count, [...groups], without, open, seen.at(-1)], [4, [['login', 2], ['refund', 1]], 1, ['unproved', 'undecided'], 0]);

    const march = ledger.query('log/a', 'user:ann', MARCH);
    assert.deepEqual(await collect(march, ({ eventTime }) => eventTime.getUTCDate()), [4, 2]);
    const { treeSize, asOfTime, sentences, ...summary } = march.summary;
    assert.ok(treeSize > at[8] && asOfTime <= new Date() && sentences[0].startsWith('2 events'));
    assert.deepEqual(summary, {
      results: 2, events: 5, erased: 1, lost: 1, unreadable: 1, untimed: 1, zoneless: 1, early: 0, ahead: 0, missingFields: [], groups: null, without: 0,
      fields: ['user', 'at'].map((name) => ({ name, events: 4, objects: 0 })), from: new Date(MARCH.fromTime), until: MARCH.until, open,
      erasedResults: 0, gaps: 0, reasons: ['undecided'], notes: [], zone: null, coverage: null, names: null, sessions: [],
    });

    const abort = new AbortController(), aborted = ledger.query('log/a', '', { signal: abort.signal });
    await aborted.next();
    abort.abort();
    await assert.rejects(aborted.next(), { name: 'Unreachable' });
  });

  test('[QUERY-4] [QUERY-8] [LIFE-3] a mistyped name is no clean zero; a wrong question is refused', async (t) => {
    const warn = t.mock.method(console, 'warn', () => {});
    for (const [prefix, filter, said, name] of [
      ['log/a', 'usr:ann', /No event has “usr”/, 'missing_field'],
      ['log/a', 'org:1', /it is an object/, 'missing_field'],
      ['log', '', /Nothing was written to log. Add a trailing/, 'empty'],
    ]) {
      warn.mock.resetCalls();
      for (const client of [ledger, ledger.unverified]) assert.deepEqual(await collect(client.query(prefix, filter)), []);
      assert.ok((await ledger.query(prefix, filter).count()).open.includes(name));
      assert.deepEqual(warn.mock.calls.map((call) => said.test(call.arguments[0])), [true, true, true]);
    }
    const onWarning = (text) => assert.fail(text);
    await assert.rejects(collect(ledger.query('log/a', '-usr:ann', { limit: 1, onWarning })), /No event read so far has “usr”/);
    await assert.rejects(collect(ledger.query('log/a', 'user:ann did!=login')), ({ code, filterAt }) => code === 'invalid_argument' && filterAt[0] >= 9);
    for (const options of [{ fromTime: 'yesterday' }, { fromTime: 5 }, { until: new Date(NaN) }, { fromTime: '2026-03-01', until: '2026-03-01' },
      { fromIndex: '2026-03-01' }, { at: '24h' }, { limit: -1 }, { complete: true }, { count_by: 'did' }, { oldestFirst: 'no' }]) {
      assert.throws(() => ledger.query('log/a', '', options), InvalidArgument);
    }
    assert.throws(() => ledger.query('log/a', { limit: 1 }), InvalidArgument);
  });

  test('[QUERY-2] [QUERY-7] [QUERY-8] a node that drops a bound, never ends, or is old', async (t) => {
    for (const [name, options] of [
      ['since', { fromIndex: at[1] }], ['at', { at: at[8] }], ['at', { at: written[0].time }], ['from', { fromTime: written[1].time }],
      ['until', { until: written[8].time }], ['appended_since', { appendedSince: written[1].time, time: 'at' }],
    ]) {
      changePages(t, (url) => url.replace(new RegExp(`&${name}=[^&]*`), ''));
      await assert.rejects(collect(ledger.query('log/a', '', options)), { step: 'question', message: /was not asked for/ });
    }
    let count = 0;
    for (const [change, name, message] of [
      [(page) => page.progress.done = 1, 'UnexpectedAnswer', /does not lead/],
      [(page) => page.progress.done = 1e9 + count++, 'UnexpectedAnswer', /does not lead/],
      [(page) => page.tree_size = 1e9 + count++, 'UnexpectedAnswer', /differs from the first/],
      [(page) => page.entries = Array(1001).fill(page.entries[0]), 'UnexpectedAnswer', /may have 1000 entries/],
    ]) {
      changePages(t, shortPages, change);
      await assert.rejects(collect(ledger.unverified.query('log/a', '', { countBy: 'did' })), { name, message });
    }
    changePages(t, (url) => url.replace('/v1/query', '/v1/later'));
    await assert.rejects(collect(ledger.query('log/a')), { name: 'Refused', code: 'no_such_path' });
  });

  test('[QUERY-5] pages of many values are added up, and one beyond a limit adds nothing', async (t) => {
    let count = 0, pages = 0;
    const values = (length, width) => Array.from({ length }, () => ({ value: String(count++).padEnd(width), count: 1 }));
    changePages(t, shortPages, (page) => {
      page.groups.values = [...values(6000, 1), { value: 'ann', count: 1 }];
      pages++;
    });
    const results = ledger.unverified.query('log/a', '', { countBy: 'did' });
    await collect(results);
    const { groups } = results.summary;
    assert.deepEqual([groups.size > 10_000, groups.size, groups.entries().next().value], [true, 6000 * pages + 1, ['ann', pages]]);

    const few = new Groups(3, 2 ** 20), first = values(2, 2 ** 18);
    few.add(first);
    few.add(first);
    assert.throws(() => few.add([...first, ...values(2, 1)]), { name: 'Refused', code: 'invalid_argument', message: /found 4 with/ });
    assert.throws(() => few.add(values(1, 2 ** 19 + 1)), { name: 'Refused', message: /found 3 with 1048577 bytes/ });
    assert.deepEqual([...few.sorted().values()], [2, 2]);
  });

  test('[QUERY-6] a value that is erased between page and receipt is counted, and no alarm', async (t) => {
    const [kept, gone] = await ledger.append('raced', [{ a: 1 }, { a: 1 }]);
    changePages(t, String, () => ledger.erase({ key: 'raced', index: gone.index, tombstones: false }));
    const results = ledger.query('raced', 'a:1');
    assert.deepEqual(await collect(results), [kept.index]);
    assert.deepEqual([results.summary.results, results.summary.erased, results.summary.open], [1, 1, ['unproved', 'undecided']]);
  });

  test('[QUERY-8] [QUERY-9] early and ahead of all pages, which must have them; the forms of time that logs use', async (t) => {
    await ledger.append('due', ['2999-01-02', 'soon', '2999-01-02', 'soon', '2999-01-03'].map((time) => ({ at: time })));
    changePages(t, shortPages);
    for (const from of ['2999-01-01 00:00:00,5 UTC', '2999-01-01 01:00:00.500 +01:00', '2998-12-31 23:00:00,500 -0100']) {
      const found = ledger.unverified.query('due', '', { time: 'at', fromTime: from });
      await collect(found);
      assert.deepEqual([found.summary.early, found.summary.ahead, found.summary.from], [2, 3, new Date('2999-01-01T00:00:00.500Z')]);
    }
    changePages(t, String, (page) => Object.assign(page.summary.counts, { early: undefined, ahead: undefined }));
    await assert.rejects(ledger.query('due', '', { time: 'at', fromTime: '2999-01-01' }).count(), { name: 'UnexpectedAnswer', message: /early/ });
  });
});
