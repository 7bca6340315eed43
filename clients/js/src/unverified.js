// What is only the node's word.
import { splitValue } from './along.js';
import { fromHeader, fromMember, keyTarget, readable, target, toKey } from './bytes.js';
import { statusOf } from './erasing.js';
import { download } from './download.js';
import { exact, InvalidArgument, listOf, UnexpectedAnswer } from './errors.js';
import { findPages, toQuestion } from './find.js';
import { checkOptions } from './options.js';
import { query } from './query.js';
import { isMissing } from './requests.js';
import { follow } from './stream.js';
import { openWatch, WATCH_OPTIONS } from './watching.js';

export const WITHOUT_VALUE = 'this version came without its value: `get` it by its index';

/** A version of a key, as the node tells it. */
export class Version {
  constructor(fields) {
    Object.assign(this, fields);
  }

  /** The value as text. A delete has none: its text is empty. */
  text() {
    if (this.erasure || this.erasedBy) throw new InvalidArgument(`the value of entry ${this.index} is ${this.lost || this.erasure?.ground === 'lost' ? 'lost' : 'erased'}`);
    if (this.kind === 'put' && !this.value) throw new InvalidArgument(WITHOUT_VALUE);
    return new TextDecoder('utf-8', { ignoreBOM: true }).decode(this.value ?? new Uint8Array());
  }

  /** The value, parsed as JSON. Throws as `text` does, or if the value is not JSON. */
  json() {
    return JSON.parse(this.text());
  }
}

function fromEntry(entry, key) {
  return new Version({
    key: readable(fromMember(entry, 'key') ?? key ?? new Uint8Array()), index: exact(entry.index), kind: entry.kind,
    time: new Date(entry.timestamp_ms), value: fromMember(entry, 'value'), valueLength: entry.value_length,
    contentType: entry.content_type ?? null, metadata: entry.metadata ?? {}, author: entry.author ?? null,
    ...entry.erased_by !== undefined && entry.erased_by !== null && { value: null, erasedBy: exact(entry.erased_by) },
    ...entry.lost === true && { lost: true },
  });
}

/** "Nothing" is a code of the node, never a bare status 404, which a wrong address has, too. */
export async function orNull(promise) {
  try {
    return await promise;
  } catch (error) {
    if (isMissing(error)) return null;
    throw error;
  }
}

/** A version by the node's word, and the proof that came with it if `headers` ask for one. Null if there is no version. */
export function fetchVersion(requests, key, query, headers) {
  return orNull(requests.call(keyTarget(key, '', query), {
    missing: 'possible',
    headers,
    async read(answer) {
      const { proof, value } = splitValue(await answer.bytes(), answer.headers.get('scribe-proof-length'));
      const header = (name) => fromHeader(answer.headers.get(name) ?? '');
      if (!header('scribe-index')) throw new UnexpectedAnswer('the answer has no header Scribe-Index: is this a ledger node?');
      const metadata = [...answer.headers].filter(([name]) => name.startsWith('scribe-meta-'));
      const version = new Version({
        key: readable(key), index: exact(Number(header('scribe-index'))), kind: 'put', value, valueLength: value.length,
        time: new Date(Number(header('scribe-timestamp'))), contentType: header('content-type') || null,
        metadata: Object.fromEntries(metadata.map(([name, text]) => [name.slice(12), fromHeader(text)])),
      });
      return { version, proof };
    },
  }));
}

export class Unverified {
  #requests; #known;

  constructor(requests, known = () => 0) {
    this.#requests = requests;
    this.#known = known;
  }

  /** The value of a key, or null. `index` and `at` (a tree size or a Date) ask for older versions. */
  async get(key, options) {
    const { index, at, signal } = checkOptions(options, 'get', ['index', 'at', 'signal']);
    key = toKey(key);
    return (await fetchVersion(this.#requests.until(signal), key, { index, at }))?.version ?? null;
  }

  /** Keys and the index of their newest version, in byte order. */
  async *keys(options) {
    const { prefix, start, end, at, signal } = checkOptions(options, 'keys', ['prefix', 'start', 'end', 'at', 'signal']);
    for (let cursor = null; ;) {
      const page = await this.#requests.until(signal).call(target('/v1/keys', { prefix, start, end, at, cursor, limit: 1000 }));
      for (const entry of listOf(page, 'keys')) yield { key: readable(fromMember(entry, 'key')), index: exact(entry.index) };
      if (!(cursor = page.next)) return;
    }
  }

  /** The versions of a key, newest first, without their values. */
  async *history(key, options) {
    const { at, signal } = checkOptions(options, 'history', ['at', 'signal']), requests = this.#requests.until(signal);
    key = toKey(key);
    for (let cursor = null; ;) {
      const page = await orNull(requests.call(keyTarget(key, '/history', { at, cursor, limit: 1000 }), { missing: 'possible' }));
      for (const version of page ? listOf(page, 'versions') : []) yield fromEntry(version, key);
      if (!(cursor = page?.next)) return;
    }
  }

  /** The versions that match a filter, newest first. */
  query(prefix, filter, options) {
    return query(this.#requests, { read: fromEntry }, prefix, filter, options);
  }

  /**
   * Writes the result of a query to a file that the voters have signed. It is not verified: `scribe verify` does that.
   * The client checks only that the file has this question, and ends whole. After an error, `path` is as it was. Node and Deno only.
   */
  downloadSignedResult(path, prefix, filter, options) {
    return download(this.#requests, path, prefix, filter, options);
  }

  /** The versions whose field has this value, oldest event first. */
  async *find(prefix, field, value, options) {
    const { signal, ...period } = checkOptions(options, 'unverified.find', ['all', 'fromTime', 'until', 'signal']);
    for await (const { entries } of findPages(this.#requests.until(signal), toQuestion(prefix, field, value, period))) {
      for (const entry of entries) yield Object.assign(fromEntry(entry), { eventTime: new Date(entry.event_ms) });
    }
  }

  /** All entries in order, the ledger's own (`kind` is `system`) included, up to now. */
  async *entries(options) {
    const { fromIndex = 0, signal } = checkOptions(options, 'entries', ['fromIndex', 'signal']);
    for (let from = fromIndex; from !== null;) {
      const page = await this.#requests.until(signal).call(target('/v1/entries', { from, limit: 1000 }));
      for (const entry of listOf(page, 'entries')) yield fromEntry(entry);
      from = page.next;
    }
  }

  /** The erasure entries with their `state`, oldest first, as `GET /v1/erasures` has them. */
  async *erasures(options) {
    const { fromIndex = 0, action, signal } = checkOptions(options, 'erasures', ['fromIndex', 'action', 'signal']);
    for (let from = fromIndex; from !== null;) {
      const page = await this.#requests.until(signal).call(target('/v1/erasures', { from, action, limit: 1000 }));
      yield* listOf(page, 'erasures');
      from = page.next ?? null;
    }
  }

  /** One erasure entry, and who still has its bytes, as `GET /v1/erasures/{index}` has it. */
  async erasureStatus(index, options) {
    return statusOf(this.#requests.until(checkOptions(options, 'erasureStatus', ['signal']).signal), index);
  }

  /** Entries as they come. Values over 64 KiB and erased versions are left out. */
  watch(options) {
    return openWatch(this.#requests, options, WATCH_OPTIONS, this.#known(), async function* (watch) {
      for await (const batch of follow(watch)) {
        for (const version of batch.map((entry) => fromEntry(entry))) {
          if (version.erasedBy === undefined) yield version;
          watch.nextIndex = version.index + 1;
        }
      }
    });
  }
}
