// Verifies the evidence file of a search: each result is in the ledger and matches, and the index has no other.
// Written from docs/format-search.md. It runs in browsers, Node and Deno, as the files that it imports do.
import { compareBytes, LATEST, openAnswer, questionOf, readShown, runsOf, verifyAnswer } from './answer.js';
import { provedErasure } from './erasure.js';
import { parsePath, readField, Scanner, textOf, TIME_END } from './field.js';
import {
  concat, decoder, during, encode, fromBase64, need, NeedsNewerVersion, parseReceipt, Reader, sha256, toHex, VerificationError,
  verifyCheckpoint, verifyConsistency, verifyReceipt, visible,
} from './verify.js';

/**
 * @typedef {{ prefix: string, field: string, value: string, all: boolean, fromMs: number, untilMs: number }} Question
 * @typedef {Awaited<ReturnType<typeof verifyReceipt>> & { value: Uint8Array, receipt: string, eventMs: number, isUntimed: boolean }} Result
 * @typedef {Awaited<ReturnType<typeof verifyCheckpoint>>} Checkpoint
 * @typedef {ReturnType<typeof import('./verify.js').parseTrust>} Trust
 * @typedef {ReturnType<typeof readRule>} Rule
 * @typedef {{ order: string, index: number }} Match its tag and place, in hexadecimal digits, and its leaf index
 */

const LINE_LENGTH_MAX = 50_331_648;
const UNREADABLE = '00'.repeat(16), ERASED = 'ff'.repeat(16);

const hex64 = (/** @type {number} */ number) => number.toString(16).padStart(16, '0');
/** The first place of a millisecond. Places are hexadecimal digits here: these sort as their bytes do. */
const placeOf = (/** @type {number} */ ms) => hex64(ms).padEnd(64, '0');
const hashOf = (/** @type {string} */ purpose, /** @type {Uint8Array[]} */ ...parts) => toHex(sha256(concat(encode(purpose), ...parts)).subarray(0, 16));
const tagOf = (/** @type {Rule} */ rule, /** @type {string} */ text) => hashOf('scribe/index/v1\n', rule.salt, encode(text));

/**
 * Whether an index of this prefix holds this key.
 * @param {string} prefix
 * @param {Uint8Array} key
 */
export function covers(prefix, key) {
  const bytes = encode(prefix);
  return !compareBytes(prefix.endsWith('/') ? key.subarray(0, bytes.length) : key, bytes);
}

/** @param {Reader} reader */
function readRule(reader) {
  const start = reader.at, salt = reader.take(16), [prefix, field, timeField] = [0, 1, 2].map(() => decoder.decode(reader.sized(2)));
  const path = parsePath(field), timePath = parsePath(timeField);
  need(prefix && encode(prefix).length <= 1024 && path && (timePath || !timeField), 'state', 'its rule has no prefix, or no path');
  return { salt, prefix, field, timeField, path, timePath, whole: toHex(reader.bytes.subarray(start, reader.at)) };
}

/**
 * @param {Uint8Array} body
 * @param {number} index of the state's leaf
 */
function readState(body, index) {
  const reader = new Reader(body);
  need(reader.number(1) === 1, 'state', 'it has no version');
  const rule = readRule(reader), covered = reader.number(8), timeMs = reader.number(8);
  need(covered > 0 && covered <= index && Number.isSafeInteger(covered), 'state', 'it covers nothing, or itself');
  const runs = runsOf(covered).map((run) => ({ ...run, length: reader.number(8), root: reader.take(32) }));
  const isPossible = runs.every(({ start, end, length, root }) => length <= end - start && (length || !compareBytes(root, sha256([]))));
  need(isPossible && !reader.rest().length, 'state', 'a run is impossible, or something follows');
  return { rule, covered, timeMs, runs };
}

/**
 * Verifies the search answer whose page begins at `start`.
 * @param {string} text
 * @param {Trust} trust
 * @param {Question} asked
 * @param {string} start
 * @param {number} [size] the number of entries that it must speak of; without it, all that its state covers
 */
