// Downloads the evidence file of an indexed value, verifies it here, and says what it proves.
import { authorOf, button, byWhat, canVerify, command, count, doubtful, download, entries, fileName, given, html, many, moment, NO_CRYPTOGRAPHY,
  note, nothing, option, problem, remember, rememberFile, send, sentence, shown, size, sleep, Task, textOf, tooOld, trust, trusted,
  trustedForFiles, verdict, visible } from "./common.js";
import { verifyEvidence } from "../evidence.js";
import { NeedsNewerVersion, VerificationError } from "../verify.js";

/**
 * @typedef {{prefix: string, field: string, value: string, all: boolean, from: string, until: string,
 *   fromMs: number | null, untilMs: number | null}} Question
 * @typedef {{proved?: any, state?: unknown, failed?: any}} Checked `proved` is the summary of `verifyEvidence`
 * @typedef {{first: {matches?: number, tree_size: number}, rows: import("./log.js").Entry[]}} Told
 *   what the page shows by the node's word
 */

const NO_END = 2 ** 48;
const SLICE = 128 * 1024;
const ATTEMPTS = 5;

/**
 * One part of the file. A node that is busy is asked again, so that a long download is not lost.
 * @param {string} path
 * @param {object} query
 * @param {AbortSignal} signal
 */
