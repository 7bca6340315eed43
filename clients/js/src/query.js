// Queries by a filter: the question, the requests, and the check of each result. Only the node reads the filter.
import { fromMember, target } from './bytes.js';
import { stoppable } from './ending.js';
import { Erased, exact, InvalidArgument, listOf, parse, show, showTyped, UnexpectedAnswer, VerificationFailed } from './errors.js';
import { covers } from './evidence.js';
import { parseTime } from './field.js';
import { PART_LENGTH_MAX } from './find.js';
import { filterWith } from './names.js';
import { checkOptions } from './options.js';
import { Pages, textsOf } from './pages.js';

/**
 * @typedef {import('./requests.js').Requests} Requests
 * @typedef {import('../index.js').QueryOptions} QueryOptions
 * @typedef {{ key: Uint8Array, index: number, kind: string, value?: Uint8Array, erasedBy?: number }} Named
 * @typedef {{ prove: (requests: Requests, named: Named[]) => Promise<any[]> } | { read: (entry: any) => object }} Reader
 * A client proves the entries of a page, or only reads them.
 */

const PAGE = 1000;
export const OPTIONS = ['time', 'described', 'who', 'object', 'zone', 'fromTime', 'until', 'fromIndex', 'appendedSince', 'at', 'limit', 'oldestFirst', 'undecided', 'countBy', 'progress', 'onWarning', 'signal'];

/**
 * @param {unknown} text
 * @param {string} name
 */
function toText(text, name) {
  if (typeof text === 'string' && text.isWellFormed()) return text;
  throw new InvalidArgument(`the ${name} of a query is text, found ${show(text)}`);
}

/**
 * @param {unknown} number
 * @param {string} name
 */
export function toWhole(number, name, hint = '') {
  if (number === undefined || number === null) return undefined;
  if (typeof number === 'number' && Number.isSafeInteger(number) && number >= 0) return number;
  throw new InvalidArgument(`${name} is a whole number from 0 to 2^53 - 1, found ${showTyped(number)}${hint}`);
}

/**
 * A Date, or an age as text: only the node's clock says what that means.
 * @param {unknown} moment
 * @param {string} name
 */
export function toMoment(moment, name, takesAge = true) {
  if (moment === undefined || moment === null) return undefined;
  const text = moment instanceof Date ? moment.toJSON() : moment;
  if (typeof text === 'string') {
    if (takesAge && /^\d+(?:[smhdwy]|mo)$/.test(text)) return text;
    // Logs also write a comma before the fraction, and a zone after a space. Field indexes do not read these forms.
    const time = text.slice(0, 19) + text.slice(19).replace(',', '.').replace(/ (UTC|GMT)$/, 'Z').replace(/ (?=[+-])/, '');
    const ms = parseTime(time) ?? parseTime(`${time}Z`) ?? parseTime(`${text}T00:00:00Z`);
    if (ms !== null) return new Date(ms);
  }
  const other = takesAge ? 'an age such as 24h' : 'a tree size';
  throw new InvalidArgument(`${name} is a Date from 1970 on, text such as 2026-03-01 or 2026-03-01T08:00:00Z, or ${other}; found ${show(moment)}`);
}

/**
 * @param {unknown} moment
 * @param {number} otherwise
 */
const msOf = (moment, otherwise) => moment instanceof Date ? moment.getTime() : otherwise;

/**
 * The parameters of each request.
 * @param {unknown} prefix
 * @param {unknown} filter
 * @param {QueryOptions} options
 */
export function toParameters(prefix, filter, { time, who, object, zone, countBy, oldestFirst = false, undecided = false, described = false, fromIndex, at, ...moments }) {
  for (const [name, flag] of Object.entries({ oldestFirst, undecided, described })) {
    if (typeof flag !== 'boolean') throw new InvalidArgument(`${name} is true or false, found ${showTyped(flag)}`);
  }
  const names = Object.entries({ who, object }).filter(([, given]) => given !== undefined), text = toText(filter ?? '', 'filter');
  const isDescribed = described || names.length > 0;
  if (isDescribed && time != null) {
    throw new InvalidArgument(`time and ${names[0]?.[0] ?? 'described'} cannot be used together; hint: each description names its time field`);
  }
  if (zone != null && time == null) throw new InvalidArgument('zone requires time; hint: a described stream has its zone in its description');
  const from = toMoment(moments.fromTime, 'fromTime'), until = toMoment(moments.until, 'until');
  if (msOf(from, 0) >= msOf(until, Infinity)) {
    throw new InvalidArgument(`a period ends after it begins, found from ${show(moments.fromTime ?? 1970)} until ${show(moments.until)}`);
  }
  return {
    prefix: toText(prefix, 'prefix') || undefined,
    filter: names.length ? filterWith(names, text) : text || undefined,
    time: time == null ? undefined : toText(time, 'time'),
    zone: zone == null ? undefined : toText(zone, 'zone'),
    count_by: countBy == null ? undefined : toText(countBy, 'countBy'),
    from,
    until,
    since: toWhole(fromIndex, 'fromIndex', '; hint: a period begins with fromTime'),
    appended_since: toMoment(moments.appendedSince, 'appendedSince'),
    at: typeof at === 'number' ? toWhole(at, 'at') : toMoment(at, 'at', false),
    oldest_first: oldestFirst ? 'true' : undefined,
    undecided: undecided ? 'true' : undefined,
    described: isDescribed ? 'true' : undefined,
  };
}

