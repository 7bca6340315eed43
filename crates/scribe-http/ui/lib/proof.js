// Verifies one version here, again after each change, and says what holds up to where.
import { button, byWhat, canVerify, checkpointOf, count, doubtful, entries, entryLink, facts, html, isStaff, keyLink, keyPath, many, moment, NO_CRYPTOGRAPHY, note,
  nothing, problem, rememberFile, rememberProof, send, sentence, size, toBytes, trusted, trustedForFiles, verdict, visible } from "./common.js";
import { HISTORY, LATEST, questionOf, verifyAnswer } from "../answer.js";
import { GROUNDS, provedErasure } from "../erasure.js";
import { latest } from "./answers.js";
import { fromBase64, NeedsNewerVersion, parseReceipt, showKey, toBase64, toHex, verifyReceipt } from "../verify.js";

const STEPS = {
  receipt: "The receipt is whole",
  inclusion: "The entry leads to the ledger’s root hash",
  origin: "The checkpoint is of this ledger",
  signature: "The ledger’s key signed it",
  later: "The entry is of a kind this page understands",
  key: "The entry has this key",
  value: "The value is what the entry commits to",
};
const FAILS = {
  inclusion: "This entry is not in the ledger: its hash does not lead to the signed root hash.",
  key: "The entry is in the ledger, but it belongs to another key.",
  value: "This is not the value that was written. One changed letter is enough.",
};
const DAY = 86400000;

/** The same receipt, but it claims that the entry was written a day earlier. */
function dayEarlier(receipt) {
  const [head, extra, ...rest] = receipt.split("\n");
  const bytes = fromBase64(extra.slice(6));
  const time = new DataView(bytes.buffer, 7, 8);
  time.setBigUint64(0, time.getBigUint64(0) - BigInt(DAY));
  return [head, `extra ${toBase64(bytes)}`, ...rest].join("\n");
}

/** What the node said beside the receipt, where the entry has something else. What it has not said is no difference. */
function differences(told, { kind, timeMs, author, contentType, metadata }, hasValue) {
  const pairs = (rows) => JSON.stringify([...rows].map(([name, text]) => [name, text.trim()]).sort());
  const same = {
    kind: (kind === "put") === Boolean(told.bytes || told.isErased),
    time: told.ms === undefined || told.ms === timeMs,
    author: told.author === undefined || told.author === author,
    // A value without a type comes as bytes.
    "content type": !hasValue || told.type === (contentType.trim() || "application/octet-stream"),
    metadata: !hasValue || pairs(told.metadata) === pairs(metadata),
  };
  return Object.keys(same).filter((fact) => !same[fact]);
}

const writer = (author) => (author ? html` by <b class="code">${author}</b>` : nothing);

export class Proof {
  runs = 0;
  result = null;

  /**
   * `value` is null for a deletion. With a `receipt` from a file, key and index are whatever it says. `told` is what the
   * page shows of the entry by the node's word.
   */
  constructor(app, { key, index, value, receipt, told }) {
    Object.assign(this, { app, key, index, value, receipt, told, file: Boolean(receipt) });
  }

