// Puts what the verifier says of an evidence file into words. crates/scribe-web/src/check/evidence.rs has the fields.

/**
 * @typedef {{proves: string, about: string, field: string, value: string, all: boolean, from_ms: string | null,
 *   until_ms: string | null}} Question
 * @typedef {{time_field: string | null, unreadable: string, erased: string, untimed: string, replaced: string,
 *   open: string[]}} Search
 * @typedef {{question: Question, at: string, time_ms: string | null, results: string,
 *   search: Search | null, erased?: string, lost?: string}} Proved
 */

/** @param {string} digits */
export const grouped = (digits) => digits.replace(/\B(?=(\d{3})+$)/g, ",");

/** @param {string} milliseconds */
export function timeText(milliseconds) {
  const date = new Date(Number(milliseconds));
  return isNaN(date.getTime()) ? `${milliseconds} ms after 1970` : date.toISOString().replace("T", " ").replace("Z", " UTC");
}

/** @param {string} milliseconds */
export const shortTime = (milliseconds) => timeText(milliseconds).replace(".000 ", " ");

/** @param {string} count @param {string} noun */
export const counted = (count, noun) => `${grouped(count)} ${noun}${count === "1" ? "" : "s"}`;

/** @param {{from_ms: string | null, until_ms: string | null}} question */
export function periodText({ from_ms: from, until_ms: until }) {
  return [from && `from ${shortTime(from)}`, until && `before ${shortTime(until)}`].filter(Boolean).join(" and ");
}

/**
 * What the file proves, in one sentence.
 * @param {Proved} proved
 */
export function claimText({ question, results, search }) {
  const { proves, about, field, value, all } = question;
  const has = results === "1" ? "has" : "have";
  if (proves === "list") return `${counted(results, "key")} ${about ? `with the prefix “${about}” ` : ""}${has} a value.`;
  if (!search) return `“${about}” has ${counted(results, "version")}.`;
  const period = periodText(question);
  const time = period && `, with ${search.time_field ? `a readable ${search.time_field}, or else a ledger time,` : "the ledger’s time"} ${period}`;
  return `${counted(results, all ? "version" : "current version")} ${about.endsWith("/") ? "below" : "of"} “${about}” `
    + `${has} ${field} = “${value}”${time}.`;
}

/**
 * The verdict's kind and title. It is green only if nothing is open.
 * @param {Proved} proved
 */
export function headline({ results, search, erased = "0", lost = "0" }) {
  if (search?.open.length) return ["open", `Valid, but events may be missing: ${counted(results, "result")}`];
  if (erased !== "0") return ["open", `Valid: these results and no others, but values are ${lost === "0" ? "erased" : "lost"}`];
  if (results !== "0") return ["valid", "Valid: these results and no others"];
  return ["valid", search && search.replaced !== "0" ? "Valid: only replaced versions match" : "Valid: there is no result"];
}

/**
 * What a reader must know before saying that there are no other results.
 * @param {Proved} proved
 * @param {string[]} cosigners
 */
export function warnings({ time_ms: time, search }, cosigners) {
  const found = [], open = search?.open ?? [];
  if (time && open.includes("period")) {
    found.push(`The period ends after ${shortTime(time)}, up to which this file covers the ledger. Later entries may match, too.`);
  }
  if (open.includes("unreadable") || open.includes("erased")) {
    found.push("Some versions could not be searched, and any of them may belong here. Ask for them: “scribe find --unsearched” lists them.");
  }
  if (open.includes("time")) {
    found.push(`An event without a readable ${search?.time_field} is left out, uncounted, if it was appended outside the period. `
      + "A signed result accounts for it: ask for one from “scribe query --out”.");
  }
  if (open.includes("empty")) found.push("The index contains no versions. A prefix selects one key or, with a trailing /, the keys under it.");
  if (!cosigners.length) {
    found.push("Only the ledger’s key vouches that nothing is left out. A policy also asks for a majority of its nodes.");
  }
  return found;
}

/**
 * Names, texts, and whether a text is code.
 * @param {Proved} proved
 * @param {string[]} cosigners
 * @returns {[string, string | null, boolean?][]}
 */
export function facts({ question, at, time_ms: time, results, search, erased = "0", lost = "0" }, cosigners) {
  const { proves, about, field, value, all, from_ms: from } = question;
  /** @type {[string, string | null, boolean?][]} */
  const asked = !search ? [] : [
    ["Field", `${field} = ${value}`, true],
    ["Versions", all ? "all, also those that were replaced" : "only the latest of each key"],
    ["Period", periodText(question) || "any time"],
    ["Time of an event", search.time_field === null ? "when the ledger took it" : `its field ${search.time_field}`],
    ["Not searched", `${counted(search.unreadable, "version")} without a readable ${field}, and ${grouped(search.erased)} erased`
      + (search.erased === "0" ? "" : " or lost") + (from ? `, of those written from ${shortTime(from)} on` : "")],
    ["Replaced", search.replaced === "0" ? null : `${counted(search.replaced, "earlier version")} matched, too`],
    ["Without a time", search.untimed === "0" ? null : `${counted(search.untimed, "result")}: the ledger’s time counts`],
  ];
  return [
    [proves === "list" || (search && about.endsWith("/")) ? "Prefix" : "Key", about || "none: all keys", Boolean(about)],
    ...asked,
    ["Results", search?.open.length ? grouped(results) : `${grouped(results)}, and no others`],
    ["Erased", search || erased === lost ? null : `${counted(String(Number(erased) - Number(lost)), "value")}: each by an erasure in the ledger`],
    ["Lost", lost === "0" ? null : `${counted(lost, "value")}: the ledger records a loss, and no order to erase`],
    ["As of", `the first ${grouped(at)} entries${time ? `, ${shortTime(time)} by the ledger’s clock` : ""}`],
    ["Cosigned by", cosigners.join(", ") || "nobody that you asked for"],
  ];
}
