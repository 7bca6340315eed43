// What a query found and what it leaves open, in words. And the counts of one field.
import { button, count, html, isAge, many, note, nothing, problem, toBytes, typed, visible, written } from "./common.js";
import { termButton } from "./columns.js";
import { ROLE_LABELS } from "./events.js";
import { bareWords, splitPerson, termOf, withoutOpening, withRole } from "./terms.js";
import { isAboutDescribing } from "./timeline.js";

/**
 * @typedef {import("./scan.js").Scan} Scan
 * @typedef {{prefix: string, filter: string, time: string, zone: string, described: string, from: string, until: string, undecided: string}} Asked
 */

const named = (/** @type {string} */ text) => html`“<bdi>${visible(text)}</bdi>”`;
export const where = (/** @type {string} */ prefix) => (!prefix ? "in all keys"
  : html`${prefix.endsWith("/") ? "below" : "in"} <bdi class="code">${visible(prefix)}</bdi>`);

/**
 * The node's refusal of a filter, with the mistake marked.
 * @param {string} filter
 * @param {any} error
 */
export function mistake(filter, error) {
  const [start, end] = error.filterAt, bytes = toBytes(filter);
  const [before, wrong, after] = [[0, start], [start, end], [end]].map((range) => visible(new TextDecoder().decode(bytes.slice(...range))));
  return html`<div id="mistake">${problem({ message: error.message, hint: `hint: ${error.hint}` }, html`<p class="code">${before}<mark>${wrong || " "}</mark>${after}</p>`)}</div>`;
}

/**
 * @param {Scan} scan
 * @param {Asked} asked
 */
export function headline({ counts: { results }, undecided, isWhole, busy, first }, { prefix, filter, time, described, from: age, undecided: isListing }) {
  const number = isListing ? undecided : results, what = isListing ? "undecided version" : "event";
  const { from_ms: from, until_ms: until } = first ?? {};
  const period = [from !== undefined && `from ${typed(isAge(age) ? from - from % 1000 : from)}`, until !== undefined && `until ${typed(until)}`].filter(Boolean).join(" ");
  const found = number ? `${isWhole ? "" : "At least "}${many(number, what)}` : `No ${what}`;
  return html`<h2>${found}${withoutOpening(filter).trim() && !isListing ? (number > 1 ? " match" : " matches") : ""}${isWhole || number ? "" : " so far"}
      ${isWhole || busy ? nothing : html`<span class="tag">partial</span>`}</h2>
    <p class="soft">${where(prefix)}, ${period ? html`with ${described ? "each log’s own time" : time ? named(time) : "the time of appending"} ${period} UTC` : "at any time"}</p>`;
}

/**
 * Why a signed result would be inconclusive, in the node's words. Before the last page, a reason may still disappear.
 * @param {Scan} scan
 * @param {(changes: Partial<Asked>) => string} address
 */
export function inconclusiveNote({ summary: { reasons }, first, isWhole }, address) {
  if (!first || !isWhole || !reasons.length) return nothing;
  const now = first.as_of_ms - first.as_of_ms % 1000, canEnd = reasons.some(({ code }) => code === "later") && (first.from_ms ?? 0) < now;
  return html`<div id="inconclusive">${note("wait", "A signed result of this search will be inconclusive:",
    `${reasons.map(({ text }) => visible(text)).join("; ")}.`,
    canEnd ? html` <a href=${address({ until: written(now) })}>End the period now</a>` : nothing)}</div>`;
}

/**
 * A field that no event has may be meant as a role, which needs its @ and a described search.
 * @param {string} name
 * @param {Asked} asked
 * @param {(changes: Partial<Asked>) => string} address
 */
function roleOffer(name, { filter }, address) {
  const role = `@${name.replace(/^@/, "").toLowerCase()}`;
  return !(role in ROLE_LABELS) ? null : html`Did you mean <a href=${address({ filter: withRole(filter, name, role), time: "", described: "true" })}>${role}${
    name === role ? " with each log’s own time" : ""}</a>?`;
}

/**
 * What the filter does that its boxes do not show.
 * @param {Asked} asked
 * @param {(changes: Partial<Asked>) => string} address
 */
export function unseenTerms({ filter, described }, address) {
  const { name } = splitPerson(filter, Boolean(described)), rest = withoutOpening(filter);
  return html`${name && !described ? html`<p class="soft facts">This finds ${named(name)} as a whole word anywhere in an event, not only as its actor.
      Finding the actor needs described logs, and each log’s own time.</p>` : nothing}
    ${rest === filter ? nothing : html`<p class="soft facts">A connector’s own records are left out. <a href=${address({ filter: rest })}>Include them</a></p>`}`;
}

/**
 * Why the count may not be what the user wants to know.
 * @param {Scan} scan
 * @param {Asked} asked
 * @param {(changes: Partial<Asked>) => string} address
 */
