// Reads the pages of one query. It keeps the node's last summary, and adds up only the groups and the chart's bars.
import { get, json, link, sleep } from "./api.js";
import { withFields } from "./events.js";
import { written } from "./format.js";
import { toBytes } from "./keys.js";
import { Task } from "./parts.js";
import { pace } from "./who.js";

/**
 * @typedef {{name: string, events: number, objects: number}} FieldCount
 * @typedef {{results: number, events: number, erased: number, lost: number, unreadable: number, untimed: number, zoneless: number,
 *   fields: FieldCount[]}} Counts
 * @typedef {{tree_size: number, as_of_ms: number, from_ms?: number, until_ms?: number, empty: boolean, zone?: {name: string},
 *   streams?: import("./timeline.js").Description[], sessions?: {name: string, index: number}[]}} FirstPage
 * @typedef {{code: string, key?: string, text: string}} Note
 * @typedef {{counts: Counts, missing_fields: string[], reasons: {code: string, text: string}[], notes: Note[],
 *   coverage?: import("./coverage.js").Coverage, names?: import("./coverage.js").Names}} Summary
 *   `reasons` say why a signed result would be inconclusive
 */

const ROWS = 50;
const PAGE_ROWS_MAX = 1000;
const ATTEMPTS = 5;
const VALUES = 5_000_000;
const VALUE_BYTES = 256 * 1024 * 1024;
const COMMONEST = 100;
/** The steps of the node's charts. Each divides the next. */
const STEPS = [1000, 10000, 60000, 600000, 3600000, 86400000];
const BARS = 5000;
/** @type {Summary} */
const NOTHING_READ = {
  counts: { results: 0, events: 0, erased: 0, lost: 0, unreadable: 0, untimed: 0, zoneless: 0, fields: [] }, missing_fields: [], reasons: [], notes: [],
};

/**
 * Repeats a request that failed with one of these statuses. There is no limit while the node is overloaded: it says so
 * for as long as it collects a name's sessions, and each request continues that work.
 * @template T
 * @param {(number | undefined)[]} statuses
 * @param {AbortSignal} signal
 * @param {(lastStatus?: number) => Promise<T>} request
 */
export async function withRetries(statuses, signal, request) {
  for (let failures = 0, status; ;) {
    try {
      const response = await request(status);
      signal.throwIfAborted();
      return response;
    } catch (/** @type {any} */ error) {
      status = error.status;
      if (error.code !== "overloaded") failures += 1;
      if (signal.aborted || failures === ATTEMPTS || !statuses.includes(status)) throw error;
      await sleep(Math.max(error.retryAfterMs || 500, 1000 * failures));
    }
  }
}

/**
 * With the previous page's carry, the summary also covers the pages before. The request is then a POST, but still a read.
 * Does not use `json` at first, because that takes a slow page for a lost majority.
 * @param {object} query
 * @param {AbortSignal} signal
 * @returns {Promise<any>}
 */
function pageOf(query, signal, carry = "") {
  const options = { signal, query, ...carry && { method: "POST", headers: { "Content-Type": "text/plain" }, body: carry } };
  return withRetries([429, 503], signal, (status) => (link.stale || status === 503 ? json : get)("v1/query", options));
}

export class Scan extends Task {
  /** The first page, without its entries. @type {FirstPage | null} */
  first = null;
  /** What the node says of all pages so far. */
  summary = NOTHING_READ;
  /** @type {import("./events.js").Row[]} */
  rows = [];
  /** The results with each text of `count_by`, and those without one. @type {Map<string, number>} */
  groups = new Map();
  /** The first of these texts, by their count. @type {[string, number][]} */
  commonest = [];
  without = 0;
  groupBytes = 0;
  /** The results in each step of time. @type {Map<number, number>} */
  bars = new Map();
  step = STEPS[0];
  progress = { done: 0, total: 0 };
  /** Where the counts continue, and where the rows do. Null after the last page. @type {string | null} */
  next = "";
  /** @type {string | null} */
  nextRows = "";
  /** The node needs this back with `next`, to continue the summary. */
  carry = "";
  older = new Task(this.app);
  began = Date.now();

