// The counts of a query, added up over its pages.
import { addCoverage, noCoverage, withSilences } from './coverage.js';
import { ROLE_FIELDS, streamsOf, TIME_FIELD } from './described.js';
import { listOf, show, UnexpectedAnswer } from './errors.js';
import { TIME_END } from './field.js';
import { Groups } from './groups.js';
import { addNames, sessionsOf } from './names.js';
import { countOf, isZone, textOf } from './page.js';

const NOTES_MAX = 100;
const NONE = { results: 0, events: 0, erased: 0, lost: 0, unreadable: 0, untimed: 0, zoneless: 0, early: 0, ahead: 0, erasedResults: 0, gaps: 0 };

/**
 * What all pages of a query have in common.
 * @param {any} page
 * @param {string | undefined} zone
 */
function scopeOf(page, zone) {
  if (countOf(page, 'as_of_ms') >= TIME_END) throw new UnexpectedAnswer(`as_of_ms is not a time, found ${page.as_of_ms}`);
  if (!isZone(page.zone, zone)) throw new UnexpectedAnswer('a page has another zone than the query');
  const [fromMs, untilMs] = ['from_ms', 'until_ms'].map((name) => page[name] == null ? null : countOf(page, name));
  return { treeSize: countOf(page, 'tree_size'), fromMs, untilMs, asOfMs: countOf(page, 'as_of_ms'), zone: page.zone ?? null, sessions: sessionsOf(page) };
}

/** @param {any} note */
const toNote = (note) => ({ code: textOf(note, 'code'), key: note.key == null ? null : textOf(note, 'key'), text: show(textOf(note, 'text')) });

/** Sums the counts of all pages. Each page must begin where the previous page ended. */
export class Tally {
  isWhole = false;
  progress = { done: 0, total: 0 };
  #prefix; #isContinued; #isDescribed; #zone; #isEmpty = false; #counts = NONE; #without = 0;
  /** @type {import('../index.js').Coverage | null} */
  #coverage = null;
  /** @type {import('../index.js').NameCounts | null} */
  #names = null;
  /** @type {string[] | null} */
  #reasons = null;
  /** @type {import('../index.js').QueryNote[]} */
  #codedNotes = [];
  /** @type {import('../index.js').StreamDescription[] | undefined} */
  #streams;
  /** @type {string[]} */
  #notes = [];
  /** @type {ReturnType<typeof scopeOf> | undefined} */
  #scope;
  /** @type {import('../index.js').FieldCount[]} */
  #fields = [];
  /** @type {Groups | null} */
  #groups;

  /**
   * @param {string} prefix
   * @param {boolean} hasGroups
   * @param {boolean} isContinued the query began at a cursor, so earlier pages are not counted
   * @param {boolean} isDescribed
   * @param {string | undefined} zone
   */
  constructor(prefix, hasGroups, isContinued, isDescribed, zone) {
    this.#zone = zone;
    this.#isDescribed = isDescribed;
    this.#isContinued = isContinued;
    this.#prefix = prefix;
    this.#groups = hasGroups ? new Groups() : null;
  }

  get treeSize() {
    return this.#scope?.treeSize;
  }

  /**
   * Takes all of the page, or nothing.
   * @param {any} page
   */
  add(page) {
    const scope = scopeOf(page, this.#zone), isLast = page.next == null;
    const done = countOf(page.progress, 'done'), total = countOf(page.progress, 'total');
    const counts = { ...this.#counts };
    for (const name of /** @type {(keyof typeof NONE)[]} */ (Object.keys(NONE))) counts[name] += countOf(page.counts, name === 'erasedResults' ? 'erased_results' : name);
    const fields = /** @type {unknown[]} */ (listOf(page.counts, 'fields')).map((one, at) => ({
      name: textOf(one, 'name'),
      events: countOf(one, 'events') + (this.#fields[at]?.events ?? 0),
      objects: countOf(one, 'objects') + (this.#fields[at]?.objects ?? 0),
    }));
    const [now, before] = [fields, this.#fields].map((list) => list.map(({ name }) => name));
    if (this.#scope && JSON.stringify([scope, now]) !== JSON.stringify([this.#scope, before])) {
      throw new UnexpectedAnswer('a page has another tree size, period, zone, sessions or fields than the first');
    }
    const streams = streamsOf(page, this.#isDescribed);
    if (this.#scope && JSON.stringify(streams) !== JSON.stringify(this.#streams)) throw new UnexpectedAnswer('a page has other descriptions than the first');
    // So a query has no more pages than the ledger has entries.
    if (!isLast && !(typeof page.next === 'string' && done > this.progress.done && done <= scope.treeSize)) {
      throw new UnexpectedAnswer(`a page does not lead to a next one: ${done} leaves are done, after ${this.progress.done}`);
    }
    const coverage = streams ? addCoverage(this.#coverage ?? noCoverage(streams), page) : null, names = streams ? addNames(this.#names, page) : null;
    const reasons = isLast ? listOf(page, 'reasons').map(show) : null;
    const codedNotes = [...this.#codedNotes, ...page.coded_notes === undefined ? [] : listOf(page, 'coded_notes').map(toNote)];
    if (this.#groups) {
      const without = countOf(page.groups, 'without');
      this.#groups.add(listOf(page.groups, 'values'));
      this.#without += without;
    }
    [this.#scope, this.#counts, this.#fields, this.#isEmpty] = [scope, counts, fields, page.empty === true];
    [this.#streams, this.#coverage, this.#names, this.#reasons] = [streams, coverage, names, reasons];
    this.#codedNotes = [...new Map(codedNotes.map((note) => [JSON.stringify(note), note])).values()].slice(0, NOTES_MAX);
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
    const { erased, lost, unreadable, untimed, gaps } = this.#counts, isPartial = this.#isContinued || !this.isWhole;
    const { treeSize = null, fromMs = null, untilMs = null, asOfMs = null, zone = null, sessions = [] } = this.#scope ?? {};
    const coverage = this.#coverage && asOfMs !== null && !isPartial
      ? withSilences(this.#coverage, fromMs, Math.min(untilMs ?? Infinity, asOfMs + 1)) : this.#coverage;
    const missingFields = this.#missingFields().map(({ name }) => name);
    const reasons = {
      unproved: true, partial: isPartial, empty: this.#isEmpty, missing_field: missingFields.length > 0,
      undecided: erased + lost + unreadable + untimed > 0, recorded_gap: gaps > 0, unlisted_session: Boolean(this.#names?.unlistedSessions),
    };
    return {
      ...this.#counts,
      fields: this.#fields.map((field) => ({ ...field })),
      missingFields,
      groups: this.#groups && this.#groups.sorted(),
      without: this.#without,
      treeSize,
      from: fromMs === null ? null : new Date(fromMs),
      until: untilMs === null ? null : new Date(untilMs),
      asOfTime: asOfMs === null ? null : new Date(asOfMs),
      ...structuredClone({ reasons: this.#reasons, notes: this.#codedNotes, zone, coverage, names: this.#names, sessions }),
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
