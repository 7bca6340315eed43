// provider.mjs PORT REDIRECT_URI: oidc-provider with a new signing key, a client for the console, and one for a workload.
//
// Its clock is 55 s behind. So a token with a life of 1 s counts for 6 s at a node, which allows 60 s of difference.
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
// @ts-expect-error Only the lane installs it.
import Provider from 'oidc-provider';

const [port, redirect] = process.argv.slice(2), now = Date.now;
Date.now = () => now() - 55_000;
/** @type {Record<string, string[]>} */
const GROUPS = { ann: ['security'], bob: ['sales'], eve: ['security', 'support'] };
const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' });
let lifeSeconds = 600;

const provider = new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  clients: [
    { client_id: 'ledger-console', token_endpoint_auth_method: 'none', redirect_uris: [redirect] },
    { client_id: 'shop', client_secret: 'secret', grant_types: ['client_credentials'], response_types: [], redirect_uris: [] },
  ],
  claims: { groups: ['groups'] },
  conformIdTokenClaims: false,
  findAccount: (/** @type {unknown} */ _, /** @type {string} */ sub) => ({ accountId: sub, claims: () => ({ sub, groups: GROUPS[sub] }) }),
  clientBasedCORS: (/** @type {unknown} */ _, /** @type {string} */ origin) => origin === new URL(redirect).origin,
  ttl: { IdToken: () => lifeSeconds, ClientCredentials: () => lifeSeconds },
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: '', audience: 'ledger', accessTokenFormat: 'jwt' }) },
  },
});
const callback = provider.callback();
createServer((request, response) => {
  if (!request.url?.startsWith('/life/')) return callback(request, response);
  lifeSeconds = Number(request.url.slice(6));
  response.end();
}).listen(Number(port), '127.0.0.1', () => console.log('the provider listens'));