async function verifyPage(text, trust, asked, start, size) {
  const { reader, verifyState } = openAnswer(text, 3);
  const at = reader.number(8), value = reader.sized(2), fromMs = reader.number(8), untilMs = reader.number(8);
  const [first, end] = [toHex(reader.take(32)), toHex(reader.take(32))];
  during('receipt', () => decoder.decode(value), 'the answer');
  need(at > 0 && value.length <= 4096 && fromMs < untilMs && untilMs <= TIME_END && placeOf(fromMs) <= first && first < end
    && end <= placeOf(untilMs), 'receipt', 'the answer has no possible question');

  const { state: entry, body } = await verifyState(trust, 9);
  const { rule, covered, timeMs, runs } = during('state', () => readState(body, entry.index), 'the state of the index');
  need(rule.prefix === asked.prefix && rule.field === asked.field && !compareBytes(value, encode(asked.value)) && fromMs === asked.fromMs
    && untilMs === asked.untilMs, 'question', 'the answer is about something else');
  need(first === start, 'question', 'the page does not begin where it must');
  need(at <= covered && at === (size ?? covered), 'question', `the answer is as of ${at} entries`);

  const tag = tagOf(rule, asked.value);
  const bounds = [tag + first, tag + end, ...[UNREADABLE, ERASED].flatMap((other) => [other + placeOf(fromMs), other + placeOf(TIME_END)])];
  /** @type {Match[]} */
  const matches = [];
  let unreadable = 0, erased = 0;
  for (const run of runs.toReversed()) {
    if (!run.length || run.start >= at) continue;
    const { ranks, between } = readRun(reader, run, bounds);
    for (const match of between) if (match.index < at) matches.push(match);
    unreadable += ranks[3] - ranks[2];
    erased += ranks[5] - ranks[4];
  }
  reader.end();
  matches.sort((a, b) => a.order < b.order ? -1 : 1);
  const isEmpty = runs.every(({ length }) => !length);
  return { rule, at, end, matches, unreadable, erased, isEmpty, stateIndex: entry.index, timeMs: entry.index === covered ? entry.timeMs : timeMs };
}

/**
 * The ranks of the bounds in a run, and the records between the first two. None of them can have been left out.
 * @param {Reader} reader
 * @param {{ start: number, end: number, length: number, root: Uint8Array }} run
 * @param {string[]} bounds
 */
function readRun(reader, run, bounds) {
  const where = `entries ${run.start} to ${run.end}`;
  const shown = readShown(reader, run, run.root, run.length).map(({ place, subtype, key, index, kind }) => {
    need(!subtype && key.length === 40 && kind === 'put', 'complete', `${where}: a record is not one of an index`);
    return { place, index, order: toHex(key) + hex64(index) };
  });
  const ranks = bounds.map((bound) => shown.find(({ order }) => order >= bound)?.place ?? run.length);
  const isMatch = (/** @type {number} */ place) => place >= ranks[0] && place < ranks[1];
  const between = shown.filter(({ place }) => isMatch(place)), others = shown.filter(({ place }) => !isMatch(place));
  const neighbours = new Set(ranks.flatMap((rank) => [rank - 1, rank]).filter((place) => place >= 0 && place < run.length && !isMatch(place)));
  need(between.length === ranks[1] - ranks[0], 'complete', `${where}: a match is missing`);
  need(others.length === neighbours.size && others.every(({ place }) => neighbours.has(place)), 'complete', `${where}: other neighbours are shown than needed`);
  return { ranks, between };
}

/** One line of a file. */
class Line {
  /** @type {Map<string, string>} */
  #members = new Map();

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    during('evidence', () => {
      const scanner = new Scanner(bytes), skip = (/** @type {number} */ depth) => scanner.value(depth, () => void skip(depth + 1));
      const kind = scanner.value(0, (name) => {
        need(!this.#members.has(name) && this.#members.size < 64, 'evidence', 'it has a field twice, or too many');
        this.#members.set(name, skip(1));
      });
      scanner.end();
      need(kind === '{', 'evidence', 'it is no object');
    }, 'the line');
  }

  /** @param {string} name */
  has(name) {
    return this.#members.has(name);
  }

  /** @param {string[]} names */
  expect(...names) {
    const isExact = names.length === this.#members.size && names.every((name) => this.has(name));
    need(isExact, 'evidence', `here belongs a line with exactly these fields: ${names.join(', ')}`);
    return this;
  }

