// The counts of a query, added up over its pages.
import { ROLE_FIELDS, streamsOf, TIME_FIELD } from './described.js';
import { listOf, Refused, show, UnexpectedAnswer } from './errors.js';
import { encode } from './verify.js';

const GROUPS_MAX = 10_000;
const GROUP_BYTES_MAX = 4 * 1024 * 1024;
const NOTES_MAX = 100;
const NONE = { results: 0, events: 0, erased: 0, lost: 0, unreadable: 0, untimed: 0, zoneless: 0, early: 0, ahead: 0 };

/**
 * @param {any} source
 * @param {string} name
 * @returns {number}
 */
function countOf(source, name) {
  if (Number.isSafeInteger(source?.[name]) && source[name] >= 0) return source[name];
  throw new UnexpectedAnswer(`${name} of a page is a count, found ${show(source?.[name])}`);
}

/**
 * @param {any} source
 * @param {string} name
 * @returns {string}
 */
function textOf(source, name) {
  if (typeof source?.[name] === 'string') return source[name];
  throw new UnexpectedAnswer(`${name} of a page is text, found ${show(source?.[name])}`);
}

/**
 * @param {Map<string, number>} before
 * @param {unknown[]} values
 */
function joined(before, values) {
  const groups = new Map(before);
  for (const one of values) groups.set(textOf(one, 'value'), (groups.get(textOf(one, 'value')) ?? 0) + countOf(one, 'count'));
  const length = [...groups.keys()].reduce((sum, value) => sum + encode(value).length, 0);
  if (groups.size <= GROUPS_MAX && length <= GROUP_BYTES_MAX) return groups;
  // A node refuses in the same way if one page has so many.
  const detail = `countBy takes a field with up to 10,000 values of 4 MiB in all, found ${groups.size} of ${length} bytes`;
  const code = 'invalid_argument', hint = 'narrow the filter or the period, or count by another field';
  throw new Refused(`${code}: ${detail}; hint: ${hint}`, { code, status: 400, detail, hint });
}

/** Sums the counts of all pages. Each page must begin where the previous page ended. */
export class Tally {
  isWhole = false;
  progress = { done: 0, total: 0 };
  #prefix; #isContinued; #isDescribed; #isEmpty = false; #counts = NONE; #without = 0;
  /** @type {import('../index.js').StreamDescription[] | undefined} */
  #streams;
  /** @type {string[]} */
  #notes = [];
  /** @type {{ treeSize: number, fromMs: number | null, untilMs: number | null } | undefined} */
  #scope;
  /** @type {import('../index.js').FieldCount[]} */
  #fields = [];
  /** @type {Map<string, number> | null} */
  #groups;

  /**
   * @param {string} prefix
   * @param {boolean} hasGroups
   * @param {boolean} isContinued the query began at a cursor, so earlier pages are not counted
   * @param {boolean} isDescribed
   */
  constructor(prefix, hasGroups, isContinued, isDescribed) {
    this.#isDescribed = isDescribed;
    this.#isContinued = isContinued;
    this.#prefix = prefix;
    this.#groups = hasGroups ? new Map() : null;
  }

  get treeSize() {
    return this.#scope?.treeSize;
  }

