// Runs the console's pages for the lying node: one JSON object a line, as ../README.md says. A result is what a page
// shows beside a green verdict. Nothing is drawn, so a few objects stand in for the browser.
import { createInterface } from 'node:readline';

const UI = new URL('../../../../crates/scribe-http/ui/', import.meta.url);
const storage = (items = new Map()) =>
  ({ getItem: (name) => items.get(name) ?? null, setItem: (name, text) => items.set(name, text), removeItem: (name) => items.delete(name) });
const realFetch = fetch, profiles = new Map();
let address, app;
Object.assign(globalThis, {
  document: { createTreeWalker: () => ({}) },
  fetch: (url, options) => realFetch(`${address}/${url.href.slice(BASE.href.length)}`, options),
});
const load = (path) => import(new URL(path, UI));
const { BASE, get, link, token } = await load('lib/api.js');
const { remember, trust, useKey } = await load('lib/trust.js');
const { latest } = await load('lib/answers.js');
const { textOf } = await load('lib/keys.js');
const { Key } = await load('pages/key.js');
const { Keys } = await load('pages/keys.js');

const failed = (error) => ({ error: error?.name === 'NeedsNewerVersion' ? error.name : 'VerificationFailed', text: error?.message });
/** The first value in the template of a verdict or a note is its kind. */
const isGreen = (template) => template.values[0] === 'good';

async function connect({ url, vkey, pin, token: secret }) {
  address = url;
  if (!pin || !profiles.has(pin)) profiles.set(pin, storage());
  Object.assign(globalThis, { localStorage: profiles.get(pin), sessionStorage: storage() });
  token.set(secret);
  app = { refresh() {}, ledger: await get('v1/ledger') };
  Object.assign(trust, { origin: null, changed() {} });
  await remember(app.ledger);
  await useKey(vkey, app.ledger);
  return {};
}

async function keyPage({ key, index }) {
  const page = Object.assign(new Key(app), { key, wanted: index });
  await page.load(true);
  const error = page.history.error ?? page.entry.error;
  if (error) return ['not_found', 'deleted'].includes(error.code) ? {} : failed(error);
  // The page would go on with `latest`, which is a call of its own here.
  page.proof.latest = {};
  await page.proof.check();
  const { proof } = page, { bytes } = page.entry.value;
  if (!proof.result || !isGreen(proof.verdict())) return failed(proof.error ?? proof.result.failed);
  if (proof.entry.erasure) return { error: 'Erased' };
  const { kind, timeMs, author, treeSize, metadata } = proof.entry;
  const entry = { key, index: proof.index, kind, time_ms: timeMs, author, tree_size: treeSize, by: metadata?.get('by') ?? null };
  return { entries: bytes ? [{ ...entry, value: textOf(bytes) }] : [] };
}

async function keysPage({ prefix, at, time_ms: ms }) {
  const page = Object.assign(new Keys(app), { folder: prefix, at: ms ? new Date(ms).toISOString() : at?.toString() });
  await page.load([[]]);
  if (page.found.error || !await page.prove() || !isGreen(page.proved())) return failed(page.found.error ?? page.proof.error);
  const { keys, prefixes } = page.found.value, names = (rows) => rows.map(({ bytes }) => textOf(bytes));
  return { as_of: page.proof.value.at, keys: names(keys), folders: names(prefixes) };
}

async function run(call) {
  const isNow = call.at === undefined && call.time_ms === undefined;
  // A slow response makes the console read stale data until the node is ready again.
  link.stale = false;
  // After a false consistency proof, the console reports a fork until the page is loaded again.
  if (trust.state === 'fork') trust.state = 'unknown';
  if (call.call === 'connect') return connect(call);
  if (call.call === 'get' && isNow) return keyPage(call);
  if (call.call === 'keys') return keysPage(call);
  if (call.call !== 'latest' || !isNow) return { unsupported: true };
  const { at, index, kind } = await latest(app, call.key);
  return { as_of: at, entries: kind ? [{ key: call.key, index, kind, value: null }] : [] };
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await run(JSON.parse(line)).catch(failed)));
}
