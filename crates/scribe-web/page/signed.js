// Puts what the verifier says of a signed result into words. crates/scribe-web/src/check/signed.rs has the fields.
import { counted, grouped, periodText, shortTime } from "./evidence.js";

/**
 * @typedef {{name: string, shown: string, lacking: string | null}} AbsentField
 * @typedef {{prefix: string, filter: string, time_field: string | null, from_ms: string | null, until_ms: string | null,
 *   since: string | null, appended_since_ms: string | null, at: string, as_of_ms: string, limit: string | null,
 *   columns: string[], is_described: boolean, lists_undecided: boolean, skips_older: boolean, has_chosen_start: boolean,
 *   results: string, undecided: string, signers: string, nodes: string,
 *   absent: AbsentField[], acceptable_erasures: string | null, exceptions: string | null,
 *   open: string[], sentences: string[]}} SignedResult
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
  const covered = `${place} up to ${shortTime(asOf)}`;
  if (open.length) return ["open", `Valid, but inconclusive: ${found} ${covered}`];
  const claim = results === "0" ? "there is no result" : `${found}, and no others`;
  const except = signed.exceptions ? `, except at most ${counted(signed.exceptions, "erased version")},` : "";
  return ["valid", `Valid: ${claim}${except} ${covered}${skipsOlder ? "; some older entries are not covered" : ""}`];
}

/** @param {SignedResult} signed */
export function signedWarnings({ nodes, open, lists_undecided: listsUndecided }) {
  return [
    open.includes("undecided") && !listsUndecided
      && "To see the undecided versions, ask the sender for a second file: the same query with --undecided.",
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
    ["Limit", limit && grouped(limit)],
    ["Found", `${counted(signed.results, "result")}, ${grouped(signed.undecided)} undecided`],
    ["As of", `the first ${grouped(signed.at)} entries, ${shortTime(signed.as_of_ms)} by the ledger’s clock`],
    ["Result signed by", `the ledger’s key${nodes === "0" ? "" : `, and ${signers} of your policy’s ${counted(nodes, "node")}`}`],
  ];
}

/**
 * Offers a box for each field that no event has, and each role that some lack. The boxes stay until the file changes, so that they keep tick and focus.
 * @param {HTMLElement} section
 * @param {AbsentField[]} absent
 */
export function showAbsent(section, absent) {
  section.hidden = !absent.length;
  if (absent.length && section.querySelector("input")) return;
  section.querySelector("div")?.replaceChildren(...absent.map(({ name, shown, lacking }) => {
    const label = document.createElement("label");
    label.append(Object.assign(document.createElement("input"), { type: "checkbox", value: name }),
      lacking ? ` Accept ${counted(lacking, "event")} without “${shown}”` : ` “${shown}” is spelled right`);
    return label;
  }));
}

/** @param {HTMLElement} section */
export const acceptedFields = (section) => [...section.querySelectorAll("input")].filter((box) => box.checked).map((box) => box.value);

/**
 * Offers to accept the erased versions of a signed result.
 * @param {HTMLElement} section
 * @param {string | null} count
 */
export function showErasures(section, count) {
  const [box, text] = /** @type {[HTMLInputElement, HTMLElement]} */ (/** @type {unknown} */ (section.querySelectorAll("input, span")));
  section.hidden = !count;
  box.checked &&= box.value === count;
  box.value = count ?? "";
  text.textContent = count && `Accept ${counted(count, "erased version")}`;
}
