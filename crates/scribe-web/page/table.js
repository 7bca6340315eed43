// The table of a valid file. The verifier keeps the events, searches them, and extracts each cell: crates/scribe-web/src/check/events.rs.
import { make } from "../../scribe-http/ui/lib/coverage-view.js";
import { counted, grouped, shortTime, timeText } from "./evidence.js";

/**
 * @typedef {{position: string, key: string, index: string, kind: string, undecided: string | null, ledger_ms: string | null,
 *   time_ms: string | null, is_untimed: boolean, author: string, erased_by: string | null, is_lost: boolean, length: string | null,
 *   value: string | null, roles: string[] | null, is_line: boolean, cells: string[]}} Row
 * @typedef {{ok: boolean, error?: string, kept: string, found: string, rows: Row[], unseen: boolean}} RowPage
 * @typedef {{rows(first: number, search: string, columns: string[]): RowPage, event(position: number): {name: string, text: string}[]}} RowSource
 * @typedef {{total: string, about: string, timeName: string, listsUndecided: boolean, columns: string[], fields: string[]}} TableContents
 *   `total` versions are in the file; `about` is its key or prefix; `columns` are shown at first, and `fields` are offered
 */

const PAGE_ROWS = 100;
/** About a hundred sheets. A browser would take minutes to lay out all rows of a large file. */
const PRINTED_ROWS_MAX = 3000;
/** @type {Record<string, string>} */
const UNDECIDED = { lost: "lost", erased: "erased", unreadable: "the filter cannot read it", untimed: "no readable time" };

/** A short text stays on one line. */
const widthOf = (/** @type {string} */ text) => (text.length > 24 ? "long" : "");

/**
 * Why a version has no text to show. Empty if it has.
 * @param {Row} row
 */
function remarkOn({ kind, value, length, erased_by: by, is_lost: isLost, ledger_ms: ledgerMs }) {
  if (by) return `${isLost ? "recorded as lost" : "erased"} by entry ${grouped(by)}`;
  if (kind === "erased" || kind === "lost") return `${kind}, as the signers state`;
  if (kind === "delete") return "deleted";
  if (ledgerMs === null) return "written; the file has no values";
  return value === null ? `${counted(length ?? "0", "byte")}, not text` : value ? "" : "empty";
}

export class ResultTable {
  /** @type {TableContents} */
  contents = { total: "0", about: "", timeName: "", listsUndecided: false, columns: [], fields: [] };
  /** The fields that are columns now. @type {string[]} */
  columns = [];
  first = 0;
  /** The positions of the open rows. @type {Set<string>} */
  opened = new Set();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  timer;

  /** @param {HTMLElement} section @param {RowSource} source */
  constructor(section, source) {
    this.section = section;
    this.source = source;
    this.part("search").addEventListener("input", () => {
      clearTimeout(this.timer);
      this.timer = setTimeout(() => this.turnTo(0), 150);
    });
    addEventListener("beforeprint", () => this.draw(0, PRINTED_ROWS_MAX));
    addEventListener("afterprint", () => this.turnTo(this.first));
    this.part("adding").addEventListener("submit", (event) => {
      event.preventDefault();
      this.addColumn();
    });
    this.part("field").addEventListener("input", (event) => {
      // A choice from the list is no typing.
      if (!(event instanceof InputEvent) || event.inputType === "insertReplacementText") this.addColumn();
    });
    for (const [name, step] of /** @type {const} */ ([["previous", -PAGE_ROWS], ["next", PAGE_ROWS]])) {
      this.part(name).addEventListener("click", () => {
        this.turnTo(this.first + step);
        this.part("rows").focus();
        this.part("count").scrollIntoView();
      });
    }
  }
  part(/** @type {string} */ name) {
    return /** @type {HTMLInputElement} */ (this.section.querySelector(`#results-${name}`));
  }