  /** Checks the stored value or another one, with a lie about "time" or "key" if one is named. */
  async check(value = this.value, lie = null) {
    if (!canVerify()) return;
    const run = this.runs += 1;
    let [result, error] = [null, null];
    try {
      // The version is fixed, so a node without a majority may answer, too.
      const query = { index: this.index, consistency: "stale" };
      this.receipt ||= await (await send(keyPath(this.key, "/receipt"), { query })).text();
      const receipt = lie === "time" ? dayEarlier(this.receipt) : this.receipt;
      const key = this.file ? undefined : toBytes(lie === "key" ? "another/key" : this.key);
      // The node's checkpoint may bring the ledger's next key. That of a file is compared once it is verified.
      if (!this.file && this.state !== "consistent") this.state = await rememberProof(this.app.ledger, this.receipt);
      const begun = performance.now();
      result = await this.verify(receipt, key, value ?? undefined).catch((failed) => ({ failed }));
      if (result.failed && !result.failed.step) throw result.failed;
      const index = result.index ?? result.failed?.index ?? this.index;
      if (!this.file && index !== this.index) throw new Error("the receipt is for another version");
      Object.assign(result, { ms: performance.now() - begun, value });
      if (!result.failed) {
        if (this.file) this.state = await rememberFile(this.app.ledger, checkpointOf(this.receipt));
        result.differs = this.told ? differences(this.told, result, Boolean(value)) : [];
        this.entry = result;
      }
    } catch (failure) {
      [result, error] = [null, failure];
    }
    if (run !== this.runs) return;
    Object.assign(this, { result, error, lie });
    this.app.refresh();
    if (result && !this.failed && !this.file) this.latest ??= this.findLatest();
  }
  /** A file may also be an answer. That speaks of its own question, and proves the value of a latest version. */
  async verify(receipt, key, value) {
    const question = this.file && questionOf(receipt), keys = this.file ? await trustedForFiles(this.app.ledger) : trusted();
    if (!question) {
      const entry = await verifyReceipt(receipt, keys, { key, value });
      return { ...entry, hashes: parseReceipt(receipt).hashes.length, erasure: this.told?.isErased && await this.erasure(entry) };
    }
    const answer = await verifyAnswer(receipt, keys, question, { at: question.at });
    if (value && !answer.latest) throw new Error("this answer proves no value: drop it alone");
    if (value) await verifyReceipt(answer.latest.receipt, keys, { value });
    return { answer, question };
  }
  /** Without an erasure that covers it, a missing value is lost. */
  async erasure(entry) {
    const receipt = await (await send(`v1/erasures/${Number(this.told.erasedBy)}/receipt`)).text();
    const found = await provedErasure(receipt, trusted(), entry);
    if (this.state === "consistent") this.state = await rememberProof(this.app.ledger, receipt);
    return found;
  }
  /** Proves which version is the latest, so that it need not be believed. */
  async findLatest() {
    this.latest = await latest(this.app, this.key).catch((error) => ({ error }));
    this.app.refresh();
  }

  get failed() {
    return Boolean(this.result?.failed);
  }

  steps() {
    const steps = Object.entries(STEPS);
    const stop = this.failed ? steps.findIndex(([step]) => step === this.result.failed.step) : steps.length;
    return html`<ol class="steps">${steps.map(([step, text], at) => {
      const asked = step === "value" ? this.value : step === "key" ? !this.file : true;
      const state = at === stop ? "does not hold" : at > stop || !asked ? "not asked" : "holds";
      return html`<li data-step=${state}>${text}<span class="unseen">: ${state}</span></li>`;
    })}</ol>`;
  }

