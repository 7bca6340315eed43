// The table of a search: which columns it has, and its rows.
import { author, authorOf, count, given, html, keyLink, nothing, shown, size, visible, when } from "./common.js";
import { erasedBy } from "./erased.js";
import { allNamesOf, namesOf, OFFERED, ROLE_LABELS } from "./events.js";
import { ADDRESS, termOf } from "./terms.js";

/**
 * @typedef {import("./events.js").Row} Row
 * @typedef {{show: string[], column: string[]}} Choice facts of the entry, and fields
 * @typedef {{add(term: string, event: MouseEvent): void, count(name: string): void, counted: string, unfolded: Set<number>,
 *   around(row: Row): string, isLine(row: Row): boolean, words: string[], mark: number | null, refresh(): void}} Actions what a click does
 */

/** The label of each fact, its name in a filter, and its text there. @type {Record<string, [string, string, (row: Row) => unknown]>} */
const FACTS = {
  key: ["Key", "@key", (row) => row.key],
  author: ["Author", "@author", (row) => row.author],
  appended: ["Appended", "", () => null],
};
/** @type {Record<string, string>} */
const REASONS = { lost: "lost", erased: "erased", unreadable: "unreadable", untimed: "no readable time" };
const CELL = 200;
const LINE_MAX = 8192;
const TEXTS = 8;
/** A cell with more characters may be shortened, so that the table fits the page. */
const WHOLE_MAX = 24;

const cut = (/** @type {string} */ text) => (text.length > CELL ? `${visible(text.slice(0, CELL))}…` : visible(text));
/** An ARN loses its beginning, because its end has the name. */
const widthClass = (/** @type {string} */ text) => (text.length <= WHOLE_MAX ? "" : text.startsWith("arn:") ? "long tail" : "long");

/**
 * A text that a click adds to the filter.
 * @param {Pick<Actions, "add">} actions
 * @param {string} name
 * @param {unknown} text
 */
export function termButton(actions, name, text, label = /** @type {unknown} */ (cut(String(text)) || '""'), tab = 0) {
  const term = name && typeof text === "string" && termOf(name, text);
  // A click that ends a selection of text adds nothing.
  return !term ? html`<bdi>${label}</bdi>` : html`<button class="bare term" tabindex=${tab} title=${`Add ${cut(term)}. With Shift: leave it out`}
    @click=${(/** @type {MouseEvent} */ event) => (event.shiftKey || !event.detail || getSelection()?.isCollapsed)
      && actions.add(event.shiftKey ? `-${term}` : term, event)}><bdi>${label}</bdi></button>`;
}

/** Closes a `details` element, and gives the focus back to its summary. */
export function closeOnEscape(/** @type {KeyboardEvent} */ { key, currentTarget }) {
  const details = /** @type {HTMLDetailsElement} */ (currentTarget);
  if (key !== "Escape") return;
  details.open = false;
  details.querySelector("summary")?.focus();
}

const omittedNames = (/** @type {import("./events.js").Row[]} */ rows) =>
  (allNamesOf(rows).length > OFFERED ? html`<p class="soft">Only the first ${OFFERED.toLocaleString("en")} fields are listed.</p>` : nothing);

/**
 * @param {Row[]} rows
 * @param {Choice} choice
 * @param {(choice: Choice) => void} choose
 */
export function chooser(rows, choice, choose) {
  /** @type {(list: keyof Choice, name: string, label: string) => unknown} */
  const box = (list, name, label) => html`<label class=${list === "column" ? "code" : ""}><input type="checkbox" name=${list} value=${name}
    .checked=${choice[list].includes(name)} @change=${() => choose({
      ...choice, [list]: choice[list].includes(name) ? choice[list].filter((other) => other !== name) : [...choice[list], name],
    })}> ${visible(label)}</label>`;
  return html`<details class="chooser" @keydown=${closeOnEscape}><summary>Columns</summary><div>${Object.entries(FACTS).map(([name, [label]]) => box("show", name, label))}
    ${[...new Set([...namesOf(rows), ...choice.column])].map((path) => box("column", path, path))}${omittedNames(rows)}</div></details>`;
}

/** What stands for a row that has none of the columns. */
const glance = (/** @type {Row} */ row) => (row.kind === "delete" ? "deleted" : row.lost || row.undecided === "lost" ? "lost"
  : row.erased_by ? erasedBy(row.erased_by) : row.value ? cut(row.value.slice(0, 2 * CELL).replace(/\s+/g, " ")) : size(row.value_length));

/** Marks these words where they stand alone, which only helps the eye: the node's comparison is wider. @param {string} text @param {string[]} words */
function withMarks(text, words) {
  const any = words.filter(Boolean).map((word) => word.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")).join("|");
  return !any ? text : text.split(new RegExp(`(?<![a-z\\d])(${any})(?![a-z\\d])`, "i")).map((piece, at) => (at % 2 ? html`<mark>${piece}</mark>` : piece));
}

/**
 * A line of text, with the words that were searched for. It has no fields to click, but its addresses can be searched as whole words.
 * @param {Actions} actions @param {Row} row @param {string} text @param {number} tab
 */
function textLine(actions, row, text, tab) {
  const words = [...row.fields.get("@who") ?? [], ...actions.words];
  return html`<bdi>${text.split(ADDRESS).map((piece, at) =>
    (at % 2 ? termButton(actions, "~", piece, withMarks(piece, words), tab) : withMarks(piece, words)))}</bdi>`;
}

/** Tab stops once or twice in a row. The arrow keys reach the rest. */
function arrows(/** @type {KeyboardEvent} */ event) {
  const [right, down] = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key] ?? [];
  const target = /** @type {HTMLElement} */ (event.target), row = target.closest("tr");
  if (right === undefined || !row || event.altKey || event.metaKey) return;
  const stops = (/** @type {Element | null | undefined} */ of) => /** @type {HTMLElement[]} */ (Array.from(of?.querySelectorAll("a, button") ?? []));
  const others = stops(row.closest("table")?.rows[row.rowIndex + Number(down)]);
  event.preventDefault();
  others[Math.min(others.length - 1, stops(row).indexOf(target) + right)]?.focus();
}