  /** The reader's columns and search belong to one file, and outlast only a second check of it. */
  forgetFile() {
    this.part("search").value = this.part("field").value = "";
    this.contents.total = "";
  }
  /** @param {TableContents} contents */
  show(contents) {
    if (this.contents.total === "") this.columns = contents.columns;
    this.contents = contents;
    // A single row has nothing to choose from.
    this.opened = new Set(contents.total === "1" ? ["0"] : []);
    this.part("fields").replaceChildren(...contents.fields.map((value) => make("option", { value })));
    this.part("mistake").textContent = "";
    this.section.querySelector("h2")?.replaceChildren(contents.listsUndecided ? "The undecided versions" : "The results");
    this.section.hidden = contents.total === "0";
    this.turnTo(0);
  }
  addColumn() {
    const name = this.part("field").value.trim();
    if (!name) return;
    const { ok, error, unseen } = this.source.rows(0, this.part("search").value, [...this.columns, name]);
    this.part("mistake").textContent = !ok ? `That is not the name of a field: ${error}.`
      : unseen ? `No event in the table has the field “${name}”. Names are case-sensitive.` : "";
    if (!ok || unseen) return;
    this.part("field").value = "";
    this.columns = [...new Set([...this.columns, name])];
    this.turnTo(this.first);
  }
  removeColumn(/** @type {string} */ name) {
    this.columns = this.columns.filter((other) => other !== name);
    this.turnTo(this.first);
    this.part("rows").focus();
  }

  turnTo(/** @type {number} */ first) {
    this.first = first;
    this.draw(first, PAGE_ROWS);
  }
  /** @param {number} first @param {number} most more than a page when the table is printed */
  draw(first, most) {
    if (this.section.hidden) return;
    const search = this.part("search").value, { kept, found, rows } = this.source.rows(first, search, this.columns);
    while (rows.length < Math.min(most, Number(found) - first)) rows.push(...this.source.rows(first + rows.length, search, this.columns).rows);
    const { total, about, timeName, listsUndecided } = this.contents, end = first + rows.length, isPrinted = most > PAGE_ROWS;
    const isDescribed = rows.some((row) => row.roles), hasTimes = rows.some((row) => row.ledger_ms !== null);
    const hasMilliseconds = rows.some((row) => Number(row.time_ms) % 1000);
    /** @type {[string, string, (row: Row) => string][]} */
    const facts = [];
    if (hasTimes) {
      facts.push([`${timeName} (UTC)`, "time", (row) => (row.time_ms === null ? "no time"
        : (hasMilliseconds ? timeText : shortTime)(row.time_ms).replace(" UTC", row.is_untimed ? " (appended)" : ""))]);
    }
    if (listsUndecided) facts.push(["Undecided", "", (row) => UNDECIDED[row.undecided ?? ""] ?? ""]);
    if (!hasTimes || rows.some((row) => row.key !== about)) facts.push([isDescribed ? "Log" : "Key", "log", (row) => row.key]);
    const names = [...isDescribed ? ["Who", "What", "Object"] : [], ...this.columns];
    // Without descriptions, the filter's fields say little, so the event's beginning stands beside them until the reader chooses.
    const hasPreview = !isDescribed && this.columns.every((name) => this.contents.columns.includes(name));
    if (hasPreview) names.push("Event");
    this.part("rows").classList.toggle("wide", names.length > 3);

    const removal = (/** @type {string} */ name) => make("button", { type: "button", className: "remove", ariaLabel: `Remove the column ${name}`,
      title: "Remove this column", onclick: () => this.removeColumn(name) }, "×");
    const heads = names.map((name, at) => {
      const isField = this.columns[at - (isDescribed ? 3 : 0)] !== undefined;
      return make("th", { scope: "col", className: isField ? "field-name" : "" }, name, isField ? removal(name) : "");
    });
    this.section.querySelector("thead")?.replaceChildren(make("tr", {}, ...facts.map(([name]) => make("th", { scope: "col" }, name)), ...heads,
      make("th", { scope: "col", className: "right" }, "Entry")));
    this.section.querySelector("tbody")?.replaceChildren(...rows.flatMap((row) => {
      const texts = [...row.roles ?? [], ...row.cells, ...hasPreview ? [row.value ?? ""] : []], remark = remarkOn(row);
      const cells = remark ? [make("td", { colSpan: names.length }, make("em", {}, remark))] : texts.map((text, at) =>
        make("td", { className: hasPreview && at === names.length - 1 ? "preview" : text ? `cell ${widthOf(text)}` : "cell blank" },
          make("span", { className: "label", ariaHidden: "true" }, names[at]), make("bdi", {}, text)));
      // A line of text is the What, and also takes the column of the Object.
      if (row.is_line && !remark) cells.splice(1, 2, Object.assign(cells[1], { colSpan: 2, className: "cell long text-line" }));
      return this.line(row, facts.map(([, className, textOf]) => make("td", { className: `${className} ${widthOf(textOf(row))}` }, textOf(row))), cells);
    }));

    const omitted = String(Number(total) - Number(kept)), isSearched = Boolean(search.trim()), isCut = isPrinted && end < Number(found);
    this.part("count").textContent = [
      isSearched ? `${grouped(found)} of ${grouped(kept)} shown${isPrinted ? `, which contain “${search.trim()}”` : ""}.`
        : omitted === "0" && !isCut ? `All ${grouped(total)}.` : "",
      isCut && `Only the first ${grouped(String(end))} of ${grouped(found)} are printed.`,
      omitted !== "0" && `The table and the search omit the last ${grouped(omitted)} of ${grouped(total)}, because the file is too large. All were verified.`,
      (isSearched || isCut || omitted !== "0") && `The CSV file has all ${grouped(total)}.`,
    ].filter(Boolean).join(" ");
    this.part("pages").hidden = isPrinted || Number(found) <= PAGE_ROWS;
    this.part("page").textContent = `Rows ${grouped(String(first + 1))} to ${grouped(String(end))} of ${grouped(found)}`;
    this.part("previous").disabled = first === 0;
    this.part("next").disabled = end >= Number(found);
  }

