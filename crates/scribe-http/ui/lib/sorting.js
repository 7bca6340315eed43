// The results of a search by the event's time. The node sends them in the order of appending, so this reads all and keeps the first,
// or those nearest to a marked event.
import { button, count, html, many, nothing, problem, Task } from "./common.js";
import { withFields } from "./events.js";

const ROWS = 50;
const ROWS_MAX = 1000;
const ROWS_BEFORE_MARK = 10;

export class TimeOrder extends Task {
  /** @type {Omit<import("./events.js").Row, "fields">[]} */
  entries = [];
  /** Those of `entries` that the table shows. @type {import("./events.js").Row[]} */
  rows = [];
  /** The position of the first row among `entries`, and the number of results that come before all of those. */
  start = 0;
  skipped = 0;
  resultsRead = 0;
  isWhole = false;

  /**
   * @param {import("./scan.js").Scan} scan
   * @param {string} order `newest` or `oldest`
   * @param {number | null} mark the entry whose time is the middle of the period
   */
  constructor(scan, order, mark) {
    super(scan.app);
    this.scan = scan;
    this.order = order;
    this.mark = mark;
  }
  read = () => this.run(async (signal) => {
    const { scan, mark } = this, sign = this.order === "oldest" ? 1 : -1;
    // A result without a readable time comes last in both orders.
    const place = (/** @type {{event_ms?: number}} */ { event_ms: ms }) => (ms === undefined ? Number.MAX_VALUE : sign * ms);
    /** @type {(a: {event_ms?: number, index: number}, b: {event_ms?: number, index: number}) => number} */
    const compare = (a, b) => place(a) - place(b) || sign * (a.index - b.index);
    const marked = mark === null ? null : { event_ms: ((scan.first?.from_ms ?? 0) + (scan.first?.until_ms ?? 0)) / 2, index: mark };
    Object.assign(this, { entries: [], resultsRead: 0, skipped: 0 });
    for await (const page of scan.isWhole && scan.rows.length === scan.total ? [scan.rows] : scan.allResults(signal)) {
      const all = [...this.entries, ...page].sort(compare), before = marked ? all.filter((entry) => compare(entry, marked) < 0).length : 0;
      const first = Math.max(0, Math.min(before - ROWS_MAX / 2, all.length - ROWS_MAX));
      this.entries = all.slice(first, first + ROWS_MAX);
      this.skipped += first;
      this.resultsRead += page.length;
      this.show(Math.max(0, before - first - ROWS_BEFORE_MARK), ROWS);
    }
    this.isWhole = true;
  });
  /** @param {number} start @param {number} number */
  show(start, number) {
    this.start = start;
    this.rows = this.entries.slice(start, start + number).map(withFields);
    this.app.refresh();
  }
  halt() {
    this.stop();
    this.busy = false;
  }

  /** What the order lacks, or the way to the rows before the first. It stands above the table. */
  warning() {
    const { start, skipped, rows } = this, more = Math.min(start, ROWS);
    if (this.isWhole && !start && !skipped) return nothing;
    if (this.isWhole) {
      return html`<div class="row pager"><span class="soft">${many(start + skipped, "event comes", "events come")} before these.</span>
        ${more ? button("Show them", () => this.show(start - more, rows.length + more), "") : "For those, change the period."}</div>`;
    }
    return html`${problem(this.error)}<p class="unsearched facts">${this.resultsRead ? `Sorted so far: only the ${many(this.resultsRead, "result")} appended last.`
      : "Not sorted yet."} ${this.busy ? nothing : button("Sort all", this.read)}</p>`;
  }
  pager() {
    const { start, rows: { length } } = this, first = this.skipped + start;
    if (!this.isWhole || first + length === this.resultsRead) return nothing;
    return html`<div class="row pager"><span class="soft">${first ? `Events ${count(first + 1)} to ${count(first + length)}` : `The ${count(length)} ${this.order}`}
      of ${count(this.resultsRead)}</span> ${start + length < this.entries.length ? button("Show more", () => this.show(start, length + ROWS), "")
        : "For the others, narrow the period or download the CSV file."}</div>`;
  }
}