  /**
   * @param {string} name
   * @param {RegExp} form
   */
  #read(name, form) {
    const written = this.#members.get(name) ?? '';
    need(form.test(written), 'evidence', `the field ${name} is missing, or of another type`);
    return textOf(written);
  }

  hasText = (/** @type {string} */ name, /** @type {string} */ text) => textOf(this.#members.get(name) ?? '""') === text;
  text = (/** @type {string} */ name) => this.#read(name, /^"/);
  number = (/** @type {string} */ name) => Number(this.#read(name, /^\d+$/));
  flag = (/** @type {string} */ name) => this.#read(name, /^(true|false)$/) === 'true';
  base64 = (/** @type {string} */ name) => during('evidence', () => fromBase64(this.text(name)), `the field ${name}`);
}

/**
 * @param {Iterable<Uint8Array> | AsyncIterable<Uint8Array>} pieces
 * @returns {AsyncGenerator<Uint8Array, void, void>} each line, without its end
 */
async function* split(pieces) {
  /** @type {Uint8Array[]} */
  let held = [], length = 0;
  for await (const piece of pieces) {
    for (let at = 0; at < piece.length;) {
      const found = piece.indexOf(10, at), end = found < 0 ? piece.length : found;
      length += end - at;
      need(end === at || length - Number(piece[end - 1] === 13) <= LINE_LENGTH_MAX, 'evidence', `a line has at most ${LINE_LENGTH_MAX} bytes`);
      held.push(piece.subarray(at, end));
      at = end + 1;
      if (found < 0) break;
      yield concat(...held);
      [held, length] = [[], 0];
    }
  }
  if (length) yield concat(...held);
}

/** The lines of a file. It verifies the checkpoints between them. */
class File {
  #lines; #trust;
  /** @type {Checkpoint | undefined} */
  #current;
  /** @type {Checkpoint | undefined} */
  largest;
  /** The number of the line that was read last, from 1. */
  number = 0;
  erased = 0;
  replaced = 0;

  /**
   * @param {AsyncGenerator<Uint8Array, void, void>} lines
   * @param {Trust} trust
   */
  constructor(lines, trust) {
    this.#lines = lines;
    this.#trust = trust;
  }

  async line() {
    const { value } = await this.#lines.next();
    this.number++;
    need(value, 'evidence', 'the file is cut off');
    return new Line(this.number === 1 && toHex(value.subarray(0, 3)) === 'efbbbf' ? value.subarray(3) : value);
  }

  /** The next line that is no checkpoint. */
  async next() {
    const line = await this.line();
    if (!line.has('checkpoint')) return line;
    await this.#take(line.expect('checkpoint', 'consistency'));
    const following = await this.line();
    need(!following.has('end'), 'evidence', 'a checkpoint has no proof');
    return following;
  }

  /**
   * The proof in this field of a line, with its checkpoint.
   * @param {Line} line
   * @param {string} name
   * @param {string[]} others the line's other fields
   */
  proof(line, name, ...others) {
    need(line.has(name) && this.#current, 'evidence', `here belongs a line with the field ${name}, after a checkpoint`);
    const text = line.expect(name, ...others).text(name);
    need(text.endsWith('\n\n') && text.indexOf('\n\n') === text.length - 2, 'evidence', 'a proof ends with its empty line');
    // Mail cannot change the white space inside a JSON string, so nothing is restored here.
    need(!/^\s|\r/.test(text), 'receipt', 'a proof has white space that does not belong to it');
    return text + this.#current.note;
  }

  /** @param {Line} line */
  async #take(line) {
    const bytes = line.base64('consistency'), found = await verifyCheckpoint(line.text('checkpoint'), this.#trust), largest = this.largest ?? found;
    need(bytes.length % 32 === 0 && Number.isSafeInteger(found.size), 'evidence', 'a hash has 32 bytes, and a size is below 2^53');
    need(found.size !== this.#current?.size, 'evidence', 'a checkpoint has the size of the one before it');
    need(found.origin === largest.origin, 'consistency', `the checkpoint is of ${visible(found.origin)}, the first of ${visible(largest.origin)}`);
    const [old, newer] = found.size < largest.size ? [found, largest] : [largest, found];
    verifyConsistency(old.size, old.rootHash, newer.size, newer.rootHash, Array.from({ length: bytes.length / 32 }, (_, i) => bytes.subarray(32 * i, 32 * i + 32)));
    [this.#current, this.largest] = [found, newer];
  }

  /** @param {Line} line */
  async end(line) {
    need(line.expect('end').flag('end'), 'evidence', 'the last line is {"end":true}');
    for await (const rest of this.#lines) {
      this.number++;
      need(rest.every((byte) => byte === 13), 'evidence', 'something follows the last line');
    }
  }
}

/**
 * @param {Line} line
 * @returns {Question}
 */
function readQuestion(line) {
  const version = line.number('scribe_evidence');
  if (version === 2 && (line.hasText('proves', 'query') || line.hasText('proves', 'entry'))) {
    const message = 'this is a signed result or the file of one value, which this software does not verify; hint: `scribe verify FILE` does';
    throw Object.assign(new NeedsNewerVersion('evidence', '', undefined), { message });
  }
  if (version > 1) throw new NeedsNewerVersion('evidence', 'the file says that it is of a later format, and is not verified', undefined);
  need(version === 1 && ['find', 'list', 'history'].includes(line.text('proves')), 'evidence', 'this is no evidence file');
  if (line.text('proves') !== 'find') {
    const message = `the file proves a ${line.text('proves')}, not a search; hint: \`scribe verify\` takes it`;
    throw Object.assign(new VerificationError('question', message), { isNoSearch: true });
  }
  line.expect('scribe_evidence', 'proves', 'prefix', 'field', 'value', 'all', 'from_ms', 'until_ms');
  const [prefix, field, value] = ['prefix', 'field', 'value'].map(line.text), fromMs = line.number('from_ms'), untilMs = line.number('until_ms');
  return { prefix, field, value, all: line.flag('all'), fromMs, untilMs };
}

/**
 * Verifies the entry of a match. Returns it with its value; null if a later version replaced it, or if it is erased.
 * @param {File} file
 * @param {Trust} trust
 * @param {Rule} rule
 * @param {Question} question
 * @param {Match} match
 * @param {{ key: Uint8Array, index: number } | null} latest the latest version of its key, unless the question is for all
 * @returns {Promise<Result | null>}
 */
async function verifyEntry(file, trust, rule, question, match, latest) {
  const line = await file.next(), name = line.has('value_base64') ? 'value_base64' : 'value';
  const erasure = line.has('erased') && file.proof(line, 'erasure', 'erased');
  const receipt = erasure ? file.proof(line, 'erased', 'erasure') : file.proof(line, 'entry', ...line.has(name) ? [name] : []);
  const value = !line.has(name) ? undefined : name === 'value' ? encode(line.text(name)) : line.base64(name);
  const { index, leaf, opening } = parseReceipt(receipt), isNamed = Number(index) === match.index && leaf?.kind === 'put'
    && covers(rule.prefix, leaf.key) && (!latest || (!compareBytes(latest.key, leaf.key) && latest.index >= match.index));
  const isReplaced = latest && latest.index > match.index;
  const found = await verifyReceipt(receipt, trust, { value: isNamed && !isReplaced ? value : undefined });
  need(isNamed, 'evidence', `entry ${found.index} is not the next one that the page names: a line is missing, repeated or moved`);
  need(!(isReplaced || erasure) || !(value || opening || (isReplaced && erasure)), 'evidence', 'a replaced or erased version must be redacted');
  if (erasure) await provedErasure(erasure, trust, found, 'evidence').then(() => file.erased++);
  if (isReplaced) file.replaced++;
  if (isReplaced || erasure) return null;
  need(value, 'value', 'the line has no value');
  const read = readField(value, rule.path, rule.timePath), eventMs = read?.timeMs ?? Math.min(found.timeMs, TIME_END - 1);
  need(read?.text === question.value, 'evidence', `the field of entry ${found.index} has another text`);
  const record = hex64(eventMs) + hashOf('scribe/blind/v1\n', opening.salt);
  need(record === match.order.slice(32, 80), 'evidence', `entry ${found.index} has another time or salt than its record in the index`);
  return { ...found, value, receipt, eventMs, isUntimed: Boolean(rule.timePath) && read.timeMs === null };
}

/**
 * What a search found, and in `open` why an event may be missing. docs/indexes.md explains the names.
 * @param {{ fromMs: number, untilMs: number }} question
 * @param {{ results: number, replaced: number, unreadable: number, erased: number, lost: number | null, timeField: string | null, untimed: number }} counts
 * @param {{ isEmpty: boolean, timeMs: number }} [proved] the first page of the evidence, if there is any
 */
export function summaryOf({ fromMs, untilMs }, counts, proved) {
  const { unreadable, erased, lost, timeField } = counts, hasEnd = untilMs < TIME_END;
  const reasons = { unproved: !proved, empty: proved?.isEmpty, unreadable, erased, time: timeField && (fromMs || hasEnd), period: proved && hasEnd && proved.timeMs < untilMs };
  return { ...counts, lost: erased ? lost : 0, open: Object.entries(reasons).filter(([, applies]) => applies).map(([name]) => name) };
}

/**
 * Verifies a file as a stream. `onResult` gets each result, oldest first: it is in the ledger, and matches. That none is missing,
 * and that all are of one history, holds only when the promise is fulfilled. An error has the number of its `line`, from 1.
 *
 * The summary speaks of the first `at` entries, and no key changed before `reach`. It covers the ledger up to `timeMs`: warn if the
 * period ends later. `unreadable` and `erased` count versions that were not searched, from the period's beginning on.
 * `untimed` counts results whose time field has no time: they have the entry's.
 * @param {Iterable<Uint8Array> | AsyncIterable<Uint8Array>} pieces the file's bytes, such as `[bytes]`
 * @param {Trust} trust from `parseTrust`
 * @param {{ question?: Partial<Question>, onResult?: (result: Result) => unknown }} [options] what `question` has, the file must be about
 */
export async function verifyEvidence(pieces, trust, { question: asked = {}, onResult } = {}) {
  const lines = split(pieces), file = new File(lines, trust);
  try {
    const question = readQuestion(await file.line());
    for (const [name, wanted] of Object.entries(asked)) {
      need(wanted === undefined || wanted === question[/** @type {keyof Question} */ (name)], 'question', `the file is about another ${name}`);
    }
    let first, reach = 0, count = 0, untimed = 0, start = placeOf(question.fromMs), line;
    for (;;) {
      line = await file.next();
      if (first && line.has('state')) {
        const receipt = file.proof(line, 'state'), { index } = await verifyReceipt(receipt, trust);
        need([4, 9].includes(parseReceipt(receipt).leaf.subtype) && index === reach++, 'evidence', 'it is not the state entry that follows directly');
        continue;
      }
      if (first && start === placeOf(question.untilMs)) break;
      const page = await verifyPage(file.proof(line, 'answer'), trust, question, start, first?.at);
      first ??= page;
      need(page.rule.whole === first.rule.whole, 'question', 'the page is of another index than the first');
      reach ||= page.at;
      file.erased = Math.max(file.erased, page.erased);
      // A state entry changes no key.
      if (page.stateIndex === reach) reach++;
      for (const match of page.matches) {
        let latest = null;
        if (!question.all) {
          const text = file.proof(await file.next(), 'latest'), key = questionOf(text)?.key ?? new Uint8Array();
          const answer = await verifyAnswer(text, trust, { claim: LATEST, key }, { at: page.at, mayEndEarly: false });
          latest = answer.latest;
          need(latest && !parseReceipt(latest.receipt).opening, 'evidence', 'the answer must name a version, and be redacted');
          if (answer.treeSize - 1 === reach) reach++;
        }
        const result = await verifyEntry(file, trust, page.rule, question, match, latest);
        if (!result) continue;
        count++;
        if (result.isUntimed) untimed++;
        await onResult?.(result);
      }
      start = page.end;
    }
    await file.end(line);
    need(file.largest, 'evidence', 'the file has no checkpoint');
    const { at, timeMs, unreadable, rule } = first, { erased, replaced } = file, timeField = rule.timeField || null;
    const summary = summaryOf(question, { results: count, replaced, unreadable, erased, lost: null, timeField, untimed }, first);
    return { question, timeField, summary, count, at, reach, timeMs, unreadable, erased, untimed, checkpoint: file.largest };
  } catch (error) {
    throw error instanceof VerificationError ? Object.assign(error, { line: file.number }) : error;
  } finally {
    await lines.return();
  }
}
