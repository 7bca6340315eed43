// Adds up what the pages of a described search say about each log and about the names, as docs/format-results.md specifies.
import { html, visible } from "./common.js";
import { coverageInBrief, coverageTable, DAY_MS, LISTED_MAX, nameLists, namesInBrief } from "./coverage-view.js";
import { otherEvents } from "./terms.js";

/**
 * @typedef {import("./coverage-view.js").Run} Run
 * @typedef {{results: number, events: number, untimed: number, erased: number, gaps: number, others: number, dates: Set<number>}} LogCounts
 */

/** Beyond so many days of all logs together, the calendars have months; beyond so many months, they are dropped. */
const DATES_MAX = 100000;
const UNITS = ["day", "month", "none"];
const LOG_COUNTS = /** @type {const} */ (["results", "events", "untimed", "erased", "gaps", "others"]);
const WAYS = /** @type {const} */ (["whole", "last_part", "session", "text"]);

/** @returns {LogCounts} */
const emptyLog = () => ({ results: 0, events: 0, untimed: 0, erased: 0, gaps: 0, others: 0, dates: new Set() });

/** The number of the day or month that has this time. @param {string} unit @param {number} ms */
function dateAt(unit, ms) {
  const time = new Date(ms);
  return unit === "day" ? Math.floor(ms / DAY_MS) : 12 * (time.getUTCFullYear() - 1970) + time.getUTCMonth();
}

/** @param {Set<number>} dates */
function runsOf(dates) {
  /** @type {Run[]} */
  const runs = [];
  for (const date of [...dates].sort((a, b) => a - b)) {
    if (dates.has(date - 1)) runs[runs.length - 1][1] += 1;
    else runs.push([date, 1]);
  }
  return runs;
}

/**
 * The first of the longest stretches between `first` and `end` that no run covers.
 * @param {Run[]} runs @param {number} first @param {number} end
 */
function longestSilence(runs, first, end) {
  /** @type {Run | null} */
  let longest = null, start = first;
  for (const [next, length] of [...runs, [end, 0]]) {
    const silent = Math.min(next, end) - start;
    if (silent > (longest?.[1] ?? 0)) longest = [start, silent];
    start = Math.max(start, next + length);
  }
  return longest;
}

/**
 * Adds the counts of a page's list. Every page has its first 101 by bytes, so the first 101 of the union have their whole counts.
 * @template {{count: number}} T
 * @param {T[]} known @param {T[]} added @param {(item: T) => string} nameOf
 */
function united(known, added, nameOf) {
  const bytesOf = (/** @type {T} */ item) => String.fromCharCode(...new TextEncoder().encode(nameOf(item)));
  return [...Map.groupBy([...known, ...added], bytesOf)].sort(([a], [b]) => (a < b ? -1 : 1)).slice(0, LISTED_MAX + 1)
    .map(([, [item, again]]) => ({ ...item, count: item.count + (again?.count ?? 0) }));
}

export class Coverage {
  unit = UNITS[0];
  /** @type {Map<string, LogCounts>} */
  logs = new Map();
  ways = { whole: 0, last_part: 0, session: 0, text: 0 };
  /** @type {{value: string, count: number}[]} */
  actors = [];
  /** @type {import("./coverage-view.js").Mention[]} */
  mentions = [];

  /** @param {any} page */
  add({ coverage, names }) {
    if (names) {
      for (const way of WAYS) this.ways[way] += names[way];
      this.actors = united(this.actors, names.actors ?? [], ({ value }) => value);
      this.mentions = united(this.mentions, names.mentions ?? [], ({ keys, field }) => `${keys}\0${field}`);
    }
    if (!coverage) return;
    while (UNITS.indexOf(this.unit) < UNITS.indexOf(coverage.unit)) this.coarsen();
    for (const added of coverage.logs ?? []) {
      const log = this.logs.get(added.keys) ?? emptyLog();
      this.logs.set(added.keys, log);
      for (const name of LOG_COUNTS) log[name] += added[name] ?? 0;
      for (const [first, length] of this.unit === "none" ? [] : added.runs ?? []) {
        for (let date = first; date < first + length; date += 1) log.dates.add(coverage.unit === this.unit ? date : dateAt("month", date * DAY_MS));
      }
    }
    while (this.logs.values().reduce((sum, { dates }) => sum + dates.size, 0) > DATES_MAX) this.coarsen();
  }
  coarsen() {
    this.unit = UNITS[UNITS.indexOf(this.unit) + 1];
    for (const log of this.logs.values()) log.dates = new Set(this.unit === "none" ? [] : log.dates.values().map((day) => dateAt("month", day * DAY_MS)));
  }

