// The table of a valid file. The verifier keeps the events, searches them, and extracts each cell: crates/scribe-web/src/check/events.rs.
import { make } from "../../scribe-http/ui/lib/coverage-view.js";
import { counted, grouped, shortTime, timeText } from "./evidence.js";

/**
 * @typedef {{position: string, key: string, index: string, kind: string, undecided: string | null, ledger_ms: string | null,
 *   time_ms: string | null, is_untimed: boolean, author: string, erased_by: string | null, is_lost: boolean, length: string | null,
 *   value: string | null, roles: string[] | null, is_line: boolean, cells: string[], metadata: string[]}} Row
 * @typedef {{ok: boolean, error?: string, kept: string, found: string, rows: Row[], unseen: boolean}} RowPage
 * @typedef {{rows(first: number, search: string, columns: string[], isWhole?: boolean): RowPage,
 *   event(position: number): {name: string, text: string}[]}} RowSource
 * @typedef {{total: string, about: string, timeName: string, listsUndecided: boolean, columns: string[], fields: string[],
 *   isOpen?: boolean}} TableContents
 *   `total` versions are in the file; `about` is its key or prefix; `columns` are shown at first, and `fields` are offered;
 *   `isOpen` if the file may omit results
 */

const PAGE_ROWS = 100;
/** A few hundred sheets. A browser would take minutes to lay out all events of a large file. */
const PRINTED_ROWS_MAX = 3000, PRINTED_CHARACTERS_MAX = 3_000_000;
/** Paper does not scroll, so further columns are printed under their row. */
const PRINTED_COLUMNS_MAX = 3;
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
    addEventListener("beforeprint", () => this.draw(0, true));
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
    this.part("mistake").textContent = this.part("saved").textContent = "";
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
    this.draw(first, false);
  }
  /** As many whole rows as can be printed. @param {string} search */
  printedRows(search) {
    const all = this.source.rows(0, search, this.columns, true), { rows } = all;
    let characters = 0;
    for (let count = 0; count < rows.length; count += 1) {
      characters += rows[count].value?.length ?? 0;
      if (count === PRINTED_ROWS_MAX || count > 0 && characters > PRINTED_CHARACTERS_MAX) return { ...all, rows: rows.slice(0, count) };
      if (count === rows.length - 1) rows.push(...this.source.rows(rows.length, search, this.columns, true).rows);
    }
    return all;
  }
  /** @param {number} first @param {boolean} isPrinted */
  draw(first, isPrinted) {
    if (this.section.hidden) return;
    const search = this.part("search").value;
    const { kept, found, rows } = isPrinted ? this.printedRows(search) : this.source.rows(first, search, this.columns);
    const { total, about, timeName, listsUndecided, isOpen } = this.contents, end = first + rows.length;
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
    const hasPreview = !isPrinted && !isDescribed && this.columns.every((name) => this.contents.columns.includes(name));
    if (hasPreview) names.push("Event");
    const further = isPrinted ? names.splice(PRINTED_COLUMNS_MAX) : [];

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
      const cells = remark && names.length ? [make("td", { colSpan: names.length }, make("em", {}, remark))] : texts.slice(0, names.length).map((text, at) =>
        make("td", { className: hasPreview && at === names.length - 1 ? "preview" : text ? `cell ${widthOf(text)}` : "cell blank" },
          make("span", { className: "label", ariaHidden: "true" }, names[at]), make("bdi", {}, text)));
      // A line of text is the What, and also takes the column of the Object.
      if (row.is_line && !remark) cells.splice(1, 2, Object.assign(cells[1], { colSpan: 2, className: "cell long text-line" }));
      const lead = facts.map(([, className, textOf]) => make("td", { className: `${className} ${widthOf(textOf(row))}` }, textOf(row)));
      const line = make("tr", {}, ...lead, ...cells, make("td", { className: "number" }, grouped(row.index)));
      const whole = make("td", { colSpan: facts.length + names.length + 1 });
      if (!isPrinted) return this.openable(row, line, whole);
      const named = further.map((name, at) => [name, texts[names.length + at]]).filter(([, text]) => text);
      whole.append(...named.map(([name, text]) => make("span", { className: "further" }, make("b", {}, `${name}:`), " ", make("bdi", {}, text))),
        remark && !names.length ? make("em", {}, remark) : "", ...[row.value ?? "", ...row.metadata].filter(Boolean).map((text) => make("pre", {}, text)));
      return [line, make("tr", { className: "whole" }, whole)];
    }));

    const omitted = String(Number(total) - Number(kept)), isSearched = Boolean(search.trim()), isCut = isPrinted && end < Number(found);
    this.part("count").textContent = [
      isSearched ? `${grouped(found)} of ${grouped(kept)} shown${isPrinted ? `, which contain “${search.trim()}”` : ""}.`
        : omitted !== "0" || isCut ? "" : isOpen ? `${grouped(total)} in this file.` : `All ${grouped(total)}.`,
      isOpen && "Others may be missing.",
      isCut && `Only the first ${grouped(String(end))} of ${grouped(found)} are printed.`,
      omitted !== "0" && `The table and the search omit the last ${grouped(omitted)} of ${grouped(total)}, because the file is too large. All were verified.`,
      (isSearched || isCut || omitted !== "0") && `The CSV file has ${isOpen ? "these" : "all"} ${grouped(total)}.`,
    ].filter(Boolean).join(" ");
    this.part("pages").hidden = isPrinted || Number(found) <= PAGE_ROWS;
    this.part("page").textContent = `Rows ${grouped(String(first + 1))} to ${grouped(String(end))} of ${grouped(found)}`;
    this.part("previous").disabled = first === 0;
    this.part("next").disabled = end >= Number(found);
  }

  /**
   * A row, and its event if it is open.
   * @param {Row} row @param {HTMLElement} line @param {HTMLElement} cell for the event
   */
  openable(row, line, cell) {
    const [head] = line.children, whole = make("tr", { className: "whole" }, cell);
    const button = make("button", { type: "button", className: "opener", title: "Show the whole event" }, ...head.childNodes);
    const draw = () => {
      const isOpen = this.opened.has(row.position);
      button.ariaExpanded = String(isOpen);
      if (isOpen) cell.replaceChildren(...this.wholeEvent(row));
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
