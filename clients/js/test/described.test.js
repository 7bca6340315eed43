// Described queries and their signed results, with a real node: SCRIBE names the binary.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect } from '../src/index.js';

const MARCH = { described: true, fromTime: '2026-03-01', until: '2026-04-01' };
const ANN = { at: '2026-03-02T08:00:00Z', user: 'ann', did: 'login' };
const EVENTS = {
  'log/app': [ANN, { ...ANN, user: 'bob' }, ANN, { ...ANN, at: '2026-04-01T00:00:00Z' }],
  'log/bank': [{ Posted: '3/4/2026 4:05 PM', User: 'ann' }],
  renamed: [ANN, { at: ANN.at, actor: 'ann' }],
  unknown: [ANN],
};

async function collect(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

const shortPages = (url) => url.replace(/limit=\d\d+/, 'limit=2');
const eachPage = (change) => async (text) => {
  const page = JSON.parse(text);
  await change(page);
  return JSON.stringify(page);
};

describe('described queries with a real node', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, node, ledger, file;
  const command = (...words) => execFileSync(process.env.SCRIBE, words, { env: { SCRIBE_SERVER: node.url }, encoding: 'utf8', stdio: 'pipe' });

  /** Changes each request for a page or a part, and its response. */
  function change(t, changeUrl, changeText = String) {
    t.mock.restoreAll();
    t.mock.method(globalThis, 'fetch', async (url, options) => {
      if (!/\/v1\/(query|evidence)/.test(url)) return real(url, options);
      const response = await real(changeUrl(url), options);
      return new Response(await changeText(await response.text()), response);
    });
  }

  before(async () => {
    rig = new Rig();
    node = await rig.node();
    file = join(rig.directory, 'result');
    ledger = await connect(node.url, { vkey: node.vkey });
    for (const [key, events] of Object.entries(EVENTS)) await ledger.append(key, events);
    for (const key of ['log/app', 'renamed', 'raced']) command('describe', key, '--time=at', '--who=user', '--what=did');
    command('describe', 'log/bank', '--time=Posted', '--format=%m/%d/%Y %I:%M %p', '--zone=America/New_York', '--who=User');
  });
  after(() => rig.close());

  test('[QUERY-12] times, roles and descriptions over several pages; a plain query sends and shows none of them', async (t) => {
    const urls = [];
    change(t, (url) => urls.push(url) && shortPages(url));
    const plain = ledger.query('log/', 'user:ann', { described: false });
    assert.deepEqual((await collect(plain)).map((one) => 'roles' in one), [false, false, false]);
    assert.ok(!('streams' in plain.summary) && !urls.join().includes('described'));
    const login = [new Date(ANN.at), { who: ['ann'], what: ['login'], object: [] }];
    const transfer = [new Date('2026-03-04T21:05:00Z'), { who: ['ann'], what: [], object: [] }];
    for (const client of [ledger, ledger.unverified]) {
      const results = client.query('log/', '@who:ann', MARCH);
      assert.deepEqual((await collect(results)).map(({ eventTime, roles }) => [eventTime, roles]), [transfer, login, login]);
      assert.deepEqual([results.summary.streams, results.summary.open], [JSON.parse(command('describe', 'log/', '--output=json')), ['unproved']]);
    }
    for (const options of [{ described: true, time: 'at' }, { described: 'yes' }, { describe: true }]) {
      assert.throws(() => ledger.query('log/', '', options), { name: 'InvalidArgument' });
    }
  });

  test('[QUERY-12] an erased version has no roles, although its page had them', async (t) => {
    const [gone] = await ledger.append('raced', [{ ...ANN, at: 'soon' }]);
    change(t, String, eachPage(() => ledger.erase({ key: 'raced', index: gone.index, tombstones: false })));
    const found = await collect(ledger.query('raced', '@who:ann', { ...MARCH, undecided: true, onWarning() {} }));
    assert.deepEqual(found.map(({ undecided, roles }) => [undecided, roles]), [['erased', { who: [], what: [], object: [] }]]);
  });

  test('[QUERY-14] a role that an event lacks is a missing field', async () => {
    const told = [], summary = await ledger.query('renamed', '@who:ann', { described: true, onWarning: (text) => told.push(text) }).count();
    assert.deepEqual([summary.missingFields, summary.open.includes('missing_field')], [['@who'], true]);
    assert.match(told.join(), /“@who” is missing in 1 of/);
  });

  test('[QUERY-13] descriptions or roles that are missing, change or repeat', async (t) => {
    let pages = 0;
    for (const [described, changePage, message] of [
      [true, (page) => delete page.streams, /no list "streams"/],
      [true, (page) => page.streams[0].time = `t${pages++}`, /first in its streams/],
      [true, (page) => page.streams.push(page.streams[0]), /two descriptions/],
      [true, (page) => page.streams.push(null), /no keys/],
      [true, (page) => delete page.entries[0].roles, /list of texts/],
      [true, (page) => page.entries[0].roles.who = [1], /list of texts/],
      [false, (page) => page.streams = [], /plain query has descriptions/],
    ]) {
      change(t, shortPages, eachPage(changePage));
      await assert.rejects(collect(ledger.unverified.query('log/', '', { described })), { name: 'UnexpectedAnswer', message });
    }
  });

  test('[QUERY-15] [SIGNED-7] a ledger without descriptions', async () => {
    const empty = await rig.node('--data-dir', 'empty', '--key-dir', 'empty-keys');
    const client = await connect(empty.url, { vkey: empty.vkey });
    const refused = { name: 'Refused', code: 'not_found', message: /no stream has a description/ };
    await assert.rejects(collect(client.query('log/', '', MARCH)), refused);
    await assert.rejects(client.unverified.downloadSignedResult(file, 'log/', '', MARCH), refused);
  });

  test('[SIGNED-7] the file has the rules that were requested', async (t) => {
    for (const [described, old, changed, name] of [
      [true, 'described=true', 'described=false', 'streams'],
      [false, 'proves=', 'described=true&proves=', 'streams'],
      [true, '"rules":3', '"rules":4', 'rules'],
      [true, '"sessions":', '"other":', 'sessions'],
      [true, '"rules":3', '"rules":3,"zone":null', 'zone'],
      [false, '"zone":', '"other":', 'zone'],
      [false, '"rules":3', '"rules":3,"sessions":[]', 'sessions'],
      [true, '"streams":', '"other":', 'streams'],
      [false, '"rules":3', '"rules":3,"streams":[]', 'streams'],
      [true, '"time":"@time"', '"time":null', 'time'],
    ]) {
      const replace = (text) => text.replace(old, changed);
      change(t, replace, replace);
      await assert.rejects(ledger.unverified.downloadSignedResult(file, 'log/', '', { described }), { step: 'question', message: new RegExp(`its ${name}`) });
    }
    assert.ok(!existsSync(file));
    t.mock.restoreAll();
    await ledger.unverified.downloadSignedResult(file, 'log/', '@who:ann', MARCH);
    const { results, open } = JSON.parse(command('verify', '--conclusive=false', file, '--vkey', node.vkey, '--output=json'));
    assert.deepEqual([results, open], [3, []]);
  });
});