  /**
   * @param {import("./scan.js").FirstPage} page
   * @returns {import("./coverage-view.js").CoverageSummary}
   */
  summary({ streams = [], from_ms: from, until_ms: until = Infinity, as_of_ms: asOf }) {
    const { unit } = this, end = unit === "none" ? 0 : dateAt(unit, Math.min(until, asOf + 1));
    // Only whole days or months are silent. Without a beginning, each log has its own.
    const startOf = (/** @type {Run[]} */ runs) => Math.min(end, from === undefined ? runs[0]?.[0] ?? end : dateAt(unit, from - 1) + 1);
    const logs = streams.filter(({ ignore }) => !ignore).map(({ keys }) => {
      const { dates, ...counts } = this.logs.get(keys) ?? emptyLog(), runs = runsOf(dates);
      return { keys: visible(keys), ...counts, runs, silence: longestSilence(runs, startOf(runs), end) };
    });
    const first = Math.min(end, ...logs.map(({ runs }) => startOf(runs)));
    return { unit, logs, period: [first, end - first] };
  }
}

/** The logs and the names of a finished search. Before its last page, unread days would look like silence. */
export class CoveragePanels {
  /** @type {import("./scan.js").Scan | null} */
  scan = null;
  /** @type {{title: string, brief: string, body: Node}[]} */
  panels = [];
  /** The keys of the logs without any event. @type {string[]} */
  empty = [];
  /** What the user has opened or closed, by title. @type {Record<string, boolean>} */
  isOpen = {};

  /**
   * Draws them once for each search.
   * @param {import("./scan.js").Scan} scan
   * @param {(changes: {filter: string}) => string} address
   */
  update(scan, address) {
    const { coverage, first, isWhole, query: { described, undecided, filter } } = scan;
    if (scan === this.scan) return;
    Object.assign(this, { scan: isWhole ? scan : null, panels: [], empty: [] });
    if (!first || !isWhole || !described || undecided) return;
    const summary = coverage.summary(first), listing = (/** @type {string[]} */ fields) => address({ filter: otherEvents(filter, fields) });
    // A word is not sought in the metadata.
    const places = new Set(["", ...coverage.mentions.map(({ field }) => field).filter((field) => field.startsWith("@meta."))]);
    const names = {
      ...coverage.ways, others: coverage.logs.values().reduce((sum, { others }) => sum + others, 0), others_link: listing([...places]),
      actors: coverage.actors.map(({ value, count }) => ({ value: visible(value), count })),
      mentions: coverage.mentions.map(({ keys, field, count }) => ({ keys: visible(keys), field: visible(field), count, link: listing([field]) })),
      sessions: (first.sessions ?? []).map(({ name, index }) => ({ name: visible(name), index, link: `#/entry/${index}` })),
    };
    this.empty = summary.logs.filter(({ events }) => !events).map(({ keys }) => keys);
    if (summary.logs.length) this.panels.push({ title: "Coverage", brief: coverageInBrief(summary), body: coverageTable(summary) });
    if (namesInBrief(names)) this.panels.push({ title: "Names", brief: namesInBrief(names), body: nameLists(names) });
  }
  /** @param {Record<string, boolean>} startsOpen by title */
  view(startsOpen) {
    return this.panels.map(({ title, brief, body }) => html`<details class="basis" .open=${this.isOpen[title] ?? startsOpen[title]}>
      <summary @click=${(/** @type {any} */ { currentTarget }) => { this.isOpen[title] = !currentTarget.parentNode.open; }}><h2>${title}</h2>
        <span class="soft">${brief}</span></summary>${body}</details>`);
  }
}
