// The evidence file that fits a query: that of an indexed value which its filter requires.
import { button, html, many, nothing, option, pageLink, toBytes, visible, written } from "./common.js";
import { where } from "./summary.js";
import { required } from "./terms.js";
import { parsePath, readField } from "../field.js";

/**
 * @typedef {{prefix: string, field: string, time_field?: string}} Index
 * @typedef {{index: Index, value: string, isExact: boolean}} Offer
 */

/** Whether a prefix of a query or an index has this key, or all that another prefix has. */
export const includes = (/** @type {string} */ wide, /** @type {string} */ name) => !wide || wide === name || (wide.endsWith("/") && name.startsWith(wide));

/**
 * @param {Index[]} indexes
 * @param {import("./summary.js").Asked} asked
 * @returns {Offer | undefined}
 */
export function offerFor(indexes, { prefix, filter }) {
  const offers = required(filter).flatMap(({ path, text, isExact }) => indexes.filter(({ field }) => parsePath(field)?.join(".") === path)
    .map((index) => ({ index, value: text, isExact })));
  return offers.find(({ index }) => index.prefix === prefix) ?? offers.find(({ index }) => includes(index.prefix, prefix))
    ?? offers.find(({ index }) => includes(prefix, index.prefix));
}

/**
 * The file has no period: an index reads fewer forms of time than a filter does, and would leave events out.
 * @param {Offer} offer
 * @param {import("./summary.js").Asked} asked
 * @param {import("./scan.js").Scan} scan
 * @param {import("./handover.js").Handover} handover
 */
export function offerView({ index: { prefix, field, time_field: timeField }, value, isExact }, asked, { rows, first }, handover) {
  const { tree_size: size = 0, from_ms: from, until_ms: until } = first ?? {};
  const isInFile = (/** @type {import("./events.js").Row} */ row) => row.key !== undefined && includes(prefix, row.key)
    && readField(toBytes(row.value ?? ""), parsePath(field) ?? [], timeField ? parsePath(timeField) : null)?.text === value;
  const fetch = () => {
    const proved = rows.filter(isInFile), hasPeriod = from !== undefined || until !== undefined;
    const flags = [option("filter", asked.filter), hasPeriod && asked.time && option("filter-time", asked.time),
      from !== undefined && option("filter-from", written(from)), until !== undefined && option("filter-until", written(until))];
    const more = html`<p>This browser verified the file, not your search. The command below applies your filter${hasPeriod ? " and period" : ""} to the file.
      ${proved.length < rows.length ? html`<b>The file lacks ${many(rows.length - proved.length, "row")} of the table:
        the index does not have ${rows.length - proved.length > 1 ? "them" : "it"} under this value.</b>` : nothing}</p>`;
    handover.fetch({ prefix, field, value, all: true, from: "", until: "", fromMs: null, untilMs: null },
      { first: { tree_size: size }, rows: proved, query: { flags, more } });
  };
  return html`<div class="offer"><p><b>Evidence for an auditor.</b> One signed file has
      <a href=${pageLink("search", { prefix, field, value: [value], all: "true" })}>the events with <bdi class="code">${visible(field)} = ${visible(value) || '""'}</bdi></a>
      ${where(prefix)}, of any time and with all fields: also those that this search leaves out.
      ${prefix === asked.prefix ? "" : includes(prefix, asked.prefix) ? html`<b>That includes other keys than you searched.</b>` : "It has no other keys."}
      ${isExact ? "" : "It has only this exact spelling."}</p>
    ${button("Download evidence", fetch, "", handover.busy)}</div>${handover.view()}`;
}
