// A client that returns only what it verified.
import { linkOf } from './along.js';
import { compareBytes, endOf, HISTORY, LATEST, LIST, verifyAnswer } from './answer.js';
import { fromMember, keyTarget, readable, target, toBytes, toFields, toHeader, toKey, toMember } from './bytes.js';
import { order, toErasure, toIndex, waitDone } from './erasing.js';
import { provedErasure } from './erasure.js';
import { Erased, exact, InvalidArgument, listOf, OutcomeUnknown, parse, Refused, show, UnexpectedAnswer, Unreachable, VerificationFailed } from './errors.js';
import { endedAt, EVENT, keyEncodingOf, KNOWN_AT_PUT, needsUpload, toValues } from './events.js';
import { covers, summaryOf, verifyEvidence } from './evidence.js';
import { parsePath, readField, TIME_END } from './field.js';
import { builtin } from './files.js';
import { evidenceParts, findPages, sortResults, toQuestion } from './find.js';
import { decideOrder, forget, orderStatus, planForget } from './forget.js';
import { BUNDLE_LENGTH_MAX, bundlePath, verifyBundle, WIDTH } from './leaves.js';
import { checkCondition, checkOptions, checkWait, isRecord, wrong } from './options.js';
import { label, newProgress, withOutcome } from './outcome.js';
import { query } from './query.js';
import { DOUBTED, Failure, notMissing, refusal } from './requests.js';
import { follow, gathered, lines } from './stream.js';
import { Transaction } from './transaction.js';
import { fetchVersion, Unverified, Version, WITHOUT_VALUE } from './unverified.js';
import { checkItems, encodeValue, toMetadata } from './values.js';
import { concat, NeedsNewerVersion, parseLeaf, parseReceipt, restore, showKey, toHex, verifyCheckpoint, verifyConsistency, verifyReceipt } from './verify.js';
import { openWatch, WATCH_OPTIONS } from './watching.js';

const PART_LENGTH_MAX = 1024 * 1024;
const BATCH_MAX = 1000;
/** How many accepted checkpoints the client remembers. */
const ACCEPTED_MAX = 64;
const RECEIPT_LENGTH_MAX = 192 * 1024;
/** No ledger can be configured to take longer values. A longer line would end an upload. */
const VALUE_LENGTH_MAX = 32 * 1024 * 1024;

/** A version that is in the ledger. It need not be the key's latest. */
export class Included extends Version {
  /** Writes the value to `path` and the receipt to `path.tlog-proof`: `scribe verify` takes both, without any ledger. */
  async save(path) {
    if (!this.value) throw new InvalidArgument(WITHOUT_VALUE);
    const { writeFile } = builtin('node:fs/promises');
    await writeFile(path, this.value);
    await writeFile(`${path}.tlog-proof`, this.receipt);
  }
}

function toIncluded(found, receipt, value, replayed = false) {
  return new Included({
    key: readable(found.key), index: exact(found.index), kind: found.kind, time: new Date(found.timeMs), value: value ?? null,
    contentType: found.contentType, metadata: found.metadata && Object.fromEntries(found.metadata), author: found.author,
    previous: found.prev, treeSize: found.treeSize, origin: found.origin, cosigners: found.cosigners, receipt: restore(receipt), replayed,
  });
}

/** A write that is in the ledger by the node's word. */
export class Appended {
  #verify;

  constructor(fields, verify) {
    Object.assign(this, fields);
    this.#verify = verify;
  }

  /** Waits until a signed checkpoint covers the entry, and verifies that it is the one that was sent. */
  async verify(options) {
    return this.#verify(checkOptions(options, 'verify', ['signal']).signal);
  }
}

function check(holds, step, message, evidence) {
  if (!holds) throw new VerificationFailed(step, message, evidence);
}

/** Identifies the tree of a checkpoint. Notes with different cosignatures can describe the same tree. */
const treeOf = ({ origin, size, rootHash }) => `${size} ${toHex(rootHash)} ${origin}`;

const hashesOf = (proof) => listOf(proof, 'hashes').map((hash) => Uint8Array.from(String(hash).match(/../g) ?? [], (byte) => parseInt(byte, 16)));

/** Refuses an entry that a read at this tree size or time does not see. */
function checkAt({ index, time, receipt }, at) {
  if (at === undefined || at === null) return;
  const text = at instanceof Date || typeof at === 'number' ? at : readable(toBytes(at, 'at'));
  const isBefore = /^\d+$/.test(text) ? index < Number(text) : time <= new Date(text);
  check(isBefore, 'question', `the node sent entry ${index}, which a read at ${show(text)} does not see`, receipt);
}

/** The part in which the ledger's entry differs from what was sent; undefined if there is none. Key and value are the same. */
function difference(found, { isDelete, contentType, metadata, ifAbsent, ifIndex }, told) {
  // Of an erased value, only the leaf is left.
  const isBare = isDelete || !found.metadata;
  const pairs = (metadata) => JSON.stringify(Object.entries(metadata).sort(([a], [b]) => a < b ? -1 : 1));
  const parts = {
    kind: found.kind === (isDelete ? 'delete' : 'put'),
    hash: toHex(found.leafHash) === told.leaf_hash,
    // A node may fill in HTTP's default type.
    'content type': isBare || [contentType || '', contentType || 'application/octet-stream'].includes(found.contentType),
    metadata: isBare || pairs(Object.fromEntries(found.metadata)) === pairs(metadata),
    'previous version': ifIndex === undefined ? !ifAbsent || found.prev !== undefined : found.prev === ifIndex,
  };
  return Object.keys(parts).find((part) => !parts[part]);
}

/** Throws the first `Erased` among verified versions. */
function withValues(results) {
  const erased = results.find((result) => result instanceof Erased);
  if (erased) throw erased;
  return results;
}

/** The version of a result, whether it is erased or not. */
const entryOf = (result) => result instanceof Erased ? result.entry : result;

/** The erasure that a refusal names. Without one, the node's word that a value is erased is no answer. */
function erasureIn(error) {
  if (error.code !== 'erased') throw error;
  check(Number.isSafeInteger(error.erasedBy), 'erasure', 'the node says that a value is erased, and names no erasure');
  return error.erasedBy;
}

/** What a write returns if its entry is appended, but cannot be verified now. */
async function settle(verified, idempotencyKey, index) {
  try {
    return await verified;
  } catch (error) {
    if (!error.witnessMayBeAway && (error instanceof VerificationFailed || error instanceof Erased)) throw error;
    const message = `the entry was appended, but could not be verified: ${error.message}`;
    const advice = error.code === 'forbidden' ? ". Do not send it again: ask for the right to read the key, or write with wait: 'appended'" : '';
    throw new OutcomeUnknown(message + advice, { idempotencyKey, index, cause: error });
  }
}