  /** `check`: what the button to verify does; without it, there is none. */
  view(check) {
    if (!canVerify()) {
      return note("wait", "This browser will not verify here.",
        `${NO_CRYPTOGRAPHY} Rightly: anyone on the line could have changed the verifier, too. Open the page by https,
        or take value and receipt to “scribe verify”.`);
    }
    return html`${check ? html`<p>${button("Verify in this browser", check, "main verify")}</p>` : nothing}
      ${problem(this.error)}${this.result ? this.verdict() : nothing}`;
  }
  verdict() {
    const { failed, differs, answer } = this.result;
    if (failed instanceof NeedsNewerVersion) return verdict("wait", "Not verified", html`<p>${sentence(failed.message)}</p>`);
    if (failed) {
      const claim = { time: "Claimed: written a day earlier.", key: "Claimed: the value of “another/key”." }[this.lie];
      return verdict("bad", "Does not match", html`<p>${claim} ${(!failed.isRedacted && FAILS[failed.step]) || sentence(failed.message)}</p>
        ${failed.step in STEPS ? this.steps() : nothing}`);
    }
    if (differs.length) {
      return verdict("bad", "The node’s response differs from the entry", html`<p>The entry is in the ledger. But what the node sent with it differs in
        ${differs.join(" and ")}. The page now shows what the entry has.</p>`);
    }
    const [title, more] = answer ? this.answered() : this.included();
    return doubtful(this.state) || verdict("good", `Valid: ${title}`, more);
  }
  answered() {
    const { answer: { at, versions, origin }, question: { claim, key, end, since, subtype }, value } = this.result;
    const name = (bytes) => html`<b class="code">${showKey(bytes)}</b>`;
    const about = subtype ? "It is about the ledger’s own entries"
      : claim === LATEST ? html`${versions.length ? "This is the latest version of" : "There is no version of"} ${name(key)}`
        : claim === HISTORY ? html`These are all versions of ${name(key)} from entry ${count(since)} on`
          : html`These are all keys from ${key.length ? name(key) : "the first"} up to ${end.length ? name(end) : "the last"}`;
    const rows = versions.slice(0, 100).map((found) => [name(found.key), `entry ${count(found.index)}${found.kind === "delete" ? ", deleted" : ""}`]);
    return [`a true answer${value ? ", with this value" : ""}`, html`<p>${about}, as of the first ${entries(at)}.</p>
      ${facts(rows)}${versions.length > rows.length ? html`<p>And ${count(versions.length - rows.length)} more.</p>` : nothing}
      <p>Signed by ${visible(origin)}. Checked here, ${byWhat()}</p>`];
  }
  included() {
    const { ms, value, hashes, treeSize, rootHash, origin, cosigners, timeMs, index, kind, key, author, erasure } = this.result;
    const isLost = GROUNDS[erasure?.detail] === "lost";
    const title = erasure ? `in the ledger, and its value ${isLost ? "is lost" : "was erased"}` : kind === "delete" ? "the key was deleted by this entry" : value ? "in the ledger, with this value" : "in the ledger";
    return [title, html`
      <ol class="chain">
        ${value ? html`<li><b>value</b> ${size(value.length)}</li>` : nothing}
        <li><b>entry ${count(index)}</b> ${moment(timeMs)}${writer(author)}</li>
        <li><b>${many(hashes, "hash", "hashes")}</b> recomputed</li>
        <li><b>root</b> <code title=${toHex(rootHash)}>${toHex(rootHash).slice(0, 12)}…</code>${isStaff() ? ` over ${entries(treeSize)}` : ""}</li>
        <li><b>signed</b> by ${origin}${cosigners.length ? `, ${many(cosigners.length, "cosigner")}` : ""}</li>
      </ol>
      ${erasure ? html`<p>${isLost ? "Recorded as lost" : "Erased"} by entry ${entryLink(erasure.index)} on ${moment(erasure.timeMs)}${writer(erasure.author)}:
        ${GROUNDS[erasure.detail]} ${erasure.reference}</p>` : nothing}
      <p>Checked here in ${Math.ceil(ms)} ms, ${byWhat()}</p>
      ${this.newest(showKey(key))}
      <details><summary>What was checked</summary>${this.steps()}</details>`];
  }
  /** Whether this is the latest version, as far as that is proved. */
  newest(name) {
    const { error, at, index } = this.latest || {};
    const key = html`<b class="code">${name}</b>`;
    if (error?.step && !(error instanceof NeedsNewerVersion)) return note("bad", "The node’s answer about the latest version does not hold.", sentence(error.message));
    if (!at) {
      return html`<p class="soft">It does not say that this is the latest version of ${key}.
        ${error ? error.status === 403 ? "That proof needs permission to see all names." : `That could not be proved now: ${sentence(error.message)}` : ""}</p>`;
    }
    return html`<p>${index === this.index ? html`It is the latest version of ${key}` : html`Entry
      <a href=${keyLink(this.key, { index })}>${count(index)}</a> is the latest version of ${key}`}
      as of the first ${entries(at)}: that is proved, too.</p>`;
  }
}
