// The table of a search: which columns it has, and its rows.
import { author, authorOf, entryLink, given, html, keyLink, nothing, shown, visible, when } from "./common.js";
import { textOfField } from "./json.js";

/**
 * @typedef {import("./log.js").Entry & {fields: Map<string, string[]> | null}} Row
 * @typedef {{prefix: string, field: string, time_field?: string}} Index
 * @typedef {{show: string[], column: string[]}} Choice facts of the entry, and paths in its value
 */

/** @type {Record<string, [string, (row: Row) => unknown]>} */
const FACTS = {
  key: ["Key", (row) => html`<span class="code">${shown(given(row))}</span>`],
  author: ["Author", (row) => author(authorOf(row))],
  appended: ["Appended", (row) => when(row.timestamp_ms)],
};
const FIRST = 5;
const OFFERED = 200;
const CELL = 200;

/** @param {Row[]} rows */
const pathsOf = (rows) => [...new Set(rows.flatMap((row) => [...row.fields?.keys() ?? []].slice(0, OFFERED)))].slice(0, OFFERED);

/**
 * The columns until the user chooses: short fields that most rows have, first those that tell rows apart and are near the top.
 * @param {Row[]} rows
 * @param {Index} index
 * @returns {Choice}
 */
export function firstChoice(rows, { prefix, field, time_field: time }) {
  const paths = pathsOf(rows).filter((path) => path !== field && path !== time);
  const rank = (/** @type {string} */ path) => {
    const texts = rows.map((row) => textOfField(row.fields?.get(path))).filter(Boolean);
    const isDull = texts.length < rows.length / 2 || texts.some((text) => text.length > 24 || /^\d{4}-\d\d-\d\d.\d\d:/.test(text));
    return (isDull ? 1000 : new Set(texts).size > 1 ? 0 : 500) + path.split(/[./]/).length;
  };
  const column = paths.map((path) => ({ path, rank: rank(path) })).sort((a, b) => a.rank - b.rank).slice(0, FIRST).map(({ path }) => path);
  return { show: prefix.endsWith("/") ? ["key", "author"] : ["author"], column };
}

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
  return html`<details class="chooser"><summary>Columns</summary><div>${Object.entries(FACTS).map(([name, [label]]) => box("show", name, label))}
    ${[...new Set([...pathsOf(rows), ...choice.column])].map((path) => box("column", path, path))}</div></details>`;
}

/**
 * @param {Row[]} rows
 * @param {Choice} choice
 * @param {string | undefined} timeField
 */
export function resultTable(rows, { show, column }, timeField) {
  const facts = Object.entries(FACTS).filter(([name]) => show.includes(name)).map(([, fact]) => fact);
  const cell = (/** @type {string} */ text) => (text.length > CELL ? `${visible(text.slice(0, CELL))}…` : visible(text));
  // The link in the row is for the keyboard and for new tabs. A click that ends a selection of text opens nothing.
  const open = (/** @type {Row} */ row) => (/** @type {Event} */ { target }) => {
    if (!(/** @type {Element} */ (target)).closest("a") && getSelection()?.isCollapsed) location.hash = keyLink(given(row), { index: row.index });
  };
  return html`<div class="scrolls results" tabindex="0" role="region" aria-label="Results"><table><thead><tr>
      <th scope="col" title=${timeField ? `The field ${timeField}` : "When the entry was appended"}>Time</th>
      ${column.map((path) => html`<th scope="col">${visible(path)}</th>`)}${facts.map(([label]) => html`<th scope="col">${label}</th>`)}
      <th scope="col" class="right">Entry</th></tr></thead>
    <tbody>${rows.map((row) => html`<tr @click=${open(row)}><td>${when(row.event_ms)}</td>
      ${column.map((path) => html`<td class="field">${row.fields?.has(path) ? cell(textOfField(row.fields.get(path))) : nothing}</td>`)}
      ${facts.map(([, of]) => html`<td>${of(row)}</td>`)}
      <td class="right">${entryLink(row.index, keyLink(given(row), { index: row.index }))}</td></tr>`)}</tbody></table></div>`;
}