  /**
   * @param {{refresh(): void}} app
   * @param {import("./summary.js").Asked & Record<string, unknown>} query
   */
  constructor(app, query, wanted = ROWS) {
    super(app);
    this.query = query;
    this.wanted = wanted;
  }
  get isWhole() {
    return this.next === null;
  }
  get counts() {
    return this.summary.counts;
  }
  get undecided() {
    const { erased, lost, unreadable, untimed } = this.counts;
    return erased + lost + unreadable + untimed;
  }
  /** Whether the undecided versions were all appended so long before the period that the node does not count them as a reason. */
  get hasOnlyEarly() {
    return this.isWhole && this.undecided > 0 && !this.summary.reasons.some(({ code }) => code === "undecided");
  }
  /** The events of a described search that are in no described log. */
  get undescribed() {
    return this.summary.coverage?.logs.reduce((rest, { events }) => rest - events, this.counts.events) ?? 0;
  }
  /** How many rows the counts have found. */
  get total() {
    return this.query.undecided ? this.undecided : this.counts.results;
  }
  /** The question as its first page has fixed it: an age is a time, and later entries stay out. */
  get fixed() {
    const { prefix, filter, time, zone, described, undecided } = this.query;
    const { tree_size: at, from_ms: from = null, until_ms: until = null } = this.first ?? {};
    return { prefix, filter, time, zone, described, undecided, at, from: written(from), until: written(until) };
  }
  /**
   * Reads the results again, from the first page to the last.
   * @param {AbortSignal} signal
   * @returns {AsyncGenerator<Omit<import("./events.js").Row, "fields">[]>}
   */
  async *allResults(signal) {
    for (let cursor = ""; ; await pace()) {
      const { entries, next } = await pageOf({ ...this.fixed, limit: PAGE_ROWS_MAX, cursor }, signal);
      yield entries;
      if (!next) return;
      cursor = next;
    }
  }

  /**
   * Reads to the end, or until `isEnough` says so after a page. It continues where it stopped.
   * @param {() => unknown} isEnough
   */
  read(isEnough = () => false) {
    return this.run(async (signal) => {
      while (this.next !== null) {
        const limit = this.next === this.nextRows ? Math.max(0, this.wanted - this.rows.length) : 0;
        const page = await pageOf({ ...this.query, limit, cursor: this.next }, signal, this.carry);
        this.add(page);
        if (limit) this.addRows(page);
        this.app.refresh();
        if (isEnough()) return;
        await pace();
      }
    });
  }
  /** The counts have these rows already, or will read them again. */
  readRows() {
    const wanted = this.rows.length + ROWS;
    this.wanted = 0;
    return this.older.run(async (signal) => {
      while (this.nextRows !== null && this.rows.length < wanted) {
        this.addRows(await pageOf({ ...this.query, limit: wanted - this.rows.length, cursor: this.nextRows }, signal));
        this.app.refresh();
      }
    });
  }
  halt() {
    for (const task of [this, this.older]) {
      task.stop();
      task.busy = false;
    }
    this.app.refresh();
  }

  /** @param {any} page */
  addRows({ entries, next }) {
    this.rows = [...this.rows, ...entries.map(withFields)];
    this.nextRows = next;
  }
  /** @param {any} page */
  add({ entries: _, summary, carry = "", groups, chart, ...page }) {
    // Otherwise the counts of the last pages would pass for those of the whole search.
    if (!summary || (page.next ? !carry : summary.partial)) {
      throw Object.assign(new Error("the node's response has no summary of all pages so far"),
        { hint: "each node needs version 0.1.7 or later, and a proxy must pass on the body of `POST /v1/query`" });
    }
    if (groups) this.addGroups(groups);
    Object.assign(this, { first: this.first ?? page, next: page.next, progress: page.progress, summary, carry });
    if (!chart?.bars.length) return;
    const bars = [...this.bars, ...chart.bars], step = Math.max(this.step, chart.step_ms);
    this.step = bars.length > BARS ? STEPS.find((larger) => larger > step) ?? step : step;
    this.bars = new Map();
    for (const [ms, number] of bars) {
      const start = ms - ms % this.step;
      this.bars.set(start, (this.bars.get(start) ?? 0) + number);
    }
  }
  /** @param {{values: {value: string, count: number}[], without: number}} groups */
  addGroups({ values, without }) {
    const added = values.filter(({ value }) => !this.groups.has(value));
    const bytes = added.reduce((sum, { value }) => sum + toBytes(value).length, this.groupBytes);
    if (this.groups.size + added.length > VALUES || bytes > VALUE_BYTES) {
      throw Object.assign(new Error("this field has too many values to count: the limit is 5,000,000, or 256 MiB"),
        { hint: "narrow the filter or the period" });
    }
    for (const { value, count } of values) this.groups.set(value, (this.groups.get(value) ?? 0) + count);
    // Counts only grow, so no other value can have overtaken the commonest ones.
    const candidates = new Set([...this.commonest.map(([value]) => value), ...values.map(({ value }) => value)]);
    this.commonest = Array.from(candidates, (value) => /** @type {[string, number]} */ ([value, this.groups.get(value)]))
      .sort(([a, ofA], [b, ofB]) => ofB - ofA || (a < b ? -1 : 1)).slice(0, COMMONEST);
    Object.assign(this, { groupBytes: bytes, without: this.without + without });
  }
}
