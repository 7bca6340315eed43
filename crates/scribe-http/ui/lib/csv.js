// All results of a search as the table that `scribe query --csv` writes.
import { authorOf, given, html, many, shown } from "./common.js";
import { ROLE_LABELS, withFields } from "./events.js";
import { checkCount, nameOfSearch } from "./signed.js";

const ENTRY_COLUMNS = ["index", "key", "kind", "event_time", "ledger_time", "author"];
/** A spreadsheet would run such a cell, unless it is a number. */
const FORMULA = /^([\t\r]|\p{White_Space}*[=+\-@＝＋－＠])/u;
/** Without it, Excel does not read the file as UTF-8. */
const BYTE_ORDER_MARK = "\ufeff";
const NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$/;

/** @param {string} text */
function cell(text) {
  const guarded = FORMULA.test(text) && !NUMBER.test(text) ? `'${text}` : text;
  // Some spreadsheets also split at a semicolon or a tab.
  return /[,"\n\r;\t]/.test(text) ? `"${guarded.replaceAll('"', '""')}"` : guarded;
}
const line = (/** @type {string[]} */ cells) => `${cells.map(cell).join(",")}\r\n`;
const timeOf = (/** @type {number | undefined} */ ms) => (ms === undefined ? "" : new Date(ms).toISOString());

/**
 * @param {import("./events.js").Row & {value_base64?: string}} row
 * @param {string[]} columns
 */
function cellsOf(row, columns) {
  const kind = row.undecided === "lost" ? "lost" : row.erased_by ? "erased" : row.kind;
  return [String(row.index), shown(given(row)), kind, timeOf(row.event_ms), timeOf(row.timestamp_ms), authorOf(row) ?? "",
    ...columns.map((name) => row.fields.get(name)?.join(" | ") ?? ""),
    row.value_base64 ? `base64:${row.value_base64}` : row.value ?? "", ...row.undecided ? [row.undecided] : []];
}

/** @type {(columns: string[]) => import("./saving.js").FileMaker} */
export const csvTable = (columns) => async (scan, signal, report) => {
  const { described, undecided } = scan.fixed, roles = described ? Object.keys(ROLE_LABELS) : [];
  const head = line([...ENTRY_COLUMNS, ...roles.map((name) => name.slice(1)), ...columns, "value", ...undecided ? ["undecided"] : []]);
  /** @type {Blob[]} */
  const pages = [];
  /** The lines of a timeline wait until all can be sorted. @type {{ms: number, index: number, text: string}[]} */
  const timeline = [];
  let rows = 0;
  report("Downloading the table.");
  for await (const entries of scan.allResults(signal)) {
    const lines = entries.map((entry) => ({ ms: entry.event_ms ?? Number.MAX_VALUE, index: entry.index, text: line(cellsOf(withFields(entry), [...roles, ...columns])) }));
    if (described) timeline.push(...lines);
    else pages.push(new Blob(lines.map(({ text }) => text)));
    rows += entries.length;
    report(`Downloading the table: ${many(rows, "row")}.`);
  }
  checkCount(scan, rows);
  const file = new Blob([BYTE_ORDER_MARK, head, ...pages, timeline.sort((a, b) => a.ms - b.ms || a.index - b.index).map(({ text }) => text).join("")]);
  return { name: `${nameOfSearch(scan)}.csv`, file, contents: many(rows, "row"),
    more: html`<p class="soft">The table is unverified. Its rows are in the order of ${described ? "their times, oldest" : "appending, newest"} first.</p>` };
};