  /**
   * Takes all of the page, or nothing.
   * @param {any} page
   */
  add(page) {
    const [fromMs, untilMs] = ['from_ms', 'until_ms'].map((name) => page[name] == null ? null : countOf(page, name));
    const scope = { treeSize: countOf(page, 'tree_size'), fromMs, untilMs }, isLast = page.next == null;
    const done = countOf(page.progress, 'done'), total = countOf(page.progress, 'total');
    const counts = { ...this.#counts };
    for (const name of /** @type {(keyof typeof NONE)[]} */ (Object.keys(NONE))) counts[name] += countOf(page.counts, name);
    const fields = /** @type {unknown[]} */ (listOf(page.counts, 'fields')).map((one, at) => ({
      name: textOf(one, 'name'),
      events: countOf(one, 'events') + (this.#fields[at]?.events ?? 0),
      objects: countOf(one, 'objects') + (this.#fields[at]?.objects ?? 0),
    }));
    const [now, before] = [fields, this.#fields].map((list) => list.map(({ name }) => name));
    if (this.#scope && JSON.stringify([scope, now]) !== JSON.stringify([this.#scope, before])) {
      throw new UnexpectedAnswer('a page has another tree size, period or fields than the first');
    }
    const streams = streamsOf(page, this.#isDescribed);
    if (this.#scope && JSON.stringify(streams) !== JSON.stringify(this.#streams)) throw new UnexpectedAnswer('a page has other descriptions than the first');
    // So a query has no more pages than the ledger has entries.
    if (!isLast && !(typeof page.next === 'string' && done > this.progress.done && done <= scope.treeSize)) {
      throw new UnexpectedAnswer(`a page does not lead to a next one: ${done} leaves are done, after ${this.progress.done}`);
    }
    if (this.#groups) {
      const without = countOf(page.groups, 'without');
      this.#groups = joined(this.#groups, listOf(page.groups, 'values'));
      this.#without += without;
    }
    [this.#scope, this.#counts, this.#fields, this.#isEmpty] = [scope, counts, fields, page.empty === true];
    this.#streams = streams;
    if (Array.isArray(page.notes)) this.#notes = [...new Set([...this.#notes, ...page.notes.map(String).map(show)])].slice(0, NOTES_MAX);
    [this.progress, this.isWhole] = [{ done, total }, isLast];
  }

  /**
   * Records that a result was erased after the node had sent its page.
   * @param {boolean} isLost
   */
  erasedMeanwhile(isLost) {
    this.#counts.results = Math.max(0, this.#counts.results - 1);
    this.#counts[isLost ? 'lost' : 'erased']++;
  }

  /** @param {string} name */
  #isRole(name) {
    return this.#isDescribed && ROLE_FIELDS.includes(name);
  }

  #missingFields() {
    // An event without its described time hides nothing: it is undecided if it could match.
    const fields = this.#fields.filter(({ name }) => !(this.#isDescribed && name === TIME_FIELD));
    return fields.filter(({ name, events, objects }) => this.#isRole(name) ? objects > 0 : !events);
  }

  /** @returns {import('../index.js').QuerySummary} */
  summary() {
    const { erased, lost, unreadable, untimed } = this.#counts, { treeSize = null, fromMs = null, untilMs = null } = this.#scope ?? {};
    const missingFields = this.#missingFields().map(({ name }) => name);
    const reasons = {
      unproved: true, partial: this.#isContinued || !this.isWhole, empty: this.#isEmpty, missing_field: missingFields.length > 0,
      undecided: erased + lost + unreadable + untimed > 0,
    };
    return {
      ...this.#counts,
      fields: this.#fields.map((field) => ({ ...field })),
      missingFields,
      groups: this.#groups && new Map([...this.#groups].sort(([a, ofA], [b, ofB]) => ofB - ofA || (a < b ? -1 : 1))),
      without: this.#without,
      treeSize,
      from: fromMs === null ? null : new Date(fromMs),
      until: untilMs === null ? null : new Date(untilMs),
      open: Object.entries(reasons).filter(([, applies]) => applies).map(([name]) => name),
      ...this.#streams && { streams: structuredClone(this.#streams) },
    };
  }

  /** What may be a slip of the finger. */
  warnings() {
    // The pages before a cursor may have had the fields that the remaining pages lack.
    return [...this.#notes, ...this.#isContinued ? [] : this.#ofNames()];
  }

  #ofNames() {
    const slash = /(^|\/)$/.test(this.#prefix) ? '' : '; a name needs a / at its end to cover the keys below it';
    if (this.#isEmpty) return [`nothing was written below «${show(this.#prefix)}»${slash}`];
    const among = this.isWhole ? 'of this period' : 'read so far';
    if (this.#fields.length && !this.#counts.events) return [`there is no event ${among} with a value to look at`];
    return this.#missingFields().map(({ name, objects }) => this.#isRole(name)
      ? `«${name}» is missing in ${objects} of the events ${among}`
      : `no event ${among} has «${show(name)}»${objects ? '; it is an object: name a field below it' : ''}`);
  }
}
