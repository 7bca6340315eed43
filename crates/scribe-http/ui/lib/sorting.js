// The results of a search by the event's time. The node sends them in the order of appending, so this reads all and keeps the first.
import { button, count, html, many, nothing, problem, Task } from "./common.js";
import { withFields } from "./events.js";

const ROWS = 50;
const ROWS_MAX = 1000;

export class TimeOrder extends Task {
  /** @type {Omit<import("./events.js").Row, "fields">[]} */
  entries = [];
  /** Those of `entries` that the table shows. @type {import("./events.js").Row[]} */
  rows = [];
  resultsRead = 0;
  isWhole = false;

  /**
   * @param {import("./scan.js").Scan} scan
   * @param {string} order `newest` or `oldest`
   */
  constructor(scan, order) {
    super(scan.app);
    this.scan = scan;
    this.order = order;
  }
  read = () => this.run(async (signal) => {
    const sign = this.order === "oldest" ? 1 : -1;
    // A result without a readable time comes last in both orders.
    const place = (/** @type {{event_ms?: number}} */ { event_ms: ms }) => (ms === undefined ? Number.MAX_VALUE : sign * ms);
    Object.assign(this, { entries: [], resultsRead: 0 });
    for await (const page of this.scan.allResults(signal)) {
      this.entries = [...this.entries, ...page].sort((a, b) => place(a) - place(b) || sign * (a.index - b.index)).slice(0, ROWS_MAX);
      this.resultsRead += page.length;
      this.show(ROWS);
    }
    this.isWhole = true;
  });
  /** @param {number} number */
  show(number) {
    this.rows = this.entries.slice(0, number).map(withFields);
    this.app.refresh();
  }
  halt() {
    this.stop();
    this.busy = false;
  }

  /** What the order lacks. It stands above the table. */
  warning() {
    if (this.isWhole) return nothing;
    return html`${problem(this.error)}<p class="unsearched facts">${this.resultsRead ? `Sorted so far: only the ${many(this.resultsRead, "result")} appended last.`
      : "Not sorted yet."} ${this.busy ? nothing : button("Sort all", this.read)}</p>`;
  }
  pager() {
    const { length } = this.rows;
    if (!this.isWhole || length === this.resultsRead) return nothing;
    return html`<div class="row pager"><span class="soft">The ${count(length)} ${this.order} of ${count(this.resultsRead)}</span>
      ${length < ROWS_MAX ? button("Show more", () => this.show(length + ROWS), "") : "For the others, narrow the period or download the CSV file."}</div>`;
  }
}
