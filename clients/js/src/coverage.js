// What each log of a described query had in the period: its counts, its days with events, and its longest silence.
import { listOf, show, UnexpectedAnswer } from './errors.js';
import { TIME_END } from './field.js';
import { byBytes, countOf, textOf } from './page.js';

/**
 * @typedef {import('../index.js').Coverage} Coverage
 * @typedef {import('../index.js').LogCoverage} LogCoverage
 * @typedef {Coverage['unit']} Unit
 * @typedef {LogCoverage['runs']} Runs
 */

/** @type {Unit[]} */
const UNITS = ['day', 'month', 'none'];
const NO_COUNTS = { results: 0, events: 0, untimed: 0, erased: 0, gaps: 0, others: 0 };
const NO_ROLES = { who: 0, what: 0, object: 0 };
// The days or months of all logs together.
const CALENDAR_MAX = 100_000;
const DAY_MS = 86_400_000;

/**
 * The day or month of a time, counted from January 1970.
 * @param {number} ms
 * @param {Unit} unit
 */
function numberAt(ms, unit) {
  const date = new Date(ms);
  return unit === 'day' ? Math.floor(ms / DAY_MS) : (date.getUTCFullYear() - 1970) * 12 + date.getUTCMonth();
}

/** @param {Runs} runs */
function united(runs) {
  /** @type {[number, number][]} */
  const found = [];
  for (const [first, length] of runs.toSorted(([a], [b]) => a - b)) {
    const last = found.at(-1);
    if (last && first <= last[0] + last[1]) last[1] = Math.max(last[1], first + length - last[0]);
    else found.push([first, length]);
  }
  return found;
}

/** @param {readonly { runs: Runs }[]} logs */
const lengthOf = (logs) => logs.flatMap(({ runs }) => runs).reduce((sum, [, length]) => sum + length, 0);

/**
 * @param {Runs} runs
 * @param {Unit} from
 * @param {Unit} unit no finer than `from`
 * @returns {Runs}
 */
function inUnit(runs, from, unit) {
  if (unit === from) return runs;
  return unit === 'none' ? [] : united(runs.map(([first, length]) => {
    const [start, last] = [first, first + length - 1].map((day) => numberAt(day * DAY_MS, unit));
    return [start, last + 1 - start];
  }));
}

/**
 * @param {Coverage} coverage
 * @param {Unit} unit
 * @returns {Coverage}
 */
const coarsened = (coverage, unit) => ({ unit, logs: coverage.logs.map((log) => ({ ...log, runs: inUnit(log.runs, coverage.unit, unit) })) });

/**
 * @param {unknown} log
 * @param {Unit} unit
 */
function checkRuns(log, unit) {
  const last = unit === 'none' ? 0 : numberAt(TIME_END, unit);
  let end = 0;
  for (const run of listOf(log, 'runs')) {
    const isPair = Array.isArray(run) && run.length === 2 && run.every(Number.isSafeInteger);
    if (!(isPair && end <= run[0] && run[1] > 0 && run[0] + run[1] <= last)) {
      throw new UnexpectedAnswer(`the coverage of a page has an invalid run: ${show(JSON.stringify(run))}`);
    }
    end = run[0] + run[1];
  }
}

/**
 * The sums of the counts that `names` has.
 * @template {Record<string, number>} T
 * @param {T} names
 * @param {unknown} before
 * @param {unknown} added
 */
const sums = (names, before, added) =>
  /** @type {T} */ (Object.fromEntries(Object.keys(names).map((name) => [name, countOf(before, name) + countOf(added, name)])));

/**
 * The coverage before the first page.
 * @param {import('../index.js').StreamDescription[]} streams
 * @returns {Coverage}
 */
export function noCoverage(streams) {
  const names = streams.filter(({ ignore }) => !ignore).map(({ keys }) => keys).sort(byBytes);
  return { unit: 'day', logs: names.map((keys) => ({ keys, ...NO_COUNTS, lacking: { ...NO_ROLES }, runs: [], silence: null })) };
}

/**
 * @param {Coverage} before
 * @param {any} page
 */
export function addCoverage(before, page) {
  if (!page.coverage) throw new UnexpectedAnswer('a page of a described query has no coverage');
  const added = listOf(page.coverage, 'logs'), pageUnit = page.coverage.unit;
  if (!UNITS.includes(pageUnit)) throw new UnexpectedAnswer(`the coverage of a page has an unknown unit: ${show(pageUnit)}`);
  for (const log of added) checkRuns(log, pageUnit);
  if (lengthOf(added) > CALENDAR_MAX) {
    throw new UnexpectedAnswer(`the coverage of a page is limited to ${CALENDAR_MAX} ${pageUnit}s, found ${lengthOf(added)}`);
  }
  const unit = UNITS[Math.max(UNITS.indexOf(pageUnit), UNITS.indexOf(before.unit))];
  const logs = new Map(coarsened(before, unit).logs.map((log) => [log.keys, log]));
  for (const log of added) {
    const old = logs.get(textOf(log, 'keys'));
    if (!old) throw new UnexpectedAnswer(`the coverage of a page has a log without a description: ${show(log.keys)}`);
    const runs = united([...old.runs, ...inUnit(log.runs, pageUnit, unit)]);
    logs.set(old.keys, { ...old, ...sums(NO_COUNTS, old, log), lacking: sums(NO_ROLES, old.lacking, log.lacking), runs });
  }
  /** @type {Coverage} */
  let coverage = { unit, logs: [...logs.values()] };
  while (lengthOf(coverage.logs) > CALENDAR_MAX) coverage = coarsened(coverage, UNITS[UNITS.indexOf(coverage.unit) + 1]);
  return coverage;
}

/**
 * Adds each log's longest silence among the days or months that lie wholly between these times.
 * @param {Coverage} coverage
 * @param {number | null} fromMs
 * @param {number} endMs
 * @returns {Coverage}
 */
export function withSilences({ unit, logs }, fromMs, endMs) {
  if (unit === 'none') return { unit, logs };
  const end = numberAt(endMs, unit);
  const silenceOf = (/** @type {Runs} */ runs) => {
    let start = fromMs === null ? runs[0]?.[0] ?? end : numberAt(fromMs - 1, unit) + 1, first = 0, longest = 0;
    for (const [following, length] of [...runs, [end, 0]]) {
      if (Math.min(following, end) - start > longest) [first, longest] = [start, Math.min(following, end) - start];
      start = Math.max(start, following + length);
    }
    return longest ? { first: new Date(unit === 'day' ? first * DAY_MS : Date.UTC(1970, first)), length: longest } : null;
  };
  return { unit, logs: logs.map((log) => ({ ...log, silence: silenceOf(log.runs) })) };
}
