// All results of a search as the table that `scribe query --csv` writes.
import { authorOf, given, html, many, shown } from "./common.js";
import { withFields } from "./events.js";
import { nameOfSearch } from "./signed.js";

const ENTRY_COLUMNS = ["index", "key", "kind", "event_time", "ledger_time", "author"];
/** A spreadsheet would run such a cell, unless it is a number. */
const FORMULA = /^([\t\r]|\p{White_Space}*[=+\-@＝＋－＠])/u;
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
  let file = new Blob([line([...ENTRY_COLUMNS, ...columns, "value", ...scan.fixed.undecided ? ["undecided"] : []])]);
  let rows = 0;
  report("Downloading the table.");
  for await (const entries of scan.allResults(signal)) {
    file = new Blob([file, entries.map((entry) => line(cellsOf(withFields(entry), columns))).join("")]);
    rows += entries.length;
    report(`Downloading the table: ${many(rows, "row")}.`);
  }
  return { name: `${nameOfSearch(scan)}.csv`, file, contents: many(rows, "row"),
    more: html`<p class="soft">The table is unverified. Its rows are in the order of appending, newest first.</p>` };
};