  /**
   * A row, and its event if it is open.
   * @param {Row} row @param {HTMLElement[]} facts @param {HTMLElement[]} cells
   */
  line(row, facts, cells) {
    const [head] = facts, line = make("tr", {}, ...facts, ...cells, make("td", { className: "number" }, grouped(row.index)));
    const button = make("button", { type: "button", className: "opener", title: "Show the whole event" }, ...head.childNodes);
    const width = [...line.children].reduce((sum, cell) => sum + /** @type {HTMLTableCellElement} */ (cell).colSpan, 0);
    const whole = make("tr", { className: "whole" });
    const draw = () => {
      const isOpen = this.opened.has(row.position);
      button.ariaExpanded = String(isOpen);
      if (isOpen) whole.replaceChildren(make("td", { colSpan: width }, ...this.wholeEvent(row)));
      if (isOpen) line.after(whole);
      else whole.remove();
      return isOpen ? [line, whole] : [line];
    };
    line.addEventListener("click", ({ target }) => {
      // A click that ends a selection of text opens nothing.
      if (target !== button && !getSelection()?.isCollapsed) return;
      if (!this.opened.delete(row.position)) this.opened.add(row.position);
      draw();
    });
    head.append(button);
    return draw();
  }
  wholeEvent(/** @type {Row} */ row) {
    const when = row.ledger_ms === null ? "" : `, appended ${timeText(row.ledger_ms)}${row.author ? ` by ${row.author}` : ""}`;
    const parts = this.source.event(Number(row.position)).filter(({ name, text }) => name || text);
    return [make("p", {}, `Entry ${grouped(row.index)} of ${row.key}${when}.`),
      ...parts.flatMap(({ name, text }) => [name ? make("p", {}, `${name}:`) : "", make("pre", {}, text)])];
  }
}