/**
 * @param {Row[]} rows
 * @param {Choice} choice
 * @param {string | undefined} timeField
 * @param {Actions} actions
 */
export function resultTable(rows, { show, column: chosen }, timeField, actions) {
  const isTimeline = rows.some((row) => row.roles), column = [...isTimeline ? Object.keys(ROLE_LABELS) : [], ...chosen];
  const labelOf = (/** @type {string} */ name) => (isTimeline && ROLE_LABELS[/** @type {"@who"} */ (name)]) || visible(name);
  const facts = Object.keys(FACTS).filter((name) => show.includes(name) && !(isTimeline && name === "key")), hasReasons = rows.some((row) => row.undecided);
  /** @type {(label: string, name: string) => unknown} */
  const head = (label, name) => html`<th scope="col">${!name ? label : html`<button class="bare head"
    title="Count each value of ${label}" aria-pressed=${actions.counted === name} @click=${() => actions.count(name)}>${label.split(".")
      .map((part, at) => (at ? html`.<wbr>${part}` : part))}</button>`}</th>`;
  /** @type {(name: string, texts?: string[], tab?: number) => unknown} */
  const terms = (name, texts = [], tab = -1) => html`${texts.slice(0, TEXTS).map((text, at) =>
    html`${at ? ", " : ""}${termButton(actions, name, text, undefined, tab)}`)}${texts.length > TEXTS ? ", …" : ""}`;
  /** @type {(row: Row, fact: string) => unknown} */
  const factOf = (row, fact) => termButton(actions, FACTS[fact][1], FACTS[fact][2](row),
    fact === "key" ? shown(given(row)) : fact === "author" ? author(authorOf(row)) : when(row.timestamp_ms), -1);
  /** @type {(row: Row, name: string) => unknown} */
  const cell = (row, name) => html`<td class=${widthClass(String(row.fields.get(name)))}>${terms(name, row.fields.get(name))}</td>`;
  const line = (/** @type {Row} */ row) => {
    const text = actions.isLine(row) && row.fields.get("@what")?.[0];
    const address = keyLink(given(row), { index: row.index }), isUnfolded = actions.unfolded.has(row.index);
    const unfold = () => {
      if (!actions.unfolded.delete(row.index)) actions.unfolded.add(row.index);
      actions.refresh();
    };
    const time = row.event_ms === undefined ? html`<span class="soft">no time</span>` : when(row.event_ms);
    return html`<tr aria-current=${actions.mark === row.index || nothing}><td><button class="bare unfold" title="All fields" aria-expanded=${isUnfolded} @click=${unfold}>${time}</button></td>
      ${hasReasons ? html`<td class="unsearched">${REASONS[row.undecided ?? ""]}</td>` : nothing}
      ${isTimeline ? html`<td class="source">${factOf(row, "key")}</td>` : nothing}
      ${text ? html`${cell(row, "@who")}<td class="text-line" colspan=${column.length - 1}><div>${textLine(actions, row, cut(text), -1)}</div></td>`
        : column.some((name) => row.fields.has(name)) ? column.map((name) => cell(row, name))
        : html`<td class="peek" colspan=${column.length || 1}><bdi>${glance(row)}</bdi></td>`}
      ${facts.map((fact) => html`<td>${factOf(row, fact)}</td>`)}
      <td class="right"><a href=${address} title="Open and verify">${count(row.index)}</a></td></tr>
      ${!isUnfolded ? nothing : html`<tr class="unfolded"><td colspan=${(column.length || 1) + facts.length + 2 + Number(hasReasons) + Number(isTimeline)}>
        <p class="row">${row.event_ms !== undefined ? html`<a href=${actions.around(row)}>5 minutes around this event</a>` : nothing}
          <a href=${address}>Open entry ${count(row.index)}, and verify it</a></p>
        ${text ? html`<p class="text-line">${textLine(actions, row, visible(text.slice(0, LINE_MAX)), 0)}${text.length > LINE_MAX ? "…" : ""}</p>` : nothing}<dl>
        ${["key", "author"].map((fact) => html`<div><dt>${FACTS[fact][1]}</dt><dd>${factOf(row, fact)}</dd></div>`)}
        ${namesOf([row]).map((name) => html`<div><dt><bdi>${visible(name)}</bdi></dt><dd>${terms(name, row.fields.get(name), 0)}</dd></div>`)}</dl>
        ${omittedNames([row])}</td></tr>`}`;
  };
  return html`<div class="scrolls results" tabindex="0" role="region" aria-label="Results" @keydown=${arrows}><table><thead><tr>
      <th scope="col" title=${timeField ? `The field ${visible(timeField)}` : nothing}>${timeField || isTimeline || !actions ? "Time" : "Appended"}</th>
      ${hasReasons ? head("Undecided", "") : nothing}${isTimeline ? head("Log", "@key") : nothing}
      ${column.length ? column.map((name) => head(labelOf(name), name)) : head("Value", "")}
      ${facts.map((fact) => head(FACTS[fact][0], FACTS[fact][1]))}<th scope="col" class="right">Entry</th></tr></thead>
    <tbody>${rows.map(line)}</tbody></table></div>`;
}