export function leftOpen({ summary: { counts, notes, missing_fields: missingNames }, undecided, bars, isWhole, hasOnlyEarly }, asked, address) {
  const reasons = /** @type {const} */ ([["lost", "lost"], ["erased", "erased"], ["unreadable", "that the filter cannot read"], ["untimed", "without a readable time"]])
    .filter(([name]) => counts[name]).map(([name, words]) => `${count(counts[name])} ${words}`).join(", ");
  const couldMatch = hasOnlyEarly
    ? `${many(undecided, "older version is", "older versions are")} erased or undecided. ${undecided === 1 ? "It" : "They"} could match only if timestamped over a day ahead.`
    : `${isWhole ? "" : "At least "}${count(undecided)} ${counts.results ? "more " : ""}could match: ${reasons}.`;
  const none = `No event ${isWhole ? "of this period" : "read so far"} has`;
  // Without any event, each field is missing. A role that some events lack is among the reasons.
  const missing = counts.fields.filter(({ name }) => counts.events && missingNames.includes(name) && !(asked.described && Object.hasOwn(ROLE_LABELS, name)));
  const rare = counts.fields.filter(({ name, events }) => events && events < counts.events && !(asked.described && name.startsWith("@")));
  const untimed = [...bars.values()].reduce((rest, number) => rest - number, counts.results);
  return html`${notes.filter((it) => !isAboutDescribing(it)).map(({ text }) => note("wait", visible(text)))}${missing.map(({ name, objects }) => (objects
    ? note("wait", html`${none} a scalar value for ${named(name)}.`, `In ${many(objects, "event")} it is an object; specify one of its fields.`)
    : note("wait", html`${none} ${named(name)}.`, roleOffer(name, asked, address) ?? "Field names are case-sensitive.")))}
    ${!undecided && !asked.undecided ? nothing : html`<p class="undecided ${hasOnlyEarly ? "soft" : "unsearched"}">${asked.undecided
      ? html`${reasons && `The node cannot tell if they match: ${reasons}.`} <a href=${address({ undecided: "" })}>Back to the results</a>`
      : html`${couldMatch} <a href=${address({ undecided: "true" })}>List ${undecided === 1 ? "it" : "them"}</a>`}</p>`}
    <p class="soft facts">${rare.map(({ name, events }) =>
      html`${named(name)} is in ${count(events)} of ${isWhole ? `the period’s ${many(counts.events, "event")}` : `the ${count(counts.events)} events read so far`}. `)}
      ${counts.zoneless ? "Some times have no zone. They are shown as written, and are undecided near either end of a period; to place them, enter a zone." : ""}
      ${untimed && !asked.undecided ? `The chart lacks ${many(untimed, "result")} without a readable time.` : ""}</p>`;
}

/**
 * A bare word also matches inside longer ones. The page always says so, and warns if the loaded rows have both kinds.
 * @param {Scan} scan
 * @param {(changes: Partial<Asked>) => string} address
 */
export function insideLongerWords({ query, rows }, address) {
  return query.undecided || !rows.length ? nothing : bareWords(query.filter).map(({ word: asTyped, whole }) => {
    const word = asTyped.toLowerCase(), around = new RegExp(`[a-z\\d]*${word.replaceAll(".", "\\.")}[a-z\\d]*`, "g");
    const matches = rows.map(({ fields, value = "" }) => [...(fields.size ? [...fields.values()].join("\n") : value).toLowerCase().match(around) ?? []]);
    const longer = matches.filter((found) => found.length && !found.includes(word));
    const offer = html` <a href=${address({ filter: whole })}>Search for the whole word</a>`;
    if (!longer.length || !matches.some((found) => found.includes(word))) return html`<p class="soft facts">${named(asTyped)} also matches inside longer words.${offer}</p>`;
    return note("wait", `${count(longer.length)} of the loaded events ${longer.length > 1 ? "have" : "has"} “${word}” only inside a longer word,`,
      `such as “${longer[0][0].slice(0, 80)}”.`, offer);
  });
}

/**
 * The commonest values of a field among the results.
 * @param {Scan} scan
 * @param {import("./columns.js").Actions} actions
 */
export function valueCounts(scan, actions) {
  const { groups, commonest, without, isWhole, busy, error } = scan, name = actions.counted;
  const line = (/** @type {[string, number]} */ [text, number]) => {
    const term = termOf(name, text);
    return html`<li .style=${`--share: ${100 * number / commonest[0][1]}%`}>${termButton(actions, name, text)} <b>${count(number)}</b>
      ${term ? html`<button class="bare minus" title="Leave it out" aria-label="Leave out ${visible(term)}"
        @click=${(/** @type {MouseEvent} */ event) => actions.add(`-${term}`, event)}>−</button>` : nothing}</li>`;
  };
  return html`<section class="values" aria-label="Counts"><div class="title"><h3><bdi class="code">${visible(name)}</bdi>
      ${isWhole || error ? nothing : html`<span class="tag">${busy ? "counting…" : "partial"}</span>`}</h3>
      ${button(html`✕<span class="unseen"> Close the counts</span>`, () => actions.count(name), "bare minus")}</div>
    ${error ? problem(error) : html`<ol>${commonest.map(line)}</ol>
      <p class="soft">${groups.size > commonest.length ? `The first ${commonest.length} of ` : ""}${many(groups.size, "value")}${isWhole ? "" : " so far"}.
        ${without ? `${many(without, "result has", "results have")} none.` : ""} ${isWhole || busy ? nothing : button("Continue", () => scan.read())}</p>`}</section>`;
}