/** Adds to the error of a part's proof that the part behind it was sent. */
function tellSentAhead(error) {
  const { message, stack } = error;
  error.message = `${message}; the next part of the writes was sent ahead, and may be appended too`;
  error.stack = stack?.replace(message, () => error.message);
  return error;
}

let hasWarnedOfUnreadUpload = false;

function warnOfUnreadUpload() {
  if (!hasWarnedOfUnreadUpload) console.warn('scribe-ledger: putMany has sent nothing yet; hint: it sends while you iterate over its results with `for await`');
  hasWarnedOfUnreadUpload = true;
}

/** A line of an upload. */
function toLine(write) {
  checkOptions(write ?? null, 'a write of putMany', ['key', 'value', 'contentType', 'metadata', 'idempotencyKey', 'delete']);
  const isDelete = Boolean(write.delete), { idempotencyKey, mayBeRepeat } = newProgress(write.idempotencyKey);
  const key = toKey(write.key), metadata = toMetadata(write.metadata), { value, contentType } = isDelete ? {} : encodeValue(write.value, write.contentType);
  if (isDelete && (write.value || Object.keys(metadata).length)) {
    throw wrong('a delete has no value and no metadata', write.value || metadata, 'leave them out, or leave out delete');
  }
  if (value?.length > VALUE_LENGTH_MAX) {
    throw new InvalidArgument(`the value of ${showKey(key)} has ${value.length} bytes, a ledger takes ${VALUE_LENGTH_MAX} at most`);
  }
  const sent = { isDelete, contentType, metadata, isNew: write[EVENT] ?? !mayBeRepeat, isEvent: EVENT in write, knownAtPut: write[KNOWN_AT_PUT] };
  return keyed({ key, value, sent, fields: { ...toFields(key, value, contentType, metadata), ...isDelete && { delete: true } } }, idempotencyKey);
}

/** Makes a line ready to be sent under this idempotency key. */
function keyed(line, idempotencyKey) {
  const bytes = new TextEncoder().encode(`${JSON.stringify({ ...line.fields, idempotency_key: idempotencyKey })}\n`);
  return Object.assign(line, { idempotencyKey, bytes, told: undefined, refused: undefined });
}

/**
 * A node may refuse a line, append later ones, and lose its response. The next attempt appends the refused line after them.
 * Returns the lines that must be appended once more, so that the last version of each key stays the latest.
 */
function reopenOvertaken(part) {
  const newest = new Map();
  return part.filter(({ key, sent, told }) => {
    if (!sent.isNew || sent.isEvent || told.error) return false;
    const isOvertaken = told.index < newest.get(toHex(key));
    newest.set(toHex(key), isOvertaken ? Infinity : told.index);
    return isOvertaken;
  }).map((line) => keyed(line, crypto.randomUUID()));
}

/** The keys that a node names for its ledger, the owners' first. */
export async function keysOfLedger(requests) {
  const ledger = await requests.call('/v1/ledger'), keys = listOf(ledger, 'verifier_keys');
  return [...listOf({ owner_keys: [], ...ledger }, 'owner_keys'), ...keys];
}

export class Ledger {
  #requests; #trust; #store; #pinned; #turn = Promise.resolve();
  /**
   * The trees of the last accepted checkpoints, oldest first. Each is a prefix of the pinned tree, and the pin only moves to a
   * tree that extends it, so none needs a second proof. Any other checkpoint must be compared with the pin itself: two trees
   * can both extend an older accepted one and still diverge from each other.
   */
  #accepted = new Set();
  /** The size up to the newest write that returned without a proof. */
  #acknowledged = 0;
  /** The leaves that were verified last. */
  #bundle = { first: 0, leaves: [] };
  /** The erasure entry that was verified last: one covers many entries. */
  #lastErasure;
  /** A busy ledger's newest checkpoint is never archived yet, so an earlier one waits until it is. */
  #candidate; #archivedSize = 0;

