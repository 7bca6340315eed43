// What a user must know before downloading a signed result, and the way to its verifier. The console itself verifies no such file.
import { BASE, count, html, many, note, nothing, visible, written } from "./common.js";
import { withoutOpening } from "./terms.js";

/**
 * Says what the search already shows to make its signed result inconclusive. Only the verifier can say that a file is conclusive.
 * @param {import("./scan.js").Scan} scan
 * @param {(changes: {until: string}) => string} address
 */
export function inconclusiveNote({ query, first, counts, undecided, hasOnlyEarly, missing, notes, isWhole, began, rows }, address) {
  const { from_ms: from = 0, until_ms: until } = first ?? {}, hasNotEnded = (until === undefined ? from : until - 1) > began;
  const certain = [
    query.undecided ? "it lists undecided versions instead of results" : undecided && !hasOnlyEarly && isWhole && `${many(undecided, "undecided version")} might also match`,
    !query.undecided && rows.some((row) => row.erased_by) && `some results are erased${rows.some((row) => row.lost) ? " or lost" : ""}`,
    ...missing.roles.map(({ name, objects }) => `${many(objects, "event")} without “${name}” might also match`),
    ...isWhole ? missing.fields.map(({ name }) => `no event has “${visible(name)}”`) : [],
    hasNotEnded && "the period has not ended",
    counts.in_names && "a word also occurs in the names of fields or in metadata, which are not searched",
    isWhole && !counts.results && /(^|[\s(-])@key[:=]/.test(query.filter) && "a term with @key has found nothing; choose the keys under Keys instead",
  ].filter(Boolean);
  const possible = [!isWhole && undecided && "some versions are undecided", notes.size && "see the notes below"].filter(Boolean);
  if (!certain.length && !possible.length) return nothing;
  const now = began - began % 1000;
  return html`<div id="inconclusive">${note("wait", `A signed result of this search ${certain.length ? "will" : "may"} be inconclusive:`,
    `${(certain.length ? certain : possible).join("; ")}.`,
    hasNotEnded && from < now ? html` <a href=${address({ until: written(now) })}>End the period now</a>` : nothing)}</div>`;
}

/**
 * A bare word matches inside longer ones, so a search for one address also finds its neighbours. Only the loaded rows are examined.
 * @param {import("./scan.js").Scan} scan
 */
export function insideLongerWords({ query, rows }) {
  const word = /^"?(\w[\w.@-]*)"?$/.exec(withoutOpening(query.filter).trim())?.[1].toLowerCase();
  if (!word || query.undecided) return nothing;
  const around = new RegExp(`[a-z\\d]*${word.replaceAll(".", "\\.")}[a-z\\d]*`, "g");
  const matches = rows.map((row) => [...[...row.fields.values()].join("\n").toLowerCase().match(around) ?? []]);
  const longer = matches.filter((found) => found.length && !found.includes(word));
  // Whoever types the beginning of a word means the longer ones.
  if (!longer.length || !matches.some((found) => found.includes(word))) return nothing;
  return note("wait", `${count(longer.length)} of the loaded events ${longer.length > 1 ? "have" : "has"} “${word}” only inside a longer word,`,
    `such as “${longer[0][0].slice(0, 80)}”. A signed result would include them. For the exact value, open a row and click it, or write FIELD=VALUE for each log, joined by OR.`);
}

/** A release's node sends the page as a download. Any other leads to the manual. */
export const verifierOffer = () => html`<p>To verify it and read it as a table, <a href=${new URL("ui/verify.html", BASE).href} target="_blank"
  rel="noopener">get verify.html</a>, open that page from your disk, and give it the file and the ledger’s key or policy.
  <span class="soft">An outside auditor should compare that file’s SHA-256 hash with the release’s, or get it from the release.</span></p>`;
