// The download of a signed result, with a real node: SCRIBE names the binary. `scribe verify` checks the files.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { verifyEvidence } from '../src/evidence.js';
import { connect, InvalidArgument } from '../src/index.js';

// One more than a part has.
const COUNT = 1001;
const BOUNDS = { time: '"at"', fromTime: '2026-03-01', until: new Date('2026-04-01'), fromIndex: 1, appendedSince: '1h', at: 500, limit: 2, oldestFirst: true };

describe('signed results with a real node', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, node, ledger, folder, file;
  const download = (...question) => ledger.unverified.downloadSignedResult(file, ...question);

  function verdict() {
    const printed = execFileSync(process.env.SCRIBE, ['verify', '--conclusive=false', file, '--vkey', node.vkey, '--output=json'], { encoding: 'utf8', stdio: 'pipe' });
    const { results, open } = JSON.parse(printed.trim().split('\n').at(-1));
    return [results, open];
  }

  function changeParts(t, changeUrl, changeText = String) {
    t.mock.restoreAll();
    t.mock.method(globalThis, 'fetch', async (url, options) => {
      const response = await real(changeUrl(url), options);
      return new Response(changeText(await response.text()), response);
    });
  }

  before(async () => {
    rig = new Rig();
    node = await rig.node();
    ledger = await connect(node.url, { vkey: node.vkey });
    await ledger.append('log', Array.from({ length: COUNT }, (_, n) => ({ n, at: '2026-03-02T09:30:00Z' })));
  });
  beforeEach(() => {
    folder = mkdtempSync(join(rig.directory, 'out-'));
    file = join(folder, 'result');
    writeFileSync(file, 'old', { mode: 0o600 });
  });
  after(() => rig.close());

  test('[SIGNED-1] [SIGNED-4] [SIGNED-6] each option; a private file stays private; the older verifier names the command', async () => {
    await download('log', ' n>3\n', BOUNDS);
    assert.deepEqual([verdict(), statSync(file).mode & 0o777], [[2, ['partial']], 0o600]);
    await download('', undefined, { fromIndex: 1e6, undecided: true });
    assert.deepEqual(verdict(), [0, ['partial', 'empty']]);
    for (const options of [{ countBy: 'n' }, { limt: 1 }]) await assert.rejects(download('log', '', options), InvalidArgument);
    await assert.rejects(ledger.unverified.downloadSignedResult(folder, 'log'), InvalidArgument);
    await assert.rejects(verifyEvidence([readFileSync(file)]), { name: 'NeedsNewerVersion', step: 'evidence', message: /`scribe verify FILE` does$/ });
  });

  test('[SIGNED-1] it continues at the next one after a failure', async (t) => {
    const several = await connect([`${node.url}/dying`, node.url], { vkey: node.vkey });
    changeParts(t, (url) => {
      if (/\/dying.*cursor/.test(url)) throw new TypeError('fetch failed');
      return url.replace('/dying', '');
    });
    const isDone = [];
    await several.unverified.downloadSignedResult(file, 'log', '', { progress: (done, total) => isDone.push(done === total) });
    assert.deepEqual([verdict(), isDone[0], isDone.at(-1)], [[COUNT, []], false, true]);
  });

  test('[SIGNED-2] [SIGNED-3] [SIGNED-4] a signal, another question, a broken file or a rejection leaves the old file', async (t) => {
    const abort = new AbortController();
    await assert.rejects(download('log', '', { signal: abort.signal, progress: () => abort.abort() }), { name: 'Unreachable' });
    for (const name of 'prefix filter time from until since appended_since at limit oldest_first undecided'.split(' ')) {
      changeParts(t, (url) => url.replace(new RegExp(`&${name}=[^&]*`), ''));
      await assert.rejects(download('log', 'n:1', { ...BOUNDS, undecided: true }), { step: 'question', message: new RegExp(`its ${name}`) });
    }
    for (const [gone, message] of [[/\{"end".*\n/, /not whole/], [/\{"result".*\n/, /not whole/], [/^.*\n/, /does not begin/]]) {
      changeParts(t, String, (text) => text.replace(gone, ''));
      await assert.rejects(download('log', 'n:1'), { name: 'UnexpectedAnswer', message });
    }
    changeParts(t, (url) => url.split('&cursor')[0]);
    await assert.rejects(download('log'), { name: 'UnexpectedAnswer', message: /does not lead/ });
    changeParts(t, (url) => `${url}&later=1`);
    await assert.rejects(download('log'), { name: 'Refused', code: 'unknown_parameter' });
    assert.deepEqual([readdirSync(folder), readFileSync(file, 'utf8')], [['result'], 'old']);
  });
});
