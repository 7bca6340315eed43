// Puts what the verifier says of an evidence file into words. crates/scribe-web/src/check/evidence.rs has the fields.

/**
 * @typedef {{proves: string, about: string, field: string, value: string, all: boolean, from_ms: string | null,
 *   until_ms: string | null}} Question
 * @typedef {{time_field: string | null, unreadable: string, erased: string, untimed: string, replaced: string,
 *   filter_time: string | null, open: string[]}} Search
 * @typedef {{results: string, undecided: string, time_field: string | null, open: string[], sentences: string[]}} Narrowed
 * @typedef {{question: Question, at: string, time_ms: string | null, results: string,
 *   search: Search | null, narrowed: Narrowed | null, erased?: string, lost?: string}} Proved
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
 * The verdict's text: the file's question, and then the filter's.
 * @param {Proved} proved
 */
export const verdictText = (proved) =>
  proved.narrowed ? `The file: ${claimText(proved)}\nThe filter: ${proved.narrowed.sentences.join("\n")}` : claimText(proved);

/** @param {Narrowed} narrowed */
function narrowedHeadline({ results, open }) {
  const found = `Valid: ${counted(results, "result")}`;
  if (!open.length) return ["valid", results === "0" ? "Valid: no result in this file" : `${found}, and no others in this file`];
  return ["open", open.join() === "erased_result" ? `${found}, but values are erased or lost` : `${found}, but there may be others`];
}

/**
 * The verdict's kind and title. It is green only if nothing is open.
 * @param {Proved} proved
 */
export function headline({ results, search, narrowed, erased = "0", lost = "0" }) {
  if (narrowed) return narrowedHeadline(narrowed);
  if (search?.open.length) return ["open", `Valid: ${counted(results, "result")}, but there may be others`];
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
      + `Evidence without a period has it: give such a file here, with ${search?.filter_time} as the time field, and the period.`);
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
export function facts({ question, at, time_ms: time, results, search, narrowed, erased = "0", lost = "0" }, cosigners) {
  const { proves, about, field, value, all, from_ms: from } = question;
  // The index's time decides nothing then, and a reader would take it for the filter's.
  const isTimeUnused = narrowed && !periodText(question);
  /** @type {[string, string | null, boolean?][]} */
  const asked = !search ? [] : [
    ["Field", `${field} = ${value}`, true],
    ["Versions", all ? "all, also those that were replaced" : "only the latest of each key"],
    [narrowed ? "The file’s period" : "Period", periodText(question) || "any time"],
    ["Time of an event", isTimeUnused ? null : search.time_field === null ? "when the ledger took it" : `its field ${search.time_field}`],
    ["Not searched", `${counted(search.unreadable, "version")} without a readable ${field}, and ${grouped(search.erased)} erased`
      + (search.erased === "0" ? "" : " or lost") + (from ? `, of those written from ${shortTime(from)} on` : "")],
    ["Replaced", search.replaced === "0" ? null : `${counted(search.replaced, "earlier version")} matched, too`],
    ["Without a time", isTimeUnused || search.untimed === "0" ? null : `${counted(search.untimed, "result")}: the ledger’s time counts`],
  ];
  return [
    [proves === "list" || (search && about.endsWith("/")) ? "Prefix" : "Key", about || "none: all keys", Boolean(about)],
    ...asked,
    [narrowed ? "In the file" : "Results", narrowed || search?.open.length ? grouped(results) : `${grouped(results)}, and no others`],
    ["Erased", search || erased === lost ? null : `${counted(String(Number(erased) - Number(lost)), "value")}: each by an erasure in the ledger`],
    ["Lost", lost === "0" ? null : `${counted(lost, "value")}: the ledger records a loss, and no order to erase`],
    ["After the filter", narrowed && `${counted(narrowed.results, "result")}, ${grouped(narrowed.undecided)} undecided`],
    ["As of", `the first ${grouped(at)} entries${time ? `, ${shortTime(time)} by the ledger’s clock` : ""}`],
    ["Cosigned by", cosigners.join(", ") || "nobody that you asked for"],
  ];
}
