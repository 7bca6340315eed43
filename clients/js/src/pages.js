// Checks the pages of a query, and reads the summary that the node sends with each. Only the groups are added up here.
import { listOf, Refused, show, UnexpectedAnswer } from './errors.js';
import { TIME_END } from './field.js';
import { encode } from './verify.js';

/** @typedef {import('../index.js').QuerySummary} QuerySummary */

const CARRY_BYTES_MAX = 16 * 2 ** 20;
// What all pages of a query have in common.
const SCOPE = ['tree_size', 'from_ms', 'until_ms', 'as_of_ms', 'zone', 'sessions', 'streams'];
// For each unit of a calendar, the day or month that contains 2^48 ms. No event is later.
const CALENDAR_ENDS = new Map([['day', 3_257_812], ['month', 107_035], ['none', 0]]);
const COUNTS = /** @type {const} */ (['results', 'events', 'erased', 'lost', 'unreadable', 'untimed', 'zoneless', 'early', 'ahead', 'gaps']);

/** @type {Omit<QuerySummary, 'groups' | 'without'>} */
const BEFORE_FIRST_PAGE = {
  results: 0, events: 0, erased: 0, lost: 0, unreadable: 0, untimed: 0, zoneless: 0, early: 0, ahead: 0, gaps: 0, erasedResults: 0,
  fields: [], missingFields: [], treeSize: null, from: null, until: null, asOfTime: null, open: ['unproved', 'partial'], reasons: null,
  notes: [], sentences: [], zone: null, coverage: null, names: null, sessions: [],
};

/** What a query keeps of the pages that it has read: the last summary and carry, and the groups of all. */
export class Pages {
  isWhole = false;
  progress = { done: 0, total: 0 };
  /**
   * The body of the request for the next page.
   * @type {Uint8Array | undefined}
   */
  carry;
  /** @type {string[]} */
  warnings = [];
  /** @type {string[] | undefined} */
  #scope;
  #isContinued; #isDescribed; #zone; #groups; #without = 0; #summary = BEFORE_FIRST_PAGE;
  // The results that were erased or lost after their page. Each later summary of the node still counts them.
  #erased = 0; #lost = 0;

  /** @param {{ hasGroups: boolean, isContinued: boolean, isDescribed: boolean, zone?: string }} query */
  constructor({ hasGroups, isContinued, isDescribed, zone }) {
    this.#groups = hasGroups ? new Groups() : null;
    this.#isContinued = isContinued;
    this.#isDescribed = isDescribed;
    this.#zone = zone;
  }

  get treeSize() {
    return this.#summary.treeSize;
  }

