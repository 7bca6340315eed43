// Shows what the node's summary of a described search says about each log and about the names.
import { html, visible } from "./common.js";
import { coverageInBrief, coverageTable, nameLists, namesInBrief } from "./coverage-view.js";
import { otherEvents } from "./terms.js";

/**
 * @typedef {import("./coverage-view.js").Run} Run
 * @typedef {Omit<import("./coverage-view.js").LogSummary, "silence"> & {others: number, silence?: Run}} Log
 * @typedef {{unit: string, period?: Run, logs: Log[]}} Coverage only the last page's summary has the period and the silences
 * @typedef {Omit<import("./coverage-view.js").NameSummary, "others" | "others_link" | "sessions">} Names
 */

/** The logs and the names of a finished search. Before its last page, unread days would look like silence. */
export class CoveragePanels {
  /** @type {import("./scan.js").Scan | null} */
  scan = null;
  /** @type {{title: string, brief: string, body: Node}[]} */
  panels = [];
  /** The keys of the logs without any event. @type {string[]} */
  empty = [];
  /** What the user has opened or closed, by title. @type {Record<string, boolean>} */
  isOpen = {};

  /**
   * Draws them once for each search.
   * @param {import("./scan.js").Scan} scan
   * @param {(changes: {filter: string}) => string} address
   */
  update(scan, address) {
    const { summary: { coverage, names }, first, isWhole, query: { undecided, filter } } = scan;
    if (scan === this.scan) return;
    Object.assign(this, { scan: isWhole ? scan : null, panels: [], empty: [] });
    if (!coverage?.period || undecided) return;
    const logs = coverage.logs.map((log) => ({ ...log, keys: visible(log.keys), silence: log.silence ?? null }));
    const shownLogs = { unit: coverage.unit, period: coverage.period, logs };
    this.empty = logs.filter(({ events }) => !events).map(({ keys }) => keys);
    if (logs.length) this.panels.push({ title: "Coverage", brief: coverageInBrief(shownLogs), body: coverageTable(shownLogs) });
    if (!names) return;
    const listing = (/** @type {string[]} */ fields) => address({ filter: otherEvents(filter, fields) });
    // A word is not sought in the metadata.
    const places = new Set(["", ...names.mentions.map(({ field }) => field).filter((field) => field.startsWith("@meta."))]);
    const shownNames = {
      ...names, others: logs.reduce((sum, { others }) => sum + others, 0), others_link: listing([...places]),
      actors: names.actors.map(({ value, count }) => ({ value: visible(value), count })),
      mentions: names.mentions.map(({ keys, field, count }) => ({ keys: visible(keys), field: visible(field), count, link: listing([field]) })),
      sessions: (first?.sessions ?? []).map(({ name, index }) => ({ name: visible(name), index, link: `#/entry/${index}` })),
    };
    if (namesInBrief(shownNames)) this.panels.push({ title: "Names", brief: namesInBrief(shownNames), body: nameLists(shownNames) });
  }
  /** @param {Record<string, boolean>} startsOpen by title */
  view(startsOpen) {
    return this.panels.map(({ title, brief, body }) => html`<details class="basis" .open=${this.isOpen[title] ?? startsOpen[title]}>
      <summary @click=${(/** @type {any} */ { currentTarget }) => { this.isOpen[title] = !currentTarget.parentNode.open; }}><h2>${title}</h2>
        <span class="soft">${brief}</span></summary>${body}</details>`);
  }
}
