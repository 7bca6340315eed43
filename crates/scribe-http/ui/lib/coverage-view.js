// Shows what a described result relies on: the days on which each log had events, and how the names matched.
// verify.html includes this file and coverage.css, so it imports nothing. Its callers have escaped invisible characters.

/**
 * @typedef {[number, number]} Run the first day or month since 1970, and the length
 * @typedef {{keys: string, results: number, events: number, untimed: number, erased: number, gaps: number, runs: Run[],
 *   silence: Run | null}} LogSummary
 * @typedef {{unit: string, period: Run, logs: LogSummary[]}} CoverageSummary `period` has the whole days or months that the result covers
 * @typedef {{keys: string, field: string, count: number, link?: string}} Mention
 * @typedef {{whole: number, last_part: number, session: number, text: number, actors: {value: string, count: number}[],
 *   mentions: Mention[], others: number, others_link?: string, sessions: {name: string, index: number, link?: string}[]}} NameSummary
 */

const DAY_MS = 86400000;
/** A result keeps one more actor and mention than this, to show that there are others. */
const LISTED_MAX = 100;
/** Narrower cells would be thinner than the lines between them. */
const CELLS_MAX = 100;

/** @param {string} tag @param {object} properties @param {(string | Node)[]} children */
export function make(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

/** @param {string} tag @param {Record<string, string>} attributes @param {Node[]} children */
function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

const figure = (/** @type {number} */ number) => number.toLocaleString("en");
/** @type {(number: number, noun: string) => string} */
const amount = (number, noun) => `${figure(number)} ${noun}${number === 1 ? "" : "s"}`;
const nameOf = (/** @type {string} */ text) => make("bdi", { className: "name" }, text);

/** @param {string} unit @param {number} number */
function dateOf(unit, number) {
  const time = new Date(unit === "day" ? number * DAY_MS : Date.UTC(1970, number)).toJSON() ?? "beyond the calendar";
  return time.replace(unit === "day" ? /T.*/ : /-\d\dT.*/, "");
}

/** @param {string} unit @param {Run} run */
const datesOf = (unit, [first, length]) => dateOf(unit, first) + (length > 1 ? ` to ${dateOf(unit, first + length - 1)}` : "");

/**
 * One log's calendar. The longest silence has an outline, so that it is visible however long the period is.
 * @param {string} unit @param {Run} range @param {LogSummary} log
 */
function strip(unit, [first, length], { runs, silence }) {
  const boxes = (/** @type {Run[]} */ all) => all.map(([start, width]) => `M${start - first} 0h${width}v1h${-width}z`).join("");
  const active = runs.reduce((sum, [, width]) => sum + width, 0);
  const picture = shape("svg", { viewBox: `0 0 ${length} 1`, preserveAspectRatio: "none", role: "img",
    "aria-label": `Events in ${figure(active)} of ${amount(length, unit)}` }, shape("path", { class: "active", d: boxes(runs) }));
  if (length <= CELLS_MAX) picture.append(shape("path", { class: "cells", d: Array.from({ length: length - 1 }, (_, at) => `M${at + 1} 0v1`).join("") }));
  if (silence) picture.append(shape("path", { class: "silent", d: boxes([silence]) }));
  const cell = make("td", { className: "strip" }, picture);
  picture.addEventListener("pointermove", ({ clientX }) => {
    const { left, width } = picture.getBoundingClientRect(), at = first + Math.floor((clientX - left) / width * length);
    cell.title = `${dateOf(unit, at)}: ${runs.some(([start, width]) => start <= at && at < start + width) ? "has events" : "no events"}`;
  });
  return cell;
}

/** @param {string} unit @param {Run | null} range @param {LogSummary} log */
function logRow(unit, range, log) {
  const { keys, results, events, untimed, erased, gaps, silence } = log;
  const remarks = [gaps && amount(gaps, "recorded gap"), untimed && `${figure(untimed)} untimed`, erased && `${figure(erased)} erased`].filter(Boolean);
  const silent = !events ? [make("b", {}, "No events")] : unit === "none" ? ["unknown"] : !silence ? [unit === "day" ? "none" : "no whole month"]
    : [make("b", {}, amount(silence[1], unit)), " ", make("span", { className: "dates" }, datesOf(unit, silence))];
  return make("tr", { className: events ? "" : "no-events" },
    make("th", { scope: "row" }, nameOf(keys), remarks.length ? make("span", { className: "remarks" }, ` ${remarks.join(", ")}`) : ""),
    ...[results, events].map((number) => make("td", { className: "figure" }, figure(number))),
    range ? strip(unit, range, log) : "", make("td", { className: "silence" }, ...silent));
}

/** Among a thousand logs, those that deserve a look must come first. */
const byConcern = (/** @type {LogSummary[]} */ logs) => logs.toSorted((a, b) =>
  Number(!b.events) - Number(!a.events) || Math.sign(b.gaps) - Math.sign(a.gaps) || (b.silence?.[1] ?? 0) - (a.silence?.[1] ?? 0));

/** The logs in one line. @param {CoverageSummary} coverage */
export function coverageInBrief({ unit, logs }) {
  const empty = logs.filter(({ events }) => !events).length;
  const longest = Math.max(0, ...logs.map(({ events, silence }) => (events && silence?.[1]) || 0));
  return [amount(logs.length, "log"), empty && `${figure(empty)} without events`,
    longest ? `longest silence ${amount(longest, unit)}` : unit !== "none" && !empty && `no silent ${unit}`].filter(Boolean).join(", ");
}

/**
 * What the strips span: the period, and any events on its partial days. Null if that is nothing.
 * @param {CoverageSummary} coverage
 * @returns {Run | null}
 */
function rangeOf({ period, logs }) {
  const runs = [period, ...logs.flatMap(({ runs }) => [...runs.slice(0, 1), ...runs.slice(-1)])].filter(([, length]) => length);
  const first = Math.min(...runs.map(([start]) => start));
  return runs.length ? [first, Math.max(...runs.map(([start, length]) => start + length)) - first] : null;
}

/** @param {CoverageSummary} coverage */
export function coverageTable(coverage) {
  const { unit, logs } = coverage, range = rangeOf(coverage);
  /** @type {(className: string, ...children: (string | Node)[]) => HTMLElement} */
  const head = (className, ...children) => make("th", { scope: "col", className }, ...children);
  const ends = range ? [...new Set([range[0], range[0] + range[1] - 1])].map((end) => make("span", {}, `${dateOf(unit, end)} `)) : [];
  const table = make("table", {}, make("thead", {}, make("tr", {}, head("", "Log"), head("figure", "Results"), head("figure", "Events"),
    range ? head("strip", make("div", {}, ...ends)) : "", head("silence", "Longest silence"))),
  make("tbody", {}, ...byConcern(logs).map((log) => logRow(unit, range, log))));
  const legend = !range ? "" : make("p", { className: "legend" }, make("span", { className: "active" }, `${unit === "day" ? "Days" : "Months"} with events (UTC)`),
    " ", make("span", { className: "silent" }, "Longest silence"), " ", make("span", {}, "Events are counted whatever the filter. A silence may be real, or events may be missing."));
  return make("div", { className: "coverage" }, make("div", { className: "logs", tabIndex: 0, role: "group", ariaLabel: "Logs" }, table), legend);
}

/** @type {(link: string | undefined, ...children: (string | Node)[]) => HTMLElement} */
const linked = (link, ...children) => make(link ? "a" : "span", link ? { href: link } : {}, ...children);

/**
 * @param {string} title
 * @param {[Node | string, Node | string][]} rows a label and a number each
 * @param {(Node | string)[]} remark
 */
function countList(title, rows, ...remark) {
  if (!rows.length) return "";
  const items = rows.slice(0, LISTED_MAX).map(([label, number]) => make("li", {}, make("span", {}, label), " ", make("b", {}, number)));
  return make("div", {}, make("h3", {}, title), make("ul", { tabIndex: 0, ariaLabel: title }, ...items),
    make("p", {}, rows.length > LISTED_MAX ? `Only the first ${LISTED_MAX} are listed. ` : "", ...remark));
}

/** The names in one line. Empty if there is nothing to show. @param {NameSummary} names */
export const namesInBrief = ({ actors, sessions, text, others }) => [
  actors.length && (actors.length > LISTED_MAX ? `over ${LISTED_MAX} actors` : amount(actors.length, "actor")),
  sessions.length && amount(sessions.length, "session"), text && `${amount(text, "line")} of text`, others && amount(others, "other event"),
].filter(Boolean).join(", ");

/** @param {NameSummary} names */
export function nameLists(names) {
  const { actors, mentions, sessions, others, others_link: link } = names;
  /** @type {[string, number][]} */
  const ways = [["As the whole name", names.whole], ["As an actor’s last part", names.last_part],
    ["In a session that it opened", names.session], ["As a word in a line of text", names.text]];
  /** @type {<T extends {count: number}>(all: T[]) => T[]} */
  const byCount = (all) => [...all.slice(0, LISTED_MAX).sort((a, b) => b.count - a.count), ...all.slice(LISTED_MAX)];
  return make("div", { className: "names" },
    countList("How the name matched", ways.filter(([, number]) => number).map(([way, number]) => [way, figure(number)]),
      names.last_part ? "A caller can choose a last part. " : "", names.text ? "A line may only mention the name." : ""),
    countList("Actors", byCount(actors).map(({ value, count }) => [nameOf(value), figure(count)]), actors.length > 1 ? "Check that none is a namesake." : ""),
    countList(amount(sessions.length, "session"), sessions.map(({ name, index, link }) => [nameOf(name), linked(link, `entry ${figure(index)}`)]),
      "Each with the entry that opened it."),
    countList(`${amount(others, "other event")} with the name`, byCount(mentions).map(({ keys, field, count, link }) =>
      [make("span", {}, linked(link, nameOf(field)), " in ", nameOf(keys)), figure(count)]),
    "These are not among the results. ", link ? linked(link, "List them") : ""));
}
