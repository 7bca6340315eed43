// Downloads the signed result of a search. It checks the file's question, count and end, and verifies no signature.
import { BASE, button, command, count, download, fileName, html, many, nothing, option, pace, send, shown, size, trust, written } from "./common.js";
import { withRetries } from "./scan.js";

/** @typedef {import("./scan.js").Scan} Scan */

const refusal = (/** @type {string} */ message, hint = "download it again") =>
  Object.assign(new Error(`the file was not saved: ${message}`), { hint });

/**
 * One part of the file. A node that is busy is asked again, so that a long download is not lost.
 * @param {string} path
 * @param {object} query
 * @param {AbortSignal} signal
 */
const part = (path, query, signal) => withRetries([undefined, 0, 429, 503], signal, async () => {
  const response = await send(path, { signal, query });
  return { text: await response.blob(), next: response.headers.get("scribe-next") };
});

/** A file must have the results that the page has counted. @param {Scan} scan @param {number} found */
export function checkCount({ total, isWhole }, found) {
  if (isWhole ? found === total : found >= total) return;
  throw refusal(`it has ${many(found, "result")}, but this search found ${count(total)}`, "an erasure may have come since. Search again");
}

/** Reads the parts of a file, each of which has whole lines. */
class FileCheck {
  hasQuestion = false;
  hasEnd = false;
  /** The number of entry lines, and the number that the voters' notes state. */
  entries = 0;
  listed = 0;
  /** The results that the notes count. */
  counted = 0;

  /** @param {Scan} scan @param {0 | null} limit */
  constructor(scan, limit) {
    this.scan = scan;
    this.limit = limit;
  }
  /** @param {string} text */
  add(text) {
    for (const source of text.split("\n").filter(Boolean)) {
      if (this.hasEnd) throw refusal("something follows its last line");
      let line;
      try {
        line = JSON.parse(source) ?? {};
      } catch {
        throw refusal("a line is cut off or damaged");
      }
      if (!this.hasQuestion) this.checkQuestion(line);
      if (line.result) this.listed += Number(/^listed (\d+) /m.exec(line.result)?.[1]);
      if (line.result) this.counted += Number(/^counts (\d+) /m.exec(line.result)?.[1]);
      if (line.entry) this.entries += 1;
      this.hasEnd = line.end === true;
    }
  }
  /** @param {Record<string, any>} line */
  checkQuestion(line) {
    const { prefix, filter, time, described, from, until, at, undecided } = this.scan.fixed;
    // The node may write the name of the time field with other quotes. The command insists on that name.
    this.hasQuestion = line.proves === "query" && line.prefix === prefix && line.filter?.trim() === filter.trim()
      && !line.time === !(time || described) && !line.streams === !described && line.zone?.name === this.scan.first?.zone?.name
      && written(line.from_ms) === from && written(line.until_ms) === until && line.at === at && line.undecided === Boolean(undecided)
      && (line.since ?? line.appended_since_ms) === null && line.limit === this.limit;
    if (!this.hasQuestion) throw refusal("it is about another search");
  }
  /** The results or undecided versions that the file stands for. */
  get found() {
    return this.limit === 0 ? this.counted : this.entries;
  }
  finish() {
    const { entries, listed, found, scan } = this;
    if (!this.hasEnd) throw refusal("its last line is missing");
    if (entries !== listed) throw refusal(`it has ${many(entries, "result")}, but states ${count(listed)}`);
    checkCount(scan, found);
  }
}

/** A file name without its extension. */
export const nameOfSearch = (/** @type {Scan} */ { fixed: { prefix, filter, from, undecided } }) =>
  fileName([undecided && "undecided", prefix || "events", filter, from.slice(0, 10)].filter(Boolean).join(" "));

/** The node sends the page as a download. */
export const verifierOffer = () => html`<p>To verify it and read it as a table, <a href=${new URL("ui/verify.html", BASE).href} target="_blank"
  rel="noopener">get verify.html</a>, open that page from your disk, and give it the file and the ledger’s key or policy.
  <span class="soft">An outside auditor should compare that file’s SHA-256 hash with the release’s, or get it from the release.</span></p>`;

/**
 * How to verify the file. The command insists on the question, so that the file of a narrower search does not pass.
 * @param {string} name
 * @param {Scan} scan
 */
function howToVerify(name, { app: { ledger }, first, fixed: { prefix, filter, time, zone, described, from, until, undecided } }) {
  // Each member has the ledger's key. Only the policy demands a majority.
  const isCluster = ledger.announcements?.length > 1;
  const vkey = trust.record?.vkey ?? ledger.owner_keys[0], signers = isCluster ? "--policy policy.txt" : option("vkey", vkey);
  // `--query` refuses a list of undecided versions.
  const question = undecided ? [] : [option("prefix", prefix && shown(prefix)), option("query", filter), time && option("time", time), zone && option("zone", zone),
    from && option("from", from), until && option("until", until), described && "--described --descriptions descriptions.json"];
  const [signersName, signersText] = isCluster ? ["policy.txt", ledger.policy] : ["ledger.vkey", `${vkey}\n`];
  return html`<p><b>This page has not verified it.</b> Anyone can, without this node.</p>${verifierOffer()}
    <p>${button(`Save ${signersName}`, () => download(signersName, signersText))}
      <span class="soft">An auditor should get the ${isCluster ? "policy" : "key"} separately from the file.</span></p>
    <p>This command also verifies the file, and checks that it answers this search.${described ? " Only the command needs the descriptions." : ""}
      ${described ? button("Save descriptions.json", () => download("descriptions.json", JSON.stringify(first?.streams))) : nothing}</p>
    ${command(["scribe verify", name, signers, ...question].filter(Boolean).join(" "))}`;
}

/**
 * With the limit 0, the file has the counts and the coverage, but no event.
 * @type {(limit: 0 | null) => import("./saving.js").FileMaker}
 */
export const signedResult = (limit) => async (scan, signal, report) => {
  const check = new FileCheck(scan, limit);
  let file = new Blob();
  /** @type {string | null} */
  let cursor = null;
  report("Asking the nodes to sign the result.");
  do {
    /** @type {Awaited<ReturnType<typeof part>>} */
    const { text, next } = await part("v1/evidence", { proves: "query", ...scan.fixed, limit, cursor }, signal);
    check.add(await text.text());
    file = new Blob([file, text]);
    cursor = next;
    report(`Downloading the signed result: ${many(check.found, "result")}, ${size(file.size)}.`);
    if (cursor) await pace();
  } while (cursor);
  check.finish();
  const name = `${nameOfSearch(scan)}${limit === 0 ? "-counts" : ""}.evidence`, found = many(check.found, scan.fixed.undecided ? "undecided version" : "result");
  return { name, file, contents: limit === 0 ? `the count of ${found} and no events` : found, more: howToVerify(name, scan) };
};
