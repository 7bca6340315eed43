// Runs calls of the JavaScript client for the lying node: one JSON object a line, as ../README.md says.
import { createInterface } from 'node:readline';
import { connect } from '../../../../clients/js/src/index.js';

const options = ({ if_index: ifIndex, if_absent: ifAbsent, idempotency_key: idempotencyKey, by }) =>
  ({ ifIndex, ifAbsent, idempotencyKey, metadata: by && { by } });
const question = (call) =>
  ({ oldestFirst: call.oldest_first, described: call.described, who: call.who, fromTime: call.from_ms && new Date(call.from_ms), until: call.until_ms && new Date(call.until_ms) });
let ledger;

async function* run(call, result) {
  const { key, value, prefix, index, at, writes } = call, filter = call.who ? '' : call.filter;
  if (call.time_ms && call.call !== 'get') return Object.assign(result, { unsupported: true });
  switch (call.call) {
    case 'connect':
      ledger?.close();
      ledger = await connect(call.url, { vkey: call.vkey, policy: call.policy, pin: call.pin, token: call.token, deadlineMs: 0 });
      return;
    case 'get':
      return yield ledger.get(key, { index, at: call.time_ms ? new Date(call.time_ms) : at });
    case 'latest': {
      const { asOf, version, deleted } = await ledger.latest(key, { at });
      result.as_of = asOf;
      return yield version ?? deleted;
    }
    case 'keys':
      ({ asOf: result.as_of, keys: result.keys, answers: result.answers } = await ledger.keys(prefix, { at }));
      return;
    case 'versions':
      ({ asOf: result.as_of, indexes: result.indexes } = await ledger.versions(key, { at }));
      return;
    case 'checkpoint': {
      const { size, rootHash } = await ledger.checkpoint();
      return Object.assign(result, { as_of: size, root: Buffer.from(rootHash).toString('hex') });
    }
    case 'find': case 'find_complete': {
      const [from, until] = [call.from_ms, call.until_ms].map((ms) => ms && new Date(ms));
      const found = await ledger.find(prefix, call.field, value, { all: call.all, fromTime: from, until, complete: call.call === 'find_complete' });
      Object.assign(result, { as_of: found.asOf, unreadable: found.unreadable, erased: found.erased });
      return yield* found;
    }
    case 'query':
      for (let cursor; cursor !== null;) {
        const page = ledger.query(prefix, filter, { ...question(call), limit: call.page, cursor, onWarning() {} });
        yield* page;
        ({ cursor } = page);
        const { streams, sessions, coverage } = page.summary;
        Object.assign(result, { streams, sessions: sessions.map(({ name }) => name), logs: coverage?.logs });
      }
      return;
    case 'download':
      return await ledger.unverified.downloadSignedResult(call.path, prefix, filter, question(call));
    case 'events':
      return yield* await ledger.append(key, call.events);
    case 'history':
      return yield* ledger.history(key);
    case 'watch':
      return yield* ledger.watch({ prefix, fromIndex: call.from, untilNow: true, onErased: ({ entry }) => result.entries.push({ index: entry.index, value: null, erased_by: entry.erasure.index }) });
    case 'put':
      return yield ledger.put(key, value, options(call));
    case 'delete':
      return yield ledger.delete(key, options(call));
    case 'append':
      result.appended = (await ledger.put(key, value, { wait: 'appended' })).index;
      return;
    case 'put_many':
      return yield* ledger.putMany(writes.map((write) => ({ ...write, delete: write.value === undefined })));
    case 'transaction': {
      const transaction = ledger.transaction();
      for (const write of writes) {
        if (write.value) transaction.put(write.key, write.value, options(write));
        else transaction[write.check ? 'check' : 'delete'](write.key, options(write));
      }
      yield* await transaction.commit();
    }
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const result = { entries: [] };
  try {
    for await (const entry of run(JSON.parse(line), result)) {
      if (entry?.error) throw entry.error;
      if (!entry) continue;
      const { key, index, kind, time, author, treeSize, value, metadata, replayed } = entry;
      result.entries.push({
        key, index, kind, time_ms: time.getTime(), author, tree_size: treeSize, value: value && entry.text(), by: metadata?.by ?? null, replayed,
        event_ms: entry.eventTime?.getTime(), erased_by: entry.erasure?.index, roles: entry.roles,
      });
    }
  } catch (error) {
    Object.assign(result, { error: error.name, code: error.code, text: error.message });
  }
  console.log(JSON.stringify(result));
}