/**
 * @param {any} entry
 * @returns {Named}
 */
function toNamed(entry) {
  const key = fromMember(entry, 'key'), { kind } = entry, erasedBy = entry.erased_by == null ? undefined : exact(entry.erased_by);
  if (!key || !['put', 'delete'].includes(kind)) throw new UnexpectedAnswer('a result of a query is no put or delete of a key');
  // Without a value, the receipt would not be opened.
  return { key, index: entry.index, kind, erasedBy, value: kind === 'put' ? fromMember(entry, 'value') ?? new Uint8Array() : undefined };
}

/**
 * The node's cursor, and the index of the last result before it (QUERY-10 of clients/SPEC.md).
 * @param {unknown} cursor
 * @returns {[string | undefined, number | undefined]}
 */
function splitCursor(cursor) {
  const text = toText(cursor ?? '', 'cursor'), parts = /^(.*)\.(\d{1,20})$/s.exec(text);
  return parts ? [parts[1], toWhole(Number(parts[2]), 'the index in a cursor')] : [text || undefined, undefined];
}

/** One query, and how far it has come. */
class Scan {
  #asked; #limit; #progress; #warn; #hasWarned = false;
  /** @type {string | undefined} */
  #cursor;
  /** @type {number | undefined} */
  #last;
  /**
   * The node's cursor after the last result that the caller has taken. It is valid only at the end of a page.
   * @type {string | undefined}
   */
  #resumeAt;
  #canResume = false;

