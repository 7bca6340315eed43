// Downloads the signed result of a search. It checks the file's question, count and end, and verifies no signature.
import { button, command, count, download, fileName, html, many, nothing, option, pace, send, shown, size, sleep, trust, written } from "./common.js";
import { verifierOffer } from "./conclusive.js";

/** @typedef {import("./scan.js").Scan} Scan */

const ATTEMPTS = 5;

const refusal = (/** @type {string} */ message, hint = "download it again") =>
  Object.assign(new Error(`the file was not saved: ${message}`), { hint });

/**
 * One part of the file. A node that is busy is asked again, so that a long download is not lost.
 * @param {string} path
 * @param {object} query
 * @param {AbortSignal} signal
 */
async function part(path, query, signal) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      const response = await send(path, { signal, query });
      return { text: await response.blob(), next: response.headers.get("scribe-next") };
    } catch (/** @type {any} */ error) {
      if (signal.aborted || attempt === ATTEMPTS || ![undefined, 0, 429, 503].includes(error.status)) throw error;
      await sleep(1000 * attempt);
    }
  }
}

/** Reads the parts of a file, each of which has whole lines. */
class FileCheck {
  hasQuestion = false;
  hasEnd = false;
  /** The number of entry lines, and the number that the voters' notes state. */
  entries = 0;
  listed = 0;

  /** @param {Scan} scan */
  constructor(scan) {
    this.scan = scan;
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
      if (line.entry) this.entries += 1;
      this.hasEnd = line.end === true;
    }
  }
  /** @param {Record<string, any>} line */
  checkQuestion(line) {
    const { prefix, filter, time, described, from, until, at, undecided } = this.scan.fixed;
    // The node may write the name of the time field with other quotes. The command insists on that name.
    this.hasQuestion = line.proves === "query" && line.prefix === prefix && line.filter?.trim() === filter.trim()
      && !line.time === !(time || described) && !line.streams === !described
      && written(line.from_ms) === from && written(line.until_ms) === until && line.at === at && line.undecided === Boolean(undecided)
      && (line.since ?? line.appended_since_ms ?? line.limit) === null;
    if (!this.hasQuestion) throw refusal("it is about another search");
  }
  finish() {
    const { entries, listed, scan: { total, isWhole } } = this;
    if (!this.hasEnd) throw refusal("its last line is missing");
    if (entries !== listed) throw refusal(`it has ${many(entries, "result")}, but states ${count(listed)}`);
    if (isWhole ? entries !== total : entries < total) {
      throw refusal(`it has ${many(entries, "result")}, but this search found ${count(total)}`, "an erasure may have come since. Search again");
    }
  }
}

/** A file name without its extension. */
export const nameOfSearch = (/** @type {Scan} */ { fixed: { prefix, filter, from, undecided } }) =>
  fileName([undecided && "undecided", prefix || "events", filter, from.slice(0, 10)].filter(Boolean).join(" "));

/**
 * How to verify the file. The command insists on the question, so that the file of a narrower search does not pass.
 * @param {string} name
 * @param {Scan} scan
 */
function howToVerify(name, { app: { ledger }, first, fixed: { prefix, filter, time, described, from, until, undecided } }) {
  // Each member has the ledger's key. Only the policy demands a majority.
  const isCluster = ledger.announcements?.length > 1;
  const vkey = trust.record?.vkey ?? ledger.verifier_keys[0], signers = isCluster ? "--policy policy.txt" : option("vkey", vkey);
  // `--query` refuses a list of undecided versions.
  const question = undecided ? [] : [option("prefix", prefix && shown(prefix)), option("query", filter), time && option("time", time),
    from && option("from", from), until && option("until", until), described && "--described --descriptions descriptions.json"];
  const [signersName, signersText] = isCluster ? ["policy.txt", ledger.policy] : ["ledger.vkey", `${vkey}\n`];
  return html`<p><b>This page has not verified it.</b> Anyone can, without this node.</p>${verifierOffer()}
    <p>${button(`Save ${signersName}`, () => download(signersName, signersText))}
      <span class="soft">An auditor should get the ${isCluster ? "policy" : "key"} separately from the file.</span></p>
    <p>This command also verifies the file, and checks that it answers this search.${described ? " Only the command needs the descriptions." : ""}
      ${described ? button("Save descriptions.json", () => download("descriptions.json", JSON.stringify(first?.streams))) : nothing}</p>
    ${command(["scribe verify", name, signers, ...question].filter(Boolean).join(" "))}`;
}

/** @type {import("./saving.js").FileMaker} */
export async function signedResult(scan, signal, report) {
  const check = new FileCheck(scan);
  let file = new Blob();
  /** @type {string | null} */
  let cursor = null;
  report("Asking the nodes to sign the result.");
  do {
    /** @type {Awaited<ReturnType<typeof part>>} */
    const { text, next } = await part("v1/evidence", { proves: "query", ...scan.fixed, cursor }, signal);
    check.add(await text.text());
    file = new Blob([file, text]);
    cursor = next;
    report(`Downloading the signed result: ${many(check.entries, "result")}, ${size(file.size)}.`);
    if (cursor) await pace();
  } while (cursor);
  check.finish();
  const name = `${nameOfSearch(scan)}.evidence`;
  return { name, file, contents: many(check.entries, scan.fixed.undecided ? "undecided version" : "result"), more: howToVerify(name, scan) };
}