  constructor(requests, trust, store, pinned) {
    this.#requests = requests;
    this.#trust = trust;
    this.#store = store;
    this.#pinned = this.#candidate = pinned;
    /** What is only the node's word. */
    this.unverified = new Unverified(requests, () => this.#known());
  }

  /** How many entries the ledger has at least. Nothing older is "latest", "now" or a new write. */
  #known() {
    return Math.max(this.#pinned?.size ?? 0, this.#acknowledged);
  }

  /** The header that asks for receipts, and for the consistency proof from the remembered checkpoint. */
  #askProof() {
    return { 'scribe-prove': String(this.#pinned?.size ?? 0) };
  }

  /** Ends all calls and watches with `Unreachable`, and writes that were sent with `OutcomeUnknown`. Later calls fail, too. */
  close() {
    this.#requests.close();
  }

  /** The value that the node calls the key's current one, verified; null if the node says that there is none. */
  async get(key, options) {
    const { index, at, signal } = checkOptions(options, 'get', ['index', 'at', 'signal']);
    key = toKey(key);
    const known = this.#known();
    const requests = this.#requests.until(signal), { version: told, proof } = await fetchVersion(requests, key, { index, at }, this.#askProof())
      .catch((error) => ({ version: { erasedBy: erasureIn(error), index: exact(index ?? error.index) } })) ?? {};
    if (!told) return null;
    const found = await this.#prove(requests, [{ key, index: index ?? told.index, value: told.value, kind: 'put', erasedBy: told.erasedBy }], proof, known);
    checkAt(entryOf(found[0]), at);
    return withValues(found)[0];
  }

  /**
   * The latest version of a key, or that it has no value, proved as of a number of entries. That number is `at`. Or the node
   * chooses it, but not below what this client has verified or written.
   */
  async latest(key, options) {
    const { at, signal } = checkOptions(options, 'latest', ['at', 'signal']);
    key = toKey(key);
    const { found, text } = await this.#answer(this.#requests.until(signal), { claim: LATEST, key }, { proves: 'latest', key }, at);
    const result = { asOf: found.at, version: null, deleted: null, answer: text };
    if (!found.latest) return result;
    const { receipt, kind, index } = found.latest;
    const requests = this.#requests.until(signal), told = kind === 'put' ? await this.#value(requests, key, index) : undefined;
    if (told?.erasedBy !== undefined) throw await this.#erased(requests, toIncluded(found.latest, receipt), told.erasedBy);
    result[told ? 'version' : 'deleted'] = await this.verify(receipt, { key, value: told?.value, signal });
    return result;
  }

  /** All keys with a value that begin so, proved complete as of a number of entries, as in `latest`. */
  async keys(prefix = '', options = undefined) {
    const { at: asked, signal } = checkOptions(options, 'keys', ['at', 'signal']);
    let start = toBytes(prefix, 'a prefix'), at = asked;
    const end = endOf(start), keys = [], answers = [];
    for (;;) {
      const query = { proves: 'list', start, end: end.length ? end : null };
      const { found, text } = await this.#answer(this.#requests.until(signal), { claim: LIST, key: start, end }, query, at);
      // One page inside a transaction and one before it would leave out its keys.
      check(!answers.length || found.at === at, 'question', `a page is as of ${found.at} entries, the first as of ${at}`, text);
      answers.push(text);
      for (const { key, kind } of found.versions) if (kind === 'put') keys.push(readable(key));
      // Not enumerable: the answers would flood a log.
      if (!compareBytes(found.end, end)) return Object.defineProperty({ asOf: found.at, keys }, 'answers', { value: answers });
      // All pages speak of the same entries.
      [start, at] = [found.end, found.at];
    }
  }

  /** The indexes of all versions of a key, newest first, proved complete as of a number of entries, as in `latest`. */
  async versions(key, options) {
    const { at: asked, signal } = checkOptions(options, 'versions', ['at', 'signal']), requests = this.#requests.until(signal);
    const name = toKey(key), indexes = [], answers = [];
    for (let at = asked, asOf; ;) {
      const { found, text } = await this.#answer(requests, { claim: HISTORY, key: name }, { proves: 'history', key: name }, at);
      // A page may end inside a transaction: no answer speaks of that transaction's first entries.
      for (let index = at - 1; answers.length && index >= found.at; index--) {
        const leaf = parseLeaf(await this.#leaf(requests, index));
        if (leaf && !compareBytes(leaf.key, name)) indexes.push(index);
      }
      for (const { index } of found.versions.toReversed()) indexes.push(index);
      answers.push(text);
      [asOf, at] = [asOf ?? found.at, found.since];
      if (!at) return Object.defineProperty({ asOf, indexes }, 'answers', { value: answers });
    }
  }

  /**
   * The versions of one key, or of all keys below a name that ends in `/`, that match a filter. Newest first. Each is proved to be
   * in the ledger, below the prefix and in order. That it matches, that none is missing, and the counts in `summary` are the node's word.
   * To read page by page, set `limit`, and pass the `cursor` of the results to the next call.
   */
  query(prefix, filter, options) {
    return query(this.#requests, { prove: (requests, named) => this.#prove(requests, named) }, prefix, filter, options);
  }

  /**
   * The current versions below a prefix whose field has this value, oldest event first; with `all`, each version that ever had it.
   * Each is proved to be in the ledger, and to match. Only `complete` proves that they are current, and that none is missing.
   */
  async find(prefix, field, value, options) {
    const { complete, signal, ...period } = checkOptions(options, 'find', ['all', 'fromTime', 'until', 'complete', 'signal']);
    const requests = this.#requests.until(signal), question = toQuestion(prefix, field, value, period);
    return complete ? this.#findComplete(requests, question) : this.#findIncluded(requests, question);
  }

  async #findIncluded(requests, question) {
    const results = [], seen = new Set(), path = parsePath(question.field);
    let timeField, last = question.fromMs, replaced = 0, unreadable = 0, erased = 0, lost = null, untimed = 0;
    for await (const page of findPages(requests, question)) {
      if (timeField === undefined) timeField = page.timeField;
      check(page.timeField === timeField, 'question', 'a page has another time field than the first');
      const wanted = page.entries.map((entry) => ({ key: fromMember(entry ?? {}, 'key'), index: exact(entry?.index), value: fromMember(entry, 'value'), kind: 'put', erasedBy: entry.erased_by ?? undefined }));
      if (wanted.some(({ key, value, erasedBy }) => !key || !(value || erasedBy))) throw new UnexpectedAnswer('a result of a search has no key, or no value');
      for (const [at, found] of (await this.#prove(requests, wanted)).entries()) {
        if (found instanceof Erased) continue;
        const asked = (holds, why) => check(holds, 'question', `the node sent entry ${found.index}, ${why}`, found.receipt);
        const read = readField(found.value, path, timeField && parsePath(timeField)), eventMs = read?.timeMs ?? Math.min(found.time, TIME_END - 1);
        const name = question.all ? found.index : toHex(wanted[at].key);
        asked(covers(question.prefix, wanted[at].key), 'whose key has another prefix');
        asked(read?.text === question.value, 'whose field has another text');
        asked(eventMs >= last && eventMs < question.untilMs, 'which is out of the period, or out of order');
        asked(!seen.has(name), 'which repeats an earlier result');
        seen.add(name);
        results.push(Object.assign(found, { eventTime: new Date(last = eventMs) }));
        if (timeField && read?.timeMs === null) untimed++;
      }
      // Values may be erased between two pages.
      if (page.erased > erased) ({ erased, lost } = page);
      unreadable = Math.max(unreadable, page.unreadable);
      if (!question.all) replaced = Math.max(0, page.matches - results.length);
    }
    sortResults(results, timeField);
    return Object.assign(results, { timeField, summary: summaryOf(question, { results: results.length, replaced, unreadable, erased, lost, timeField, untimed }) });
  }

  async #findComplete(requests, question) {
    const known = this.#known(), parts = [], results = [];
    const onResult = (found) => results.push(Object.assign(toIncluded(found, found.receipt, found.value), { eventTime: new Date(found.eventMs) }));
    const found = await verifyEvidence(evidenceParts(requests, question, known, parts), this.#trust, { question, onResult });
    await this.#accept(requests, found.checkpoint, known);
    check(found.reach >= known, 'stale', `the evidence is as of ${found.at} entries, and the ledger has ${known} or more`, found.checkpoint.note);
    const evidence = concat(...parts), { timeField, at: asOf, unreadable, erased, summary } = found;
    sortResults(results, timeField);
    Object.assign(results, { timeField, summary, asOf, asOfTime: new Date(found.timeMs), unreadable, erased });
    // Not enumerable: the evidence would flood a log.
    return Object.defineProperties(results, { evidence: { value: evidence }, save: { value: (path) => builtin('node:fs/promises').writeFile(path, evidence) } });
  }

  async #answer(requests, question, query, at) {
    const known = this.#known(), isNow = at === undefined || at === null;
    const read = async (answer) => [await answer.text(), Number(answer.headers.get('scribe-tree-size') ?? NaN)];
    const [text, told] = await requests.call(target('/v1/answer', { ...query, at }), { read });
    // A size inside a transaction sees none of it: the node then answers as of the transaction's beginning.
    const isEarlier = !isNow && told < at;
    const found = await verifyAnswer(text, this.#trust, question, { at: isEarlier ? told : at, mayEndEarly: true });
    await this.#accept(requests, { size: exact(found.treeSize), rootHash: found.rootHash, origin: found.origin, note: found.checkpoint }, known);
    if (isEarlier) {
      await this.#checkpoint(requests);
      const leaf = parseLeaf(await this.#leaf(requests, found.at));
      check(leaf?.position === 0 && found.at + leaf.length > at, 'question', `the answer is as of ${found.at} entries, asked for were ${at}`, text);
    }
    // The state entry itself may follow what it covers.
    const isFresh = found.at >= known || (found.at + 1 === known && found.treeSize === known);
    check(!isNow || isFresh, 'stale', `the answer is as of ${found.at} entries, and the ledger has ${known} or more`, text);
    return { found, text };
  }

  /** Appends a version. Returns when a signed checkpoint covers it, and it is verified. */
  async put(key, value, options) {
    const taken = ['contentType', 'metadata', 'ifAbsent', 'ifIndex', 'idempotencyKey', 'wait', 'signal'];
    const checked = checkOptions(options, 'put', taken);
    return this.#write('PUT', key, { ...checked, ...encodeValue(value, checked.contentType) });
  }

  /** Appends a tombstone. Earlier versions stay. */
  async delete(key, options) {
    return this.#write('DELETE', key, checkOptions(options, 'delete', ['ifAbsent', 'ifIndex', 'idempotencyKey', 'wait', 'signal']));
  }

  /** Writes that take effect together or not at all: `await ledger.transaction().put(…).delete(…).check(…).commit()`. */
  transaction() {
    return new Transaction((operations, writes, options) => {
      const progress = newProgress(options.idempotencyKey);
      return withOutcome(progress, this.#commit(operations, writes, options, progress));
    });
  }

  async #commit(operations, writes, { wait, signal }, progress) {
    const requests = this.#requests.until(signal), { idempotencyKey, mayBeRepeat } = progress;
    await this.#meet(requests);
    const known = this.#known(), headers = { 'content-type': 'application/json', 'idempotency-key': idempotencyKey, ...this.#askProof() };
    let proof;
    const read = async (answer) => {
      const json = await answer.json(), entries = listOf(json, 'entries'), replayed = answer.headers.get('scribe-replayed') === 'true';
      if (entries.length !== writes.length) throw new UnexpectedAnswer(`a transaction of ${writes.length} writes has ${entries.length} results`);
      proof = json.proof;
      return writes.map(({ sent, ...write }, position) => ({
        ...write, sent: { ...sent, isNew: !mayBeRepeat, known }, told: { ...entries[position], replayed },
        index: exact(entries[position]?.index), place: { position, length: writes.length, first: entries[0].index },
      }));
    };
    const body = new TextEncoder().encode(JSON.stringify({ operations }));
    const wanted = await requests.call(target('/v1/transactions', { wait: wait ?? 'published' }), { method: 'POST', headers, body, idempotencyKey, read });
    progress.index = wanted[0].index;
    return withValues(await settle(this.#prove(requests, wanted, proof), idempotencyKey, wanted[0].index));
  }

  /**
   * Finds a wrong address or key before the first write: another ledger would keep the write for ever. The node's word is
   * enough, as a node that lies has read the write anyway.
   */
  async #meet(requests) {
    if (this.#accepted.size) return;
    const keys = await keysOfLedger(requests);
    if ([...this.#trust.owners, ...this.#trust.logs].some(({ key }) => keys.includes(key))) return;
    throw new VerificationFailed('origin', `the node's ledger has the keys ${show(keys)}, and none is trusted; it was sent no write`);
  }

  #write(method, key, options) {
    const progress = newProgress(options.idempotencyKey);
    return withOutcome(progress, this.#sendWrite(method, key, options, progress));
  }

  async #sendWrite(method, key, options, progress) {
    const { value, contentType, ifAbsent, ifIndex, wait, signal } = options, requests = this.#requests.until(signal);
    checkCondition(options);
    checkWait(wait, ['appended', 'published', 'archived']);
    const { idempotencyKey, mayBeRepeat } = progress, metadata = toMetadata(options.metadata);
    if (/^ | $|\p{Cc}/u.test(contentType)) {
      throw new InvalidArgument(`a content type has no control characters or outer spaces, found "${show(contentType)}"; hint: trim it`);
    }
    const headers = { 'idempotency-key': idempotencyKey };
    if (contentType) headers['content-type'] = toHeader(contentType);
    if (ifAbsent) headers['if-none-match'] = '*';
    if (ifIndex !== undefined) headers['if-match'] = `"${ifIndex}"`;
    for (const [name, text] of Object.entries(metadata)) {
      if (!/^[a-z0-9._-]+$/.test(name) || text !== text.trim() || /\p{Cc}/u.test(text)) {
        throw new InvalidArgument(`metadata "${show(name)}": a name has only a-z 0-9 - _ . and a value is text `
          + 'without control characters or outer spaces');
      }
      headers[`scribe-meta-${name}`] = toHeader(text);
      headers['scribe-metadata-count'] = String(Object.keys(metadata).length);
    }
    key = toKey(key);
    if (wait !== 'appended') {
      await this.#meet(requests);
      Object.assign(headers, this.#askProof());
    }
    const sent = { isDelete: !value, contentType, metadata, ifAbsent, ifIndex, isNew: !mayBeRepeat, isEvent: EVENT in options, known: this.#known() };
    const path = keyTarget(key, '', { wait: wait === 'archived' ? wait : null, ...keyEncodingOf(sent) });
    progress.known = sent.known;
    const told = await requests.call(path, { method, headers, body: value, idempotencyKey });
    Object.assign(progress, Number.isSafeInteger(told.index) ? { index: told.index } : { isPartial: true });
    const verify = async (signal) => withValues(await this.#prove(this.#requests.until(signal), [{ key, value, told, index: exact(told.index), sent }], told.proof))[0];
    if (wait !== 'appended') return settle(verify(signal), idempotencyKey, told.index);
    this.#acknowledged = Math.max(this.#acknowledged, exact(told.index) + 1);
    return new Appended({ key: readable(key), index: told.index, time: new Date(told.timestamp_ms) }, (signal) => withOutcome(progress, verify(signal)));
  }

  /** The versions of a key, newest first, each proved included, without values. That the list is complete is not proved. */
  async *history(key, options) {
    const { at, signal } = checkOptions(options, 'history', ['at', 'signal']), bytes = toKey(key);
    let batch = [], before = Infinity;
    const proveBatch = async () => {
      const versions = (await this.#prove(this.#requests.until(signal), batch)).map(entryOf);
      batch = [];
      for (const version of versions) {
        check(version.index < before, 'question', `a history is newest first, found ${version.index} after ${before}`, version.receipt);
        checkAt(version, at);
        before = version.index;
      }
      return versions;
    };
    for await (const { index, kind, erasedBy } of this.unverified.history(bytes, { at, signal })) {
      if (batch.push({ key: bytes, index, kind, erasedBy }) === BATCH_MAX) yield* await proveBatch();
    }
    yield* await proveBatch();
  }

  /**
   * Entries in order, verified, from an index on or from now on. It ends with `break`, `return()`, `signal` or `close()`. Or it
   * ends with the newest entry of now, if `untilNow` says so. Once a node has answered, it outlasts any outage. Without prefix
   * and key it is proved that no entry is missing. Otherwise that is the node's word. A version whose value is erased is not
   * yielded: `onErased` is called in its place.
   */
  watch(options) {
    const known = this.#known();
    return openWatch(this.#requests, options, [...WATCH_OPTIONS, 'onErased'], known, (watch) => this.#watch(watch, known));
  }

  async *#watch(watch, known) {
    const { requests, end } = watch;
    for await (const batch of follow(watch, gathered)) {
      const wanted = [];
      for (const entry of batch) {
        const key = fromMember(entry, 'key'), { index, kind } = entry;
        if (kind === 'system' || !key?.length) continue;
        const value = fromMember(entry, 'value') ?? undefined, erasedBy = entry.erased_by ?? undefined;
        // Events leave long values out.
        const told = kind === 'put' && !value && erasedBy === undefined ? await watch.retrying(() => this.#value(requests, key, index)) : { value, erasedBy };
        wanted.push({ key, index, kind, ...told });
      }
      for (const result of await watch.retrying(() => this.#prove(requests, wanted))) {
        const found = entryOf(result), isWatched = watch.covers(toKey(found.key));
        check(isWatched, 'question', `the key of entry ${found.index} is not watched`, found.receipt);
        if (!watch.filter) await watch.retrying(() => this.#account(requests, watch.nextIndex, found.index));
        if (requests.ended) throw requests.ended;
        const after = found.index + 1;
        if (result instanceof Erased) await watch.onErased?.(result);
        else yield found;
        watch.nextIndex = after;
      }
    }
    if (watch.filter || watch.nextIndex >= end) return;
    // Beyond all that is signed or known, even the size was the node's word.
    await this.#account(requests, watch.nextIndex, Math.min(end, Math.max((await this.#checkpoint(requests)).size, known)));
  }

  /** Proves that a watch without a prefix left out only the ledger's own entries. */
  async #account(requests, first, end) {
    for (let index = first; index < end; index++) {
      const [version, kind] = await this.#leaf(requests, index);
      if (version !== 1 || !(kind >= 1 && kind <= 3)) throw new NeedsNewerVersion('later', `entry ${index} is in the ledger, but of a later format`, index);
      check(kind === 3, 'complete', `the node left entry ${index} out of the watch`);
    }
  }

  /** The leaf at an index, proved under the remembered checkpoint. */
  async #leaf(requests, index) {
    const kept = this.#bundle.leaves[index - this.#bundle.first], pinned = this.#pinned, first = index - index % WIDTH;
    if (kept) return kept;
    check(index < pinned?.size, 'complete', `the node shows no checkpoint that covers entry ${index}`);
    const bytes = await requests.call(bundlePath(first, pinned.size), { read: (answer) => answer.bytes(BUNDLE_LENGTH_MAX), missing: 'soon' });
    const proof = await requests.call(target('/v1/proofs/inclusion', { index: first, tree_size: pinned.size }));
    const leaves = verifyBundle(bytes, first, hashesOf(proof), pinned);
    this.#bundle = { first, leaves };
    return leaves[index - first];
  }

  /**
   * Appends any number of `{key, value, contentType, metadata, idempotencyKey}`, or `{key, delete: true}`, from an iterable.
   * Yields their results in order, verified; for one that was refused, `{key, error}`. `progress` is told how many are
   * done, and of how many, or null if the iterable does not say. With `sendAhead`, the next part of up to 1,000 writes is sent
   * while one is verified. If you stop early, or a proof fails, that part may be appended too.
   */
  putMany(writes, options) {
    const unread = setTimeout(warnOfUnreadUpload);
    return this.#putMany(writes, options, unread);
  }

  async *#putMany(writes, options, unread) {
    clearTimeout(unread);
    checkItems(writes, 'putMany takes a list of writes');
    const { progress, sendAhead, signal } = checkOptions(options, 'putMany', ['progress', 'sendAhead', 'signal']);
    const requests = this.#requests.until(signal);
    const total = writes.length ?? writes.size ?? null;
    // `held` is a part that is appended, and is verified while the next one is uploaded.
    let done = 0, part = [], length = 0, held;
    const handOver = function* (results) {
      for (const result of results) {
        progress?.(++done, total);
        yield result;
      }
    };
    const finish = async function* (moreFollow = false) {
      const [before, lines] = [held, part];
      [held, part, length] = [undefined, [], 0];
      // One upload runs at a time, so the order is kept. This part is looked at only after `before.end` is proved.
      const [uploaded, earlier] = await Promise.allSettled([this.#upload(requests, lines, Math.max(this.#known(), before?.end ?? 0)), before?.verify()]);
      if (earlier.status === 'rejected') throw tellSentAhead(earlier.reason);
      yield* handOver(earlier.value ?? []);
      if (uploaded.status === 'rejected') throw uploaded.reason;
      const { verify, end, error } = uploaded.value;
      // A caller may stop at a refusal, so nothing is sent ahead of one.
      if (moreFollow && end) held = uploaded.value;
      else yield* handOver(await verify());
      if (error) throw error;
    }.bind(this);
    let failed;
    try {
      for await (const write of writes) {
        let line;
        try {
          line = toLine(write);
        } catch (error) {
          // Only this write cannot be sent. Its result comes behind those before it.
          if (part.length) yield* finish();
          progress?.(++done, total);
          yield { key: write?.key, error };
          continue;
        }
        const isFull = part.length === BATCH_MAX || length + line.bytes.length >= PART_LENGTH_MAX;
        if (part.length && isFull) yield* finish(sendAhead);
        part.push(line);
        length += line.bytes.length;
      }
    } catch (error) {
      failed = error;
    }
    // Also if the writes themselves end with an error: those before it are sent.
    if (part.length) yield* finish();
    if (failed) throw failed;
  }

  /**
   * Appends each event as a new version of one key, in order, also equal ones. An event is text, bytes, or anything that JSON can
   * hold. Returns when all are verified. If one is refused, the error's `operation` says which.
   */
  async append(key, events, options) {
    const taken = ['contentType', 'metadata', 'idempotencyKey', 'signal'];
    const { contentType, idempotencyKey: given, signal } = checkOptions(options, 'append', taken);
    const name = toKey(key), { idempotencyKey, mayBeRepeat } = newProgress(given), metadata = toMetadata(options?.metadata), results = [];
    if (!/^[!-~]{1,200}$/.test(idempotencyKey)) throw new InvalidArgument('the idempotency key of append has 1 to 200 visible ASCII characters');
    const writes = (await toValues(events, contentType, VALUE_LENGTH_MAX))
      .map((event, at) => ({ ...event, key: name, metadata, idempotencyKey: `${idempotencyKey}.${at}`, [EVENT]: !mayBeRepeat }));
    try {
      for await (const found of writes.length === 1 ? await this.#putEvent(writes[0], signal) : this.putMany(writes, { signal })) {
        if (found.error && !(found.error instanceof Erased)) throw found.error;
        const { index, receipt } = found.error?.entry ?? found;
        check(index > (entryOf(results.at(-1))?.index ?? -1), 'sent', `event ${results.length} is entry ${index}, not after the event before it`, receipt);
        results.push(found.error ?? found);
      }
    } catch (error) {
      const isPartial = results.length > 0 || writes.some((write) => KNOWN_AT_PUT in write);
      throw label(endedAt(error, results.length, idempotencyKey, isPartial), { idempotencyKey, isPartial: isPartial || error.outcome !== 'not_written' });
    }
    const erased = results.find((result) => result instanceof Erased);
    if (erased) throw label(erased, { idempotencyKey, index: erased.entry.index });
    return results;
  }

  /** Sends a single event as a put, which takes one round trip. Its result and errors are those of `putMany`. */
  async #putEvent(write, signal) {
    const progress = { idempotencyKey: write.idempotencyKey, mayBeRepeat: !write[EVENT] };
    try {
      return [await this.#sendWrite('PUT', write.key, { ...write, signal }, progress)];
    } catch (error) {
      const isUnacknowledged = progress.known !== undefined && progress.index === undefined && !progress.isPartial;
      // `InvalidArgument` is for metadata that headers cannot carry, since HTTP trims their values.
      if (error instanceof InvalidArgument || (isUnacknowledged && needsUpload(error))) {
        if (error instanceof OutcomeUnknown) write[KNOWN_AT_PUT] = progress.known;
        return this.putMany([write], { signal });
      }
      // As for several events, of which the first may match those of the earlier call.
      progress.isPartial ||= progress.index !== undefined || error.code === 'idempotency_mismatch';
      return [{ error: label(error, progress) }];
    }
  }

  /**
   * Sends lines until each has a result. `verify` then gives the results, after an error those before it. `end` is the size
   * up to the newest entry by the node's word, if each line was appended.
   */
  async #upload(requests, part, known) {
    // The upload may replay a put, and other calls may have seen entries after the put's.
    known = part[0].sent.knownAtPut ?? known;
    let open = part, error, attempts = 0;
    const body = () => {
      attempts++;
      return concat(...(open = open.filter(({ told }) => !told)).map(({ bytes }) => bytes));
    };
    const readLines = async (answer) => {
      let at = 0, failure;
      for await (const found of lines(answer.pieces())) {
        for (const reply of found.map(parse)) {
          if (reply.done && failure) throw failure;
          if (reply.done && at === open.length) return;
          if (reply.done || at === open.length) throw new UnexpectedAnswer(`an upload of ${open.length} lines has another number of results`);
          const refused = reply.error && refusal(reply.error), line = open[at++];
          if (!refused?.retryable && !refused?.endsUpload) line.told = refused ? { error: refused.error } : reply;
          else if (refused.endsUpload) throw refused;
          else [line.refused, failure] = [refused.error, refused];
        }
      }
      throw new Failure(new Unreachable('the answer to an upload was cut off'), { retryable: true, elsewhere: true });
    };
    const read = async (answer) => {
      try {
        await readLines(answer);
      } catch (failure) {
        // Sent again, a refused line would replace a later version of its key. So the refusal stands.
        const later = new Set();
        for (const line of open.toReversed()) {
          if (line.told && !line.told.error) later.add(toHex(line.key));
          else if (line.refused && later.has(toHex(line.key))) line.told ??= { error: line.refused };
        }
        if (open.some(({ told }) => !told)) throw failure;
      }
    };
    const headers = { 'content-type': 'application/x-ndjson', ...part[0].sent.isEvent && { 'scribe-in-order': '1' } };
    const { idempotencyKey } = part[0];
    try {
      await this.#meet(requests);
      const send = () => requests.call('/v1/entries', { method: 'POST', headers, body, idempotencyKey, read });
      await send();
      if (attempts > 1 && (open = reopenOvertaken(part)).length) await send();
    } catch (failure) {
      error = label(failure, { idempotencyKey: part.find(({ told }) => !told)?.idempotencyKey, mayBeRepeat: part.some(({ sent }) => !sent.isNew) });
    }
    // A line that was refused for the moment may stand before lines that were appended: each of them has a result.
    const done = part.slice(0, part.findLastIndex(({ told }) => told) + 1), newest = new Map();
    for (const line of done) {
      // A copy, because each line has its own idempotency key.
      line.told ??= { error: new error.constructor(error.message, { ...error }) };
    }
    const appended = done.filter(({ told }) => !told.error).map((line) => {
      const name = toHex(line.key), after = newest.get(name) ?? known;
      newest.set(name, Math.max(after, line.told.index + 1));
      return { ...line, index: line.told.index, sent: { ...line.sent, known: line.sent.isNew ? after : known } };
    });
    const verify = async () => {
      const proved = await withOutcome({ idempotencyKey, isPartial: true }, settle(this.#prove(requests, appended), idempotencyKey));
      return done.map(({ key, sent, told, idempotencyKey }) => {
        const result = told.error ?? proved.shift();
        // An attempt without an answer may have appended a line that a later attempt was refused.
        const progress = { idempotencyKey, mayBeRepeat: !sent.isNew, index: told.index, isPartial: Boolean(told.error) && attempts > 1 };
        return result instanceof Included ? result : { key: readable(key), error: label(result, progress) };
      });
    };
    const isWhole = !error && appended.length === part.length;
    return { verify, error, end: isWhole ? Math.max(...appended.map(({ index }) => index + 1)) : undefined };
  }

  /** Erases what no hold keeps of a person's data, for good, and waits until the bytes are gone. index.d.ts says what is proved. */
  async forget(referenceOrPlan, options) {
    return forget(this.#forOrder(options), referenceOrPlan, options);
  }

  /** What `forget` would erase, and what would stay. This result and the next three are the node's word. */
  async planForget(reference, places) {
    return planForget(this.#forOrder(places), reference, places);
  }

  async orderStatus(reference, options) {
    return orderStatus(this.#forOrder(options), reference, options);
  }

  async confirmOrder(reference, below, options) {
    return decideOrder(this.#forOrder(options), 'confirm', reference, below, options);
  }

  async cancelOrder(reference, below, options) {
    return decideOrder(this.#forOrder(options), 'cancel', reference, below, options);
  }

  #forOrder(options) {
    const requests = this.#requests.until(options?.signal);
    const verify = async (receipt, known) => this.#acceptErasure(requests, await provedErasure(receipt, this.#trust), receipt, known);
    const acknowledge = (size) => this.#acknowledged = Math.max(this.#acknowledged, size);
    return { requests, verify, acknowledge, known: () => this.#known(), meet: () => this.#meet(requests), prove: (index) => this.#erasure(requests, index) };
  }

  /**
   * Erases the values of a `key` or a `prefix` for good. Names, times and authors stay. Try `dryRun` first. Returns when the erasure
   * is in force, and its entries are verified.
   */
  async erase(options) {
    return this.orderErasure('erase', options);
  }

  /** Sets or ends a hold, a rule of retention, the guard or a right; confirms a request; runs retention. */
  async orderErasure(action, options = {}) {
    if (!isRecord(options)) throw new InvalidArgument(`the options are an object such as { key }, found ${show(options)}`);
    const requests = this.#requests.until(options.signal);
    return order(requests, action, options, () => this.#meet(requests), (index) => this.#erasure(requests, index));
  }

  /** Waits until the erasure at this index is carried out on all nodes and in the archive. Returns the done entry. */
  async waitErased(index, options) {
    const { timeoutMs = 600_000, signal } = checkOptions(options, 'waitErased', ['timeoutMs', 'signal']), requests = this.#requests.until(signal);
    return waitDone(requests, index, timeoutMs, (at) => this.#erasure(requests, at));
  }

  /** The erasure entry at an index, with its receipt. */
  async erasure(index, options) {
    return this.#erasure(this.#requests.until(checkOptions(options, 'erasure', ['signal']).signal), toIndex(index));
  }

  async #erasure(requests, index) {
    if (this.#lastErasure?.index === exact(index)) return this.#lastErasure;
    const known = this.#known();
    const receipt = await requests.call(`/v1/erasures/${index}/receipt`, { read: (answer) => answer.text(RECEIPT_LENGTH_MAX) });
    const found = await provedErasure(receipt, this.#trust);
    check(found.index === index, 'erasure', `the receipt is for the entry at index ${found.index}, asked for was ${index}`, receipt);
    return this.#acceptErasure(requests, found, receipt, known);
  }

  async #acceptErasure(requests, found, receipt, known) {
    await this.#include(requests, found, receipt, { known });
    return this.#lastErasure = Object.freeze(toErasure(found, receipt));
  }

  /** The only place that makes this error: after the erasure is seen to cover the verified entry. */
  async #erased(requests, entry, by) {
    const erasure = await this.#erasure(requests, by), why = [erasure.ground, erasure.reference].filter(Boolean).join(', ');
    check(entry.kind === 'put' && erasure.covers(entry.key, entry.index), 'erasure', `entry ${by} does not erase entry ${entry.index}`, erasure.receipt);
    const lost = erasure.ground === 'lost', what = lost ? `is lost, as entry ${by} records` : `was erased by entry ${by}`;
    return new Erased(`the value of entry ${entry.index} ${what} (${why})`, { entry: Object.assign(entry, { erasure }), erasure, lost });
  }

  /** The value of a put that must be there, or the index of its erasure: both by the node's word. */
  async #value(requests, key, index) {
    const told = await fetchVersion(requests, key, { index }).catch((error) => ({ erasedBy: erasureIn(error) }));
    if (!told) throw new UnexpectedAnswer(`the node does not have the value of entry ${index}`);
    return { value: told.version?.value, erasedBy: told.erasedBy };
  }

  /** A receipt that must open a value may be redacted because the value was erased since. Returns the erasure that the node names. */
  async #erasedSince(requests, receipt, key, query) {
    if (parseReceipt(receipt).opening) return undefined;
    return fetchVersion(requests, key, query).then(() => undefined, (error) => error instanceof Refused && error.code !== 'erased' ? undefined : erasureIn(error));
  }

  /** The newest checkpoint, verified. */
  async checkpoint(options) {
    return this.#checkpoint(this.#requests.until(checkOptions(options, 'checkpoint', ['signal']).signal));
  }

  async #checkpoint(requests) {
    const known = this.#known();
    const note = await requests.call('/checkpoint', { read: (answer) => answer.text() });
    const found = await verifyCheckpoint(note, this.#trust);
    exact(found.size);
    await this.#accept(requests, found, known);
    // A node that lags shows an older checkpoint than the remembered one. One from a file may be signed by keys that are no longer trusted.
    if (this.#pinned.size > found.size) return verifyCheckpoint(this.#pinned.note, this.#trust).catch(() => found);
    return found;
  }

  /** Verifies a receipt from anywhere, for this key and value if they are given. */
  async verify(receipt, options) {
    const given = checkOptions(options, 'verify', ['key', 'value', 'signal']);
    const key = given.key === undefined ? undefined : toKey(given.key), value = given.value === undefined ? undefined : encodeValue(given.value).value;
    const found = await verifyReceipt(receipt, this.#trust, { key, value });
    return this.#include(this.#requests.until(given.signal), found, receipt, { value, known: 0 });
  }

  async #include(requests, found, receipt, { value, known, replayed = false, proof }) {
    const { treeSize: size, rootHash, origin, checkpoint: note } = found;
    await this.#accept(requests, { size: exact(size), rootHash, origin, note }, known, proof);
    return toIncluded(found, receipt, value, replayed);
  }

  async #fetchReceipts(requests, wanted) {
    const entries = wanted.map(({ key, index }) => ({ ...toMember('key', key), index }));
    const headers = { 'content-type': 'application/json' }, body = new TextEncoder().encode(JSON.stringify({ entries }));
    return listOf(await requests.call('/v1/receipts', { method: 'POST', headers, body }), 'receipts');
  }

  /** Verifies the receipts of versions. Fetches them, unless a `proof` came with a response. An erased one gives an `Erased`. */
  async #prove(requests, wanted, proof, knownAtRequest = wanted[0]?.sent?.known) {
    if (!wanted.length) return [];
    if (wanted.length > BATCH_MAX && !proof) {
      return [...await this.#prove(requests, wanted.slice(0, BATCH_MAX)), ...await this.#prove(requests, wanted.slice(BATCH_MAX))];
    }
    const known = proof ? knownAtRequest : this.#known();
    const receipts = proof ? listOf(proof, 'receipts').map((receipt) => ({ receipt })) : await this.#fetchReceipts(requests, wanted);
    if (receipts.length !== wanted.length) throw new UnexpectedAnswer(`asked for were ${wanted.length} receipts, found ${receipts.length}`);
    const results = [];
    for (const [at, { key, index, value, kind, sent, told, place, erasedBy: named }] of wanted.entries()) {
      const { receipt, error } = receipts[at] ?? {};
      if (error) throw notMissing(refusal(error).error);
      const checkIndex = (found) => check(found === index, 'key', `the receipt is for the entry at index ${found}, asked for was ${index}`, receipt);
      let erasedBy = named;
      const found = await verifyReceipt(String(receipt), this.#trust, { key, value: named === undefined ? value : undefined }).catch(async (error) => {
        if (error instanceof NeedsNewerVersion) checkIndex(error.index ?? index);
        if (error.step === 'value') erasedBy = await this.#erasedSince(requests, receipt, key, { index, ...keyEncodingOf(sent) });
        if (error.step !== 'value' || erasedBy === undefined) throw error;
        return verifyReceipt(receipt, this.#trust, { key });
      });
      checkIndex(found.index);
      check(!kind || found.kind === kind, 'key', `the entry at index ${index} is a ${found.kind}, not a ${show(kind)}`, receipt);
      const differs = sent && difference(found, sent, told), isOld = index < sent?.known;
      check(!differs, 'sent', `the entry at index ${index} has another ${differs} than the one that was sent`, receipt);
      const isInPlace = !place || (found.position === place.position && found.length === place.length && index === place.first + place.position);
      check(isInPlace, 'sent', `entry ${index} is not write ${place?.position} of one transaction`, receipt);
      const isReplayed = sent?.isNew === false && (isOld || told.replayed === true);
      // The first receipt shows whether the response as a whole is outdated.
      const entry = await this.#include(requests, found, receipt, { value: erasedBy === undefined ? value : undefined, known: at ? 0 : known, replayed: isReplayed, proof });
      // After the checkpoints are compared, which explains an old index after a recovery.
      check(!(isOld && sent.isNew), 'sent', `the node names entry ${index} as the write, and the ledger had ${sent?.known} entries before it`, receipt);
      results.push(erasedBy === undefined ? entry : await this.#erased(requests, entry, erasedBy));
    }
    return results;
  }

  /**
   * Compares a verified checkpoint with the remembered one, and remembers the larger. One at a time.
   *
   * `known` is the number of entries that the client knew of when it sent the request. A node that responds with fewer is
   * either behind or has lost entries, and only a new comparison tells which.
   */
  #accept(requests, found, known, proof) {
    const tree = treeOf(found), isAccepted = () => found.size >= known && this.#accepted.has(tree);
    if (isAccepted() && !this.#nextArchived()) return requests.ended ? Promise.reject(requests.ended) : Promise.resolve();
    const accepted = this.#turn.then(async () => {
      // A call that was ahead in the queue may have accepted the same tree.
      if (!isAccepted()) {
        await this.#compare(requests, found, proof);
        this.#accepted.add(tree);
        if (this.#accepted.size > ACCEPTED_MAX) this.#accepted.delete(this.#accepted.values().next().value);
      }
      const archived = this.#nextArchived();
      if (archived) await this.#store.storeArchived(archived.note);
      if (archived) this.#archivedSize = archived.size;
      if (!(this.#candidate?.size > this.#archivedSize)) this.#candidate = this.#pinned;
    });
    this.#turn = accepted.catch(() => {});
    return requests.wait(accepted);
  }

  /** The checkpoint for the file `.archived`, if the archive now holds a later one. */
  #nextArchived() {
    const isDue = (checkpoint) => checkpoint?.size > this.#archivedSize && checkpoint.size <= this.#requests.archived;
    return this.#store?.storeArchived && [this.#pinned, this.#candidate].find(isDue);
  }

  async #compare(requests, found, proof) {
    const pinned = this.#pinned;
    if (found.note === pinned?.note) return;
    if (pinned) {
      const evidence = `${pinned.note}\n${found.note}`;
      if (pinned.origin !== found.origin) {
        const message = `the checkpoint is of ${show(found.origin)}, the remembered one of ${show(pinned.origin)}`;
        throw new VerificationFailed('consistency', message, evidence);
      }
      const recovered = await this.#trust.lossSince(pinned.note, found.note);
      if (recovered !== undefined) {
        throw new VerificationFailed('consistency', `the ledger was recovered at ${recovered} entries, and you saw ${pinned.size}; hint: keep a `
          + 'copy of the pin file, replace it with the file `.archived` beside it (without one, remove it), and resend later writes', evidence);
      }
      const [old, newer] = pinned.size < found.size ? [pinned, found] : [found, pinned];
      let hashes = [];
      if (old.size && old.size !== newer.size) {
        const link = linkOf(proof, old.size, newer.size);
        hashes = link ? hashesOf(link) : await this.#consistency(requests, old.size, newer.size);
      }
      try {
        verifyConsistency(old.size, old.rootHash, newer.size, newer.rootHash, hashes);
      } catch (error) {
        throw new VerificationFailed('consistency', `${error.message}; the two signed checkpoints are evidence`, evidence);
      }
      if (found.size <= pinned.size) return;
      await this.#trust.expectSuccessor(pinned.note, found.note);
    }
    await this.#store?.store(found.note);
    this.#pinned = found;
  }

  async #consistency(requests, old, size) {
    try {
      return hashesOf(await requests.call(`/v1/proofs/consistency?old=${old}&new=${size}`, { doubted: [...DOUBTED, 'future'] }));
    } catch (error) {
      // The ledger is smaller than it was: there is no proof.
      if (error.code === 'future') return [];
      throw error;
    }
  }
}