export async function part(path, query, signal) {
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

/**
 * Verifies the file of a search, and compares its checkpoint with what this browser remembers. A fault of the file is `failed`.
 * @param {import("./who.js").App} app
 * @param {Blob} file
 * @param {Parameters<typeof verifyEvidence>[2] & {signal?: AbortSignal, passed?: (bytes: number) => void, known?: number, isDropped?: boolean}} options
 *   `known`: the file must not be older than this number of entries
 * @returns {Promise<Checked>}
 */
export async function checkEvidence(app, file, { signal, passed, known = 0, isDropped = false, ...options }) {
  // The page is drawn between two slices.
  async function* slices() {
    for (let at = 0; at < file.size; at += SLICE) {
      signal?.throwIfAborted();
      passed?.(at);
      yield new Uint8Array(await file.slice(at, at + SLICE).arrayBuffer());
    }
  }
  try {
    const proved = await verifyEvidence(slices(), isDropped ? await trustedForFiles(app.ledger) : trusted(), options);
    if (proved.reach < known) throw tooOld(proved.at, known);
    return { proved, state: await (isDropped ? rememberFile : remember)(app.ledger, proved.checkpoint.note) };
  } catch (failed) {
    if (failed instanceof VerificationError) return { failed };
    throw failed;
  }
}

/**
 * What a search has left out, and why, in sentences.
 * @param {ReturnType<typeof import("../evidence.js").summaryOf>} summary
 */
export function leftOut({ replaced, unreadable, erased, lost, timeField, untimed, open }) {
  const time = visible(timeField ?? ""), gone = lost === 0 ? "erased" : "erased or lost";
  return [
    open.includes("empty") && "The index has no version at all: is its prefix right?",
    unreadable + erased && `Not searched: ${count(unreadable)} unreadable and ${count(erased)} ${gone} versions${lost ? ` (${count(lost)} lost)` : ""}.
      “scribe find --unsearched” lists them.`,
    replaced && `Left out as replaced: ${many(replaced, "earlier version")} that matched.`,
    untimed && `The time of appending counts for ${many(untimed, "result")} without a readable ${time}.`,
    open.includes("time") && `An event without a readable ${time} is left out, uncounted, if it was appended outside the period. A search at any time has it.`,
    open.includes("period") && "The period ends later, so more may come.",
  ].filter(Boolean).join(" ");
}

/**
 * The verdict on a file. Each fact in it is the file's own.
 * @param {Checked} checked
 * @param {unknown} more
 */
export function evidenceVerdict({ proved, failed, state }, more = nothing) {
  if (!proved) {
    const line = "line" in failed ? `Line ${count(failed.line)}: ` : "";
    // A file of a list is no forgery: this page has no verifier for it.
    const isOther = failed instanceof NeedsNewerVersion || "isNoSearch" in failed;
    return verdict(isOther ? "wait" : "bad", isOther ? "Not verified" : "The evidence does not hold", html`<p>${line}${sentence(failed.message)}</p>${more}`);
  }
  if (doubtful(state)) return doubtful(state, more);
  const { question: { prefix, field, value, all, fromMs, untilMs }, timeField, at, timeMs, summary, checkpoint } = proved;
  const period = `${fromMs ? ` from ${moment(fromMs)}` : ""}${untilMs < NO_END ? ` ${fromMs ? "until" : "before"} ${moment(untilMs)}` : ""}`;
  const code = (/** @type {string} */ text) => html`<b class="code">${visible(text)}</b>`;
  const found = many(proved.count, all ? "version" : "current version");
  const isOpen = summary.open.length > 0;
  const proves = isOpen ? `${found}, but there may be others` : proved.count || summary.replaced ? `${found}, and no others` : "that nothing matches";
  return verdict(isOpen ? "wait" : "good", `Valid: the file proves ${proves}`, html`
    <p>In ${code(prefix)}, ${found} ${proved.count === 1 ? "has" : "have"} ${code(`${field} = ${value || '""'}`)}${!period ? nothing
      : html` and ${timeField ? html`a readable ${code(timeField)}, or else a time of appending,` : "a time of appending"}${period}`}.
      That is as of the first ${entries(at)}, up to ${moment(timeMs)}.
      <b>${leftOut(summary)}</b></p>
    <p>Signed by ${visible(checkpoint.origin)}, whose signers vouch that the index is complete. Checked here, ${byWhat()}</p>${more}`);
}

export class Handover extends Task {
  progress = { text: "", done: 0, all: 0 };

  /**
   * @param {Question} question
   * @param {Told} told
   */
  async fetch(question, told) {
    const { prefix, field, value, all, from, until, fromMs, untilMs } = question;
    const report = (/** @type {string} */ text, done = 0, of = 0) => {
      this.progress = { text, done, all: of };
      this.app.refresh();
    };
    this.clear();
    report("Asking the node for the evidence.");
    const isDone = await this.run(async (signal) => {
      await remember(this.app.ledger);
      const known = Math.max(trust.record.size, told.first.tree_size);
      const path = `v1/evidence?${new URLSearchParams({ proves: "find", prefix, field, value, all: String(all) })}`;
      let [file, cursor, parts] = [new Blob(), /** @type {string | null} */ (null), 0];
      do {
        const { text, next } = await part(path, { from, until, known, cursor }, signal);
        [file, cursor, parts] = [new Blob([file, text]), next, parts + 1];
        // A part has up to 1,000 results.
        report(`Downloading the evidence: ${size(file.size)}.`, parts, Math.max(parts + 1, Math.ceil((told.first.matches ?? 0) / 1000)));
      } while (cursor);

      const name = `${fileName([value || field, from.slice(0, 10)].join("-"))}.evidence`;
      if (!canVerify()) return { file, name, question };
      const unseen = new Map(told.rows.map((row) => [row.index, row]));
      let earlier = 0;
      const checked = await checkEvidence(this.app, file, {
        signal, known, question: { prefix, field, value, all, fromMs: fromMs ?? 0, untilMs: untilMs ?? NO_END },
        passed: (bytes) => report(`Verifying ${size(file.size)} of evidence.`, bytes, file.size),
        onResult(result) {
          const row = unseen.get(result.index);
          if (result.index < told.first.tree_size) earlier += 1;
          if (row && row.value === textOf(result.value) && shown(given(row)) === shown(result.key) && row.event_ms === result.eventMs
            && row.timestamp_ms === result.timeMs && (authorOf(row) ?? "") === result.author) unseen.delete(result.index);
        },
      });
      const miscounted = all && earlier !== told.first.matches;
      return { file, name, question, checked, differing: [...unseen.keys()], miscounted };
    });
    if (isDone && !this.value.checked?.failed) this.save();
  }
  save = () => download(this.value.name, this.value.file);
  cancel = () => {
    this.clear();
    this.app.refresh();
  };

  /** Each member has the ledger's key. Only the policy demands a majority. */
  get isCluster() {
    return this.app.ledger.announcements?.length > 1;
  }

  /** The command that verifies the file without this node. It insists on the same question. */
  get command() {
    const { name, question: { prefix, field, value, all, from, until }, checked } = this.value, proved = checked?.proved;
    // `--where` ends the field at the first `=`.
    const question = field.includes("=") ? [] : [option("prefix", prefix), option("where", `${field}=${value}`), all ? "--all" : "--current",
      from && option("from", from), until && option("until", until), proved && (proved.timeField ? option("time", proved.timeField) : "--ledger-time")];
    return ["scribe verify", name, this.isCluster ? "--policy policy.txt" : option("vkey", trust.record.vkey), ...question].filter(Boolean).join(" ");
  }

  view() {
    const { busy, error, value, progress: { text, done, all } } = this;
    if (busy) {
      return note("wait", text, "", html` ${button("Cancel", this.cancel)}
        <progress aria-label="Evidence" max=${all || 1} value=${all ? done : nothing}></progress>`);
    }
    if (error?.status === 403) {
      return note("wait", "This token may not get this evidence.", "Evidence for current versions needs permission to see all names. Search among every version.");
    }
    if (!value) return problem(error);
    const { file, name, question, checked, differing, miscounted } = value;
    if (checked?.failed) return evidenceVerdict(checked, html`<p>It was not saved. ${button("Save it, to show the fault", this.save)}</p>`);
    const saved = html`<p>Downloaded as <b class="code">${name}</b>, ${size(file.size)}. ${button("Save it again", this.save)}
      ${this.isCluster ? button("Save policy.txt", () => download("policy.txt", new Blob([this.app.ledger.policy]))) : nothing}
      Anyone can verify it without this node:</p>${command(this.command)}`;
    if (!checked) return verdict("wait", "Downloaded, but not verified", html`<p>${NO_CRYPTOGRAPHY}</p>${saved}`);
    const where = differing.length ? `It differs at entry ${differing.slice(0, 10).map(count).join(", ")}.` : "It has another number of results.";
    return html`${!differing.length && !miscounted ? nothing : note(question.all ? "bad" : "wait", "The table is not what the file proves.",
      `${where} ${question.all ? "Trust the file." : "A newer version may have come since the search."}`)}${evidenceVerdict(checked, saved)}`;
  }
}
