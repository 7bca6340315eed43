// Puts what the verifier says of a signed result into words. crates/scribe-web/src/check/signed.rs has the fields.
import { coverageInBrief, coverageTable, make, nameLists, namesInBrief } from "../../scribe-http/ui/lib/coverage-view.js";
import { counted, grouped, periodText, shortTime } from "./evidence.js";

/**
 * @typedef {{name: string, shown: string, count: string | null, log: string | null}} Lack
 *   what the reader can accept: a field that no event has, a role that `count` events lack, or `count` gaps; in one `log`, or in all
 * @typedef {{name: string, label: string}} Offer
 * @typedef {{prefix: string, filter: string, time_field: string | null, from_ms: string | null, until_ms: string | null,
 *   since: string | null, appended_since_ms: string | null, at: string, as_of_ms: string, limit: string | null,
 *   columns: string[], is_described: boolean, lists_undecided: boolean, skips_older: boolean, has_chosen_start: boolean,
 *   results: string, undecided: string, signers: string, nodes: string,
 *   absent: Lack[], gaps: Lack[], coverage: import("../../scribe-http/ui/lib/coverage-view.js").CoverageSummary,
 *   names: import("../../scribe-http/ui/lib/coverage-view.js").NameSummary,
 *   acceptable_erasures: string | null, exceptions: string | null, erased_on_request: string, accounted: string,
 *   open: string[], head: string[], tail: string[]}} SignedResult
 *   `head` has a sentence about the results, one about what the file covers, and then one for each name in `open`
 */

/**
 * The verdict's kind and title. It is green only if nothing is open.
 * @param {SignedResult} signed
 */
export function signedHeadline(signed) {
  const { results, undecided, open, lists_undecided: listsUndecided, skips_older: skipsOlder, as_of_ms: asOf } = signed;
  const found = listsUndecided ? counted(undecided, "undecided version") : counted(results, "result");
  // The sender may have chosen an earlier time.
  const place = signed.has_chosen_start ? "in the searched keys, from a start that the sender chose," : "in the searched keys";
  const covered = `${place} up to ${shortTime(asOf).replace(/\.\d+/, "")}`;
  const empty = signed.coverage.logs.filter(({ events }) => !events).length;
  const caveats = `${signed.limit === "0" ? "; the file has only counts" : ""}${
    empty ? `; ${counted(String(empty), "log")} ${empty > 1 ? "have" : "has"} no events` : ""}`;
  if (listsUndecided) return ["open", `Valid, but not the results: ${found} ${covered}${caveats}`];
  if (open.length) return ["open", `Valid, but events may be missing: ${found} ${covered}${caveats}`];
  const claim = results === "0" ? "there is no result" : `${found}, and no others`;
  const ground = signed.accounted === signed.erased_on_request ? " that the orders account for" : "";
  const except = signed.exceptions ? `, except at most ${counted(signed.exceptions, "erased version")}${ground},` : "";
  // A green verdict over events that are known to be missing or unsearched must say so.
  const accepted = signed.gaps.length || signed.absent.some(({ count }) => count) ? ", apart from what you accepted" : "";
  return ["valid", `Valid: ${claim}${except} ${covered}${accepted}${skipsOlder ? "; some older entries are not covered" : ""}${caveats}`];
}

/** Why events may be missing, and what the reader can do, by the names in `open`. @type {Record<string, string>} */
const OPEN_IN_WORDS = {
  partial: "The sender limited the number of events in this file. Ask for the same query without a limit.",
  empty: "Nothing was recorded where this question searched. The name of the log may be mistyped, or the period may be wrong.",
  missing_field: "The question relies on a field that some or all events do not have, so it could not find those events.",
  undecided: "Some events could not be searched, for example because they were erased or are unreadable. Any of them might have matched.",
  later: "The period had not ended when this file was made. Ask for a new file after it has.",
  erased_result: "Some matching events were erased or lost, so you cannot read what they said.",
  doubt: "The filter may not mean what its writer intended. Read it, and the remarks below.",
  recorded_gap: "A system that sends these logs has reported that it may have lost events.",
};

/**
 * The reasons of an inconclusive result, for a reader who does not know the ledger's terms. A reason without plainer words keeps the verifier's.
 * @param {SignedResult} signed
 */
