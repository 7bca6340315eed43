// See ../run.py. Prints `ok` or the error for each call.
import { connect } from 'scribe-ledger';

async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

const CALLS = {
  put: (ledger, key) => ledger.put(key, 'a'),
  delete: (ledger, key) => ledger.delete(key),
  put_many: async (ledger, key) => (await all(ledger.putMany([{ key, value: 'a' }])))[0].receipt,
  'append one': (ledger, key) => ledger.append(key, ['a']),
  'append two': (ledger, key) => ledger.append(key, ['a', 'b']),
  get: (ledger, key) => ledger.get(key),
  latest: async (ledger, key) => (await ledger.latest(key)).version,
  history: async (ledger, key) => (await all(ledger.history(key))).length,
  async query(ledger, key) {
    const results = ledger.query(key, '', { limit: 1 });
    return (await all(results)).length && (await results.count()).results === 2;
  },
};

const ledgers = {};
for (const { url, call, key } of JSON.parse(process.env.CALLS)) {
  ledgers[url] ??= await connect(url, { vkey: process.env.LEDGER_VKEY, deadlineMs: 60_000 });
  try {
    console.log(await CALLS[call](ledgers[url], key) ? 'ok' : 'nothing was found');
  } catch (error) {
    console.log(JSON.stringify(String(error)));
  }
}
