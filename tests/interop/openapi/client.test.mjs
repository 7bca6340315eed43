// Uses openapi-fetch with the types of openapi-typescript. tsc checks this file against them.
import createClient from 'openapi-fetch';

/** @typedef {import('openapi-fetch').Client<import('./generated').paths>} Ledger */

/** @type {(found: unknown, expected: unknown) => void} */
function expect(found, expected) {
  if (found !== expected) throw new Error(`${expected} is due, found ${found}`);
}

/** @type {(baseUrl: string, token: string) => Promise<string | undefined>} */
export async function receipt(baseUrl, token) {
  /** @type {Ledger} */
  const ledger = createClient({ baseUrl, headers: { Authorization: `Bearer ${token}` } });
  const path = { key: 'typescript/order 7' };
  const stream = 'typescript/audit';

  const written = await ledger.PUT('/v1/keys/{key}', {
    params: { path, query: { wait: 'published' }, header: { 'Idempotency-Key': '7', 'Content-Type': 'text/plain' } },
    body: 'paid',
    // Without this, openapi-fetch sends each body as JSON.
    bodySerializer: (value) => value,
  });
  expect(written.response.status, 201);
  const stranger = await ledger.GET('/v1/keys/{key}', { params: { path }, headers: { Authorization: null } });
  expect(stranger.error?.code, 'unauthorized');
  // @ts-expect-error The description lists the values of `wait`.
  const wrong = await ledger.DELETE('/v1/keys/{key}', { params: { path, query: { wait: 'signed' } } });
  expect(wrong.error?.detail, 'wait is "signed", allowed are appended, published and archived');

  const appended = await ledger.POST('/v1/streams/{key}', {
    params: { path: { key: stream }, query: { keep_repeats: true } },
    body: { user: 'ann' },
  });
  expect(appended.data?.events, 1);
  const page = await ledger.GET('/v1/query', { params: { query: { prefix: stream, filter: 'user:ann', limit: 10 } } });
  expect(page.data?.entries.map((entry) => entry.value).join(), '{"user":"ann"}');
  const first = await ledger.GET('/v1/query', { params: { query: { prefix: 'typescript/', limit: 1 } } });
  const rest = await ledger.POST('/v1/query', {
    params: { query: { prefix: 'typescript/', cursor: first.data?.next ?? undefined } },
    headers: { 'Content-Type': 'text/plain' },
    body: first.data?.carry ?? '',
    bodySerializer: (value) => value,
  });
  expect(rest.data?.summary?.counts.results, 2);

  const params = { path, query: { index: written.data?.index } };
  return (await ledger.GET('/v1/keys/{key}/receipt', { params, parseAs: 'text' })).data;
}