  /**
   * Takes all of the page, or nothing.
   * @param {any} page
   */
  add(page) {
    if (page.summary == null) throw new UnexpectedAnswer('a page has no summary; hint: upgrade the node to 0.1.7 or later');
    const summary = toSummary(page, this.#isDescribed), isLast = page.next == null;
    const warnings = [...summary.notes.map(({ text }) => text), ...textsOf(page.summary, 'warnings').map(show)];
    if (!isZone(page.zone, this.#zone)) throw new UnexpectedAnswer('a page has another zone than the query');
    const scope = SCOPE.map((name) => JSON.stringify(page[name] ?? null)), changed = SCOPE.find((_, at) => this.#scope && scope[at] !== this.#scope[at]);
    if (changed) throw new UnexpectedAnswer(`a page differs from the first in its ${changed}`);
    const { done, total } = countsOf(page.progress, ['done', 'total']);
    // So a query has no more pages than the ledger has entries.
    if (!isLast && !(typeof page.next === 'string' && done > this.progress.done && done <= page.tree_size)) {
      throw new UnexpectedAnswer(`a page does not lead to a next one: ${done} leaves are done, after ${this.progress.done}`);
    }
    const carry = isLast ? undefined : encode(textOf(page, 'carry'));
    if (carry && carry.length > CARRY_BYTES_MAX) throw new UnexpectedAnswer(`a carry is limited to ${CARRY_BYTES_MAX} bytes, found ${carry.length}`);
    // If a proxy drops the carry, the node counts from the cursor on.
    if (page.summary.partial !== (this.#isContinued || !isLast)) throw new UnexpectedAnswer('a summary does not cover the pages that were read');
    if (this.#groups) {
      const without = countOf(page.groups, 'without');
      this.#groups.add(listOf(page.groups, 'values'));
      this.#without += without;
    }
    [this.#scope, this.#summary, this.warnings, this.carry] = [scope, summary, warnings, carry];
    [this.progress, this.isWhole] = [{ done, total }, isLast];
  }

  /**
   * Records that a result was erased after the node had sent its page.
   * @param {boolean} isLost
   */
  erasedMeanwhile(isLost) {
    if (isLost) this.#lost++;
    else this.#erased++;
  }

  /** @returns {QuerySummary} */
  summary() {
    const told = structuredClone(this.#summary), gone = this.#erased + this.#lost, open = [...told.open];
    // The node puts it after the first code, and after those for a page that is left and for missing fields.
    if (gone && !open.includes('undecided')) open.splice(1 + Number(open.includes('partial')) + Math.sign(told.missingFields.length), 0, 'undecided');
    return {
      ...told, results: Math.max(0, told.results - gone), erased: told.erased + this.#erased, lost: told.lost + this.#lost, open,
      groups: this.#groups?.sorted() ?? null, without: this.#without,
    };
  }
}

/** The results for each value. Adding a page costs only that page's values. */
export class Groups {
  /** @type {Map<string, number>} */
  #counts = new Map();
  #length = 0; #sizeMax; #lengthMax;

  constructor(sizeMax = 5_000_000, lengthMax = 256 * 2 ** 20) {
    this.#sizeMax = sizeMax;
    this.#lengthMax = lengthMax;
  }

  /**
   * Takes all of a page's values, or none.
   * @param {unknown[]} values
   */
  add(values) {
    /** @type {Map<string, number>} */
    const sums = new Map();
    let size = this.#counts.size, length = this.#length;
    for (const one of values) {
      const value = textOf(one, 'value'), before = sums.get(value) ?? this.#counts.get(value);
      sums.set(value, (before ?? 0) + countOf(one, 'count'));
      if (before === undefined) [size, length] = [size + 1, length + encode(value).length];
    }
    if (size > this.#sizeMax || length > this.#lengthMax) {
      // A node refuses in the same way if one result has too many.
      const limits = `${this.#sizeMax} values or ${this.#lengthMax / 2 ** 20} MiB`;
      const detail = `countBy is limited to ${limits}, found ${size} with ${length} bytes`;
      const code = 'invalid_argument', hint = 'narrow the filter or the period, or count by another field';
      throw new Refused(`${code}: ${detail}; hint: ${hint}`, { code, status: 400, detail, hint });
    }
    for (const [value, sum] of sums) this.#counts.set(value, sum);
    this.#length = length;
  }

  /** The largest count first, then by value. */
  sorted() {
    return new Map([...this.#counts].sort(([a, ofA], [b, ofB]) => ofB - ofA || (a < b ? -1 : 1)));
  }
}

/**
 * The node corrects the case of a zone's name. Its offsets are not verified.
 * @param {any} found
 * @param {string | undefined} asked
 */
export const isZone = (found, asked) => asked === undefined ? found == null : typeof found?.name === 'string' && found.name.toLowerCase() === asked.toLowerCase();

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
 * @template {string} Name
 * @param {unknown} source
 * @param {readonly Name[]} names
 */
const countsOf = (source, names) => /** @type {Record<Name, number>} */ (Object.fromEntries(names.map((name) => [name, countOf(source, name)])));

/**
 * @param {any} source
 * @param {string} name
 * @returns {string[]}
 */
export function textsOf(source, name) {
  const texts = source?.[name];
  if (Array.isArray(texts) && texts.every((text) => typeof text === 'string')) return texts;
  throw new UnexpectedAnswer(`${name} of a page is not a list of texts`);
}

/** @type {(source: unknown, name: string) => any[]} */
const itemsOf = listOf;

/** @type {(source: any, name: string) => any[]} */
const optionalItemsOf = (source, name) => source[name] === undefined ? [] : listOf(source, name);

/**
 * @param {any} page
 * @param {boolean} isDescribed
 * @returns {typeof BEFORE_FIRST_PAGE}
 */
function toSummary(page, isDescribed) {
  const { summary } = page, streams = streamsOf(page, isDescribed);
  if (countOf(page, 'as_of_ms') >= TIME_END) throw new UnexpectedAnswer(`as_of_ms is not a time, found ${page.as_of_ms}`);
  const [from, until, asOfTime] = ['from_ms', 'until_ms', 'as_of_ms'].map((name) => page[name] == null ? null : new Date(countOf(page, name)));
  return {
    ...countsOf(summary.counts, COUNTS),
    erasedResults: countOf(summary.counts, 'erased_results'),
    fields: itemsOf(summary.counts, 'fields').map((one) => ({ name: textOf(one, 'name'), ...countsOf(one, ['events', 'objects']) })),
    missingFields: textsOf(summary, 'missing_fields'),
    treeSize: countOf(page, 'tree_size'),
    from,
    until,
    asOfTime,
    open: textsOf(summary, 'open').map(show),
    // Unlike the summary's reasons, the page's also cover the pages before a cursor.
    reasons: page.next == null ? textsOf(page, 'reasons').map(show) : null,
    notes: itemsOf(summary, 'notes').map((one) => ({ code: textOf(one, 'code'), key: one.key == null ? null : textOf(one, 'key'), text: show(textOf(one, 'text')) })),
    sentences: textsOf(summary, 'sentences').map(show),
    zone: page.zone ?? null,
    coverage: isDescribed ? toCoverage(summary.coverage) : null,
    names: isDescribed && summary.names != null ? toNames(summary.names) : null,
    sessions: optionalItemsOf(page, 'sessions').map((one) => ({ name: textOf(one, 'name'), openedBy: countOf(one, 'index') })),
    ...streams && { streams },
  };
}

/**
 * @param {any} page
 * @param {boolean} isDescribed
 * @returns {import('../index.js').StreamDescription[] | undefined}
 */
function streamsOf(page, isDescribed) {
  if (!isDescribed) {
    if (page.streams != null) throw new UnexpectedAnswer('a page of a plain query has descriptions');
    return undefined;
  }
  /** @type {any[]} */
  const streams = listOf(page, 'streams');
  if (streams.some((stream) => typeof stream?.keys !== 'string')) throw new UnexpectedAnswer('a description of a page has no keys');
  if (new Set(streams.map(({ keys }) => keys)).size < streams.length) throw new UnexpectedAnswer('a page has two descriptions of the same keys');
  return streams;
}

/**
 * @param {any} coverage
 * @returns {import('../index.js').Coverage}
 */
function toCoverage(coverage) {
  if (!coverage) throw new UnexpectedAnswer('a page of a described query has no coverage');
  const { unit } = coverage, end = CALENDAR_ENDS.get(unit);
  if (end === undefined) throw new UnexpectedAnswer(`the coverage of a page has an unknown unit: ${show(unit)}`);
  /** @type {(run: any) => [number, number]} */
  const toRun = (run) => {
    if (Array.isArray(run) && run.length === 2 && run.every(Number.isSafeInteger) && run[0] >= 0 && run[1] > 0 && run[0] + run[1] <= end) return [run[0], run[1]];
    throw new UnexpectedAnswer(`the coverage of a page has an invalid run: ${show(JSON.stringify(run))}`);
  };
  const toSilence = (/** @type {number[]} */ [first, length]) => ({ first: new Date(unit === 'day' ? Date.UTC(1970, 0, 1 + first) : Date.UTC(1970, first)), length });
  const logs = itemsOf(coverage, 'logs').map((log) => ({
    keys: textOf(log, 'keys'),
    ...countsOf(log, ['results', 'events', 'untimed', 'erased', 'gaps', 'others']),
    lacking: countsOf(log.lacking, ['who', 'what', 'object']),
    runs: itemsOf(log, 'runs').map(toRun),
    silence: log.silence == null ? null : toSilence(toRun(log.silence)),
  }));
  return { unit, logs };
}

/**
 * @param {unknown} names
 * @returns {import('../index.js').NameCounts}
 */
const toNames = (names) => ({
  ...countsOf(names, ['whole', 'session', 'text']),
  lastPart: countOf(names, 'last_part'),
  unlistedSessions: countOf(names, 'unlisted_sessions'),
  actors: optionalItemsOf(names, 'actors').map((one) => ({ value: textOf(one, 'value'), count: countOf(one, 'count') })),
  mentions: optionalItemsOf(names, 'mentions').map((one) => ({ keys: textOf(one, 'keys'), field: textOf(one, 'field'), count: countOf(one, 'count') })),
});
