// Puts several logs on one timeline: chooses the time of a search from their descriptions, and says which logs have none.
import { command, count, html, isStaff, json, note, nothing, quoted, visible } from "./common.js";
import { Scan } from "./scan.js";
import { nameOfIndexed } from "./terms.js";

/**
 * @typedef {{keys: string, ignore?: boolean, text?: boolean}} Description
 * @typedef {{time: string, described: string}} TimeChoice
 * @typedef {{choice: TimeChoice | null, streams: Description[], keys: string[], undescribed: string[], hasRoles: boolean}} Survey
 *   what the newest events of a prefix say: their `keys`, those of them that no description covers, and whether any log there has one
 */

const NAMED_MAX = 8;

const covers = (/** @type {string} */ name, key = "") => name === key || (name.endsWith("/") && key.startsWith(name));
/** The node's notes that `undescribedNote` replaces. */
export const isAboutDescribing = (/** @type {import("./scan.js").Note} */ { code }) => ["undescribed", "how_to_describe"].includes(code);

/** Whether the description with the longest match says that this key has lines of text. @param {Description[]} streams */
export const isTextLog = (streams, key = "") =>
  Boolean(streams.filter(({ keys }) => covers(keys, key)).sort((a, b) => b.keys.length - a.keys.length)[0]?.text);

const inList = (/** @type {string[]} */ keys) => html`${keys.slice(0, NAMED_MAX).map((key, at) =>
  html`${at ? ", " : ""}<bdi class="code">${visible(key)}</bdi>`)}${keys.length > NAMED_MAX ? ` and ${count(keys.length - NAMED_MAX)} more` : ""}`;

/**
 * Descriptions decide if they cover all of the newest events, and otherwise an index that covers them. `choice` is null if neither does.
 * @param {import("./who.js").App} app
 * @param {string} prefix
 * @param {string} filter leaves out what is no event
 * @returns {Promise<Survey & {indexed: string[]}>}
 */
export async function survey(app, prefix, filter) {
  const newest = async (/** @type {string} */ described) => {
    const scan = new Scan(app, { prefix, filter, described, time: "", zone: "", from: "", until: "", undecided: "" });
    await scan.read(() => scan.rows.length);
    return scan;
  };
  /** @type {[Scan, {indexes: {prefix: string, time_field?: string}[]}]} */
  const [described, { indexes }] = await Promise.all([newest("true"), json("v1/indexes").catch(() => ({ indexes: [] }))]);
  const timed = indexes.filter((index) => index.time_field), streams = described.first?.streams ?? [];
  const { rows } = described.first || !timed.length ? described : await newest("");
  const keys = [...new Set(rows.map(({ key = "" }) => key))];
  const undescribed = keys.filter((key) => !streams.some((stream) => covers(stream.keys, key)));
  const time = nameOfIndexed(timed.find((index) => keys.every((key) => covers(index.prefix, key)))?.time_field);
  const choice = !keys.length ? null : !undescribed.length ? { time: "", described: "true" } : time ? { time, described: "" } : null;
  return { choice, streams, keys, undescribed, hasRoles: streams.some((stream) => !stream.ignore), indexed: indexes.map((index) => index.prefix) };
}

/** The command that lists a log's fields, and suggests its description. */
export const describing = (/** @type {string} */ key) => (isStaff()
  ? html`<p>An operator can list its fields, and then describe it:</p>${command(`scribe describe ${quoted(key)}`)}` : nothing);

/**
 * The node names a log without a description only if that leaves an event undecided. So if a finished search has counted such
 * events without a note, this starts one that needs their actors.
 * @param {Scan} scan
 */
export function findUndescribed(scan) {
  if (!scan.isWhole || scan.undescribed <= 0 || scan.summary.notes.some(isAboutDescribing)) return null;
  const naming = new Scan(scan.app, { ...scan.fixed, filter: "@who:*", undecided: "" }, 0);
  naming.read(() => naming.undescribed >= scan.undescribed);
  return naming;
}

/**
 * Names the logs that cannot be placed on the timeline.
 * @param {Scan} scan
 * @param {Scan | null} naming from `findUndescribed`
 * @param {Survey | null} found
 * @param {string} address of the same search with descriptions
 */
export function undescribedNote({ query, first, rows, summary }, naming, found, address) {
  const lacks = (/** @type {string} */ key) => !first?.streams?.some((stream) => covers(stream.keys, key));
  const named = [...summary.notes, ...naming?.summary.notes ?? []].flatMap(({ code, key }) => (code === "undescribed" && key) || []);
  // A plain search mentions descriptions only if they nearly serve it.
  const keys = query.described ? [...new Set([...rows.map(({ key = "" }) => key).filter(lacks), ...named])]
    : found?.hasRoles && !query.time ? found.undescribed : [];
  if (!keys.length) return nothing;
  const [has, its] = keys.length > 1 ? ["have", "Their"] : ["has", "Its"];
  return note("wait", html`${inList(keys)} ${has} no description.`,
    query.described ? `${its} events have no time and no actor here, so they are not on the timeline.`
      : html`The times below are therefore those of appending. <a href=${address}>Use each log’s own time anyway</a>`, describing(keys[0]));
}

/** A log that sent nothing cannot have results, whatever happened. @param {string[]} keys @param {boolean} hasPeriod */
export const noEventsNote = (keys, hasPeriod) => (!keys.length ? nothing
  : note("wait", html`${inList(keys)} ${keys.length > 1 ? "have" : "has"} no events${hasPeriod ? " in this period" : ""}.`));