  /**
   * @param {unknown} prefix
   * @param {unknown} filter
   * @param {QueryOptions} options
   */
  constructor(prefix, filter, options) {
    this.#asked = toParameters(prefix, filter, options);
    this.#limit = toWhole(options.limit, 'limit') ?? Infinity;
    this.#progress = options.progress;
    this.#warn = options.onWarning ?? ((/** @type {string} */ text) => console.warn(`scribe-ledger: ${text}`));
    [this.#cursor, this.#last] = splitCursor(options.cursor);
    const { count_by: countBy, described, zone } = this.#asked;
    this.pages = new Pages({ hasGroups: countBy !== undefined, isContinued: this.#cursor !== undefined, isDescribed: Boolean(described), zone });
  }

  /** The node's cursor with the index of the last result, so that the next call can check the order across calls. */
  cursor() {
    if (!this.#canResume) throw new InvalidArgument('the cursor is available only at the end of a page; hint: set limit, and read all results');
    if (this.#resumeAt === undefined) return null;
    return this.#last === undefined ? this.#resumeAt : `${this.#resumeAt}.${this.#last}`;
  }

  /**
   * @param {Requests} requests
   * @param {Reader} reader
   */
  async *results(requests, reader) {
    if (!this.#limit) return await this.count(requests);
    for (let left = this.#limit; left && !this.pages.isWhole;) {
      const entries = await this.#page(requests, Math.min(left, PAGE));
      this.#resumeAt = this.#cursor;
      this.#canResume = !entries.length;
      const named = 'prove' in reader ? entries.map(toNamed) : [], proved = 'prove' in reader ? await reader.prove(requests, named) : [];
      for (const [at, entry] of entries.entries()) {
        const told = {
          eventTime: entry.event_ms == null ? null : new Date(entry.event_ms),
          undecided: entry.undecided ?? null,
          ...this.#asked.described && { roles: { who: textsOf(entry.roles, 'who'), what: textsOf(entry.roles, 'what'), object: textsOf(entry.roles, 'object') } },
        };
        const result = 'prove' in reader ? this.#checked(proved[at], named[at], told)
          : Object.assign(reader.read(entry), told, told.undecided === 'lost' && { lost: true });
        if (requests.ended) throw requests.ended;
        this.#last = entry.index;
        this.#canResume = at === entries.length - 1;
        if (!result) continue;
        left--;
        yield result;
      }
    }
    this.#warnOnce();
  }

  /**
   * Reads the remaining pages without their entries.
   * @param {Requests} requests
   */
  async count(requests) {
    while (!this.pages.isWhole) await this.#page(requests, 0);
    this.#warnOnce();
  }

  #warnOnce() {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    for (const text of this.pages.warnings) this.#warn(text);
  }

  /**
   * @param {Requests} requests
   * @param {number} limit
   * @returns {Promise<any[]>}
   */
  async #page(requests, limit) {
    const read = async (/** @type {any} */ answer) => parse(await answer.text(PART_LENGTH_MAX));
    // `not_found` says that the ledger has no descriptions.
    const missing = this.#asked.described && 'possible';
    const carried = this.pages.carry && { method: 'POST', headers: { 'content-type': 'text/plain' }, body: this.pages.carry };
    const page = await requests.call(target('/v1/query', { ...this.#asked, limit, cursor: this.#cursor }), { read, missing, ...carried });
    const entries = listOf(page, 'entries');
    if (entries.length > limit) throw new UnexpectedAnswer(`a page may have ${limit} entries, found ${entries.length}`);
    for (const entry of entries) exact(entry?.index);
    const { at } = this.#asked, isFirst = this.pages.treeSize === null;
    this.pages.add(page);
    this.#cursor = page.next ?? undefined;
    if (isFirst && typeof at === 'number' && page.tree_size < at) {
      this.#warn(`at=${at} is inside a transaction and was rounded down to ${page.tree_size}; hint: to get the next page, pass cursor`);
    }
    this.#progress?.(this.pages.progress.done, this.pages.progress.total);
    return entries;
  }

  /**
   * Null if the value was erased after the node had read it.
   * @param {any} proved an `Included`, or an `Erased`
   * @param {Named} named
   * @param {{ eventTime: Date | null, undecided: string | null, roles?: import('../index.js').Roles }} told
   */
  #checked(proved, named, told) {
    const { prefix, time, from, until, since = 0, appended_since: appended, at, oldest_first: oldestFirst, undecided, described } = this.#asked;
    const hasLedgerTime = time === undefined && !described;
    const isErased = proved instanceof Erased, { entry = proved, lost } = /** @type {any} */ (proved);
    const { index } = entry, ms = entry.time.getTime(), last = this.#last;
    const asked = (/** @type {boolean} */ holds, /** @type {string} */ why) => {
      if (!holds) throw new VerificationFailed('question', `the node sent entry ${index}, ${why}`, entry.receipt);
    };
    const isInPeriod = !hasLedgerTime || (ms >= msOf(from, 0) && ms < msOf(until, Infinity));
    asked(!prefix || covers(prefix, named.key), 'whose key has another prefix');
    asked(last === undefined || (oldestFirst ? index > last : index < last), 'which is out of order, or repeats an earlier result');
    asked(index >= since && (typeof at !== 'number' || index < at), 'whose index was not asked for');
    asked(isInPeriod && ms >= msOf(appended, 0) && ms <= msOf(at, Infinity), 'whose time was not asked for');
    if (isErased && named.erasedBy === undefined && !undecided) {
      this.pages.erasedMeanwhile(lost);
      return null;
    }
    const reason = !undecided ? null : !isErased ? told.undecided : lost ? 'lost' : 'erased';
    // The page may still have the roles of a value that was erased since.
    const roles = isErased ? { who: [], what: [], object: [] } : told.roles;
    return Object.assign(entry, { eventTime: hasLedgerTime ? new Date(ms) : told.eventTime, undecided: reason }, described && { roles });
  }
}

/**
 * The results of a query: a generator with `summary`, `cursor` and `count`.
 * @param {Requests} requests
 * @param {Reader} reader
 * @param {unknown} prefix
 * @param {unknown} filter
 * @param {QueryOptions | undefined} given
 */
export function query(requests, reader, prefix, filter, given) {
  const options = checkOptions(given, 'query', [...OPTIONS, 'cursor']), scan = new Scan(prefix, filter, options);
  const results = stoppable((stop) => scan.results(requests.until(options.signal, stop), reader));
  const count = async () => {
    await results.return();
    await scan.count(requests.until(options.signal));
    return scan.pages.summary();
  };
  return Object.defineProperties(results, { summary: { get: () => scan.pages.summary() }, cursor: { get: () => scan.cursor() }, count: { value: count } });
}
