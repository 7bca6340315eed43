// `append` behind proxies and gateways that pass an upload, but change or reject other requests. SCRIBE names the binary.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { Rig } from '../../../tests/rig/nodes.mjs';
import { connect, Erased, OutcomeUnknown, Unreachable } from '../src/index.js';

const page = (status) => () => new Response('<html>Rejected</html>', { status });
const problem = (type) => () => Response.json({ type, title: 'Forbidden', code: 'forbidden', status: 403 }, { status: 403 });
const byNode = problem('urn:scribe-ledger:problem:forbidden');

describe('append behind a gateway', { skip: !process.env.SCRIBE && 'SCRIBE does not name the binary', timeout: 180_000 }, () => {
  const real = fetch;
  let rig, url, vkey, direct;

  /** Decodes each path, as nginx does if proxy_pass has a path. A rule for a method and path prefix replaces the response. */
  async function behindGateway(t, options) {
    const rules = {}, asked = [], address = `${url}/gateway`;
    t.mock.method(globalThis, 'fetch', async (target, request) => {
      if (!target.startsWith(address)) return real(target, request);
      const rest = target.slice(address.length), name = `${request.method} ${rest}`;
      const forward = () => real(url + rest.replaceAll('%2F', '/').replaceAll('//', '/'), request);
      asked.push(name);
      const rule = rules[Object.keys(rules).find((prefix) => name.startsWith(prefix))];
      return rule ? rule(forward) : forward();
    });
    const takeWrites = () => asked.splice(0).filter((name) => /^(PUT|POST \/v1\/entries)/.test(name)).map((name) => name.split(' ')[0]);
    return { ledger: await connect(address, { vkey, ...options }), rules, asked, takeWrites };
  }

  const stored = async (key) => (await direct.versions(key)).indexes.toReversed();

  before(async () => {
    rig = new Rig();
    ({ url, vkey } = await rig.node());
    direct = await connect(url, { vkey });
  });
  after(() => rig.close());

  test('[WRITE-10] an event reaches its key in one put, and other calls keep their paths', async (t) => {
    const { ledger, asked, takeWrites } = await behindGateway(t);
    for (const key of ['/orders', 'audit/app', 'a/../b', '..', Uint8Array.of(0xfb, 0xff, 0x2f), 'k'.repeat(1024)]) {
      const [{ index }] = await ledger.append(key, ['a']);
      assert.deepEqual([await stored(key), takeWrites()], [[index], ['PUT']]);
    }
    await ledger.put('a b', '1');
    assert.deepEqual([asked, await stored('orders')], [['PUT /v1/keys/a%20b'], []]);
  });

  test("[WRITE-10] after a gateway's 4xx status, the event is uploaded under the same idempotency key", async (t) => {
    const { ledger, rules, takeWrites } = await behindGateway(t, { deadlineMs: 0 }), written = [];
    for (const [number, rule] of [...[400, 403, 404, 405, 414, 429].map(page), problem('about:blank')].entries()) {
      rules.PUT = rule;
      const options = { idempotencyKey: `call-${number}` };
      const [found] = await ledger.append('rejected/app', ['a'], options), [again] = await direct.append('rejected/app', ['a'], options);
      assert.deepEqual([takeWrites(), found.replayed, again.index], [['PUT', 'POST'], false, found.index]);
      written.push(found.index);
    }
    assert.deepEqual(await stored('rejected/app'), written);
  });

  test('[WRITE-10] [FRESH-2] the upload replays a put that was forwarded, even if the client has seen later entries since', async (t) => {
    const { ledger, rules } = await behindGateway(t);
    rules.PUT = async (forward) => {
      await (await forward()).text();
      await ledger.checkpoint();
      return page(403)();
    };
    const [{ index }] = await ledger.append('forwarded/app', ['a']);
    assert.deepEqual(await stored('forwarded/app'), [index]);
  });

  test("[WRITE-10] [ERROR-5] the outcome is unknown if the put may have been forwarded; a node's rejection is final", async (t) => {
    const { ledger, rules, takeWrites } = await behindGateway(t, { deadlineMs: 0 });
    rules['POST /v1/entries'] = byNode;
    for (const [rule, writes, outcome] of [[page(403), ['PUT', 'POST'], 'unknown'], [page(413), ['PUT', 'POST'], 'not_written'], [byNode, ['PUT'], 'not_written']]) {
      rules.PUT = rule;
      await assert.rejects(ledger.append('failed/app', ['a']), { name: 'Refused', code: 'forbidden', outcome });
      assert.deepEqual(takeWrites(), writes);
    }
  });

  test('[WRITE-10] [RETRY-3] Unreachable would say that a put which may have been forwarded wrote nothing', async (t) => {
    const { ledger, rules } = await behindGateway(t, { deadlineMs: 0 });
    rules.PUT = page(403);
    rules['POST /v1/entries'] = () => Promise.reject(new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } }));
    const error = await ledger.append('unreachable/app', ['a'], { idempotencyKey: 'mine' }).catch((failure) => failure);
    assert.deepEqual([error.constructor, error.idempotencyKey, error.cause.constructor], [OutcomeUnknown, 'mine', Unreachable]);
  });

  test('[WRITE-10] [ERASE-4] the request for an event that was erased before its receipt reaches its key', async (t) => {
    const { ledger, rules } = await behindGateway(t);
    rules['POST /v1/receipts'] = (forward) => direct.erase({ key: 'erased/app' }).then(forward);
    const error = await ledger.append('erased/app', ['a', 'b']).catch((failure) => failure);
    assert.deepEqual([error.constructor, error.entry?.key, error.outcome], [Erased, 'erased/app', 'written']);
  });
});