export const openInWords = ({ open, head: [, , ...ofVerifier], lists_undecided: listsUndecided }) => (listsUndecided
  ? ["This file lists the events that could not be searched, instead of those that match."] : open.map((name, at) => OPEN_IN_WORDS[name] ?? ofVerifier[at]));

/** @param {SignedResult} signed */
export function signedWarnings({ nodes, open, limit, lists_undecided: listsUndecided }) {
  return [
    open.includes("undecided") && !listsUndecided
      && "To see the undecided versions, ask the sender for a second file: the same query with --undecided.",
    limit === "0" && "This file has no events, so its counts are the signers’ statement alone. To read the events, ask for the same query without a limit.",
    nodes === "0" && "Only the ledger’s key vouches that nothing is left out. A policy that names its nodes asks for a majority of them.",
  ].filter(Boolean);
}

/**
 * Names, texts, and whether a text is code.
 * @param {SignedResult} signed
 * @returns {[string, string | null, boolean?][]}
 */
export function signedFacts(signed) {
  const { prefix, filter, time_field: time, since, appended_since_ms: appended, limit, signers, nodes } = signed;
  return [
    [prefix && !prefix.endsWith("/") ? "Key" : "Prefix", prefix || "none: all keys", Boolean(prefix)],
    ["Filter", filter || "none: all events", Boolean(filter)],
    ["Period", periodText(signed) || "any time"],
    ["Time of an event", time === null ? "when the ledger took it" : signed.is_described ? "as its log’s description says" : `its field ${time}`],
    ["Only entries", [since && `from index ${grouped(since)} on`, appended && `appended from ${shortTime(appended)} on`].filter(Boolean).join(", ")],
    ["Limit", limit === "0" ? "0: only counts" : limit && grouped(limit)],
    ["Found", `${counted(signed.results, "result")}, ${grouped(signed.undecided)} undecided`],
    ["As of", `the first ${grouped(signed.at)} entries, ${shortTime(signed.as_of_ms)} by the ledger’s clock`],
    ["Result signed by", `the ledger’s key${nodes === "0" ? "" : `, and ${signers} of your policy’s ${counted(nodes, "node")}`}`],
  ];
}

/**
 * Shows each log's days, and how the names matched. Only a described file with rules 3 has them.
 * @param {HTMLElement} ofLogs @param {HTMLElement} ofNames @param {SignedResult} signed
 */
export function showBasis(ofLogs, ofNames, { coverage, names }) {
  /** @type {(section: HTMLElement, brief: string, body: HTMLElement) => void} */
  const fill = (section, brief, body) => {
    section.querySelector("h2 span")?.replaceChildren(brief);
    section.querySelector("div")?.replaceChildren(body);
    section.hidden = !brief;
  };
  if (coverage.logs.length) fill(ofLogs, coverageInBrief(coverage), coverageTable(coverage));
  fill(ofNames, namesInBrief(names), nameLists(names));
}

/** A thousand descriptions must not bury the sentences after them. Their heading precedes the first. @param {string[]} sentences */
export function withDescriptionsLast(sentences) {
  const isOfList = (/** @type {number} */ at) => sentences.slice(at, at + 2).some((text) => text.startsWith("- "));
  return [...sentences.filter((_, at) => !isOfList(at)), ...sentences.filter((_, at) => isOfList(at))];
}

/** @type {(lack: Lack) => Offer} */
export const fieldOffer = ({ name, shown, count, log }) => ({ name,
  label: count ? `Accept ${counted(count, "event")} without “${shown}” in ${log ?? "all logs"}` : `“${shown}” is spelled right` });
/** @type {(lack: Lack) => Offer} */
export const gapOffer = ({ name, count, log }) => ({ name, label: `Accept ${counted(count ?? "0", "gap")} in ${log ?? "all the searched keys"}` });

/**
 * Shows a box for each offer. The boxes stay until the file changes, so that they keep tick and focus.
 * @param {HTMLElement} section
 * @param {Offer[]} offers
 */
export function showOffers(section, offers) {
  section.hidden = !offers.length;
  if (offers.length && section.querySelector("input")) return;
  section.querySelector("div")?.replaceChildren(...offers.map(({ name, label }) =>
    make("label", {}, make("input", { type: "checkbox", value: name }), ` ${label}`)));
}

/** @param {HTMLElement} section */
export const acceptedOffers = (section) => [...section.querySelectorAll("input")].filter((box) => box.checked).map((box) => box.value);
