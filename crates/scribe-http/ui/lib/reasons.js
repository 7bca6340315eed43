// Puts the node's reasons why a signed result would be inconclusive into words. The node computes them as the verifiers do.
import { html, many, note, nothing, visible, written } from "./common.js";

/** @type {Map<string, (scan: import("./scan.js").Scan) => string>} */
const WORDS = new Map(Object.entries({
  partial: () => "it lists undecided versions instead of results",
  empty: () => "nothing was appended under these keys before the period ended",
  missing_field: ({ missing: { roles, fields } }) => [...roles.map(({ name, objects }) => `${many(objects, "event")} without “${name}” might also match`),
    ...fields.map(({ name }) => `no event has “${visible(name)}”`)].join("; "),
  undecided: ({ undecided }) => `${many(undecided, "undecided version")} might also match`,
  later: () => "the period has not ended",
  erased_result: ({ counts }) => `${many(counts.erased_results, "result is", "results are")} erased or lost`,
  doubt: () => "the filter may not do what you intended",
  recorded_gap: ({ counts }) => `events may be missing, because sources have recorded ${many(counts.gaps, "gap")}`,
  unlisted_session: () => "some sessions that were opened under this name are not followed",
}));

/**
 * The reasons come with the last page. A newer node may send a code that has no words here.
 * @param {import("./scan.js").Scan} scan
 * @param {(changes: {until: string}) => string} address
 */
export function inconclusiveNote(scan, address) {
  const { reasons, first } = scan;
  if (!reasons.length || !first) return nothing;
  const now = first.as_of_ms - first.as_of_ms % 1000, canEnd = reasons.includes("later") && (first.from_ms ?? 0) < now;
  return html`<div id="inconclusive">${note("wait", "A signed result of this search will be inconclusive:",
    `${reasons.map((code) => WORDS.get(code)?.(scan) || visible(code)).join("; ")}.`,
    canEnd ? html` <a href=${address({ until: written(now) })}>End the period now</a>` : nothing)}</div>`;
}
