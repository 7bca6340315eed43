// What is signed, by whom, and whether it continues what this browser saw before.
import { acceptRecovery, age, askKey, block, button, command, copy, count, date, download, entries, fileName, forget, get, html, isStaff, moment,
  NO_CRYPTOGRAPHY, note, nothing, Page, problem, quoted, remember, sentence, table, Task, trust, useKey, verdict } from "../lib/common.js";
import { verifierOffer } from "../lib/signed.js";
import { Proof } from "../lib/proof.js";

const save = (name, text, label = "Download") => button(label, () => download(`${fileName(trust.origin)}.${name}`, text));

export class Ledger extends Page {
  title = "Ledger";
  witnesses = new Task(this.app);
  /** The name of an evidence file that was dropped. The console does not verify such a file. */
  evidence = "";
  files = {};

  get valuesUnder() {
    return null;
  }
  open() {
    remember(this.app.ledger);
    this.witnesses.run(async (signal) => (await get("v1/witnesses", { signal })).witnesses);
  }

  /** What this browser saw before, and whether the ledger continues it. */
  memory() {
    const { published_size: now, verifier_keys: keys } = this.app.ledger;
    const { state, record, seen, error, other, recoveredAt } = trust;
    return {
      fork: () => note("bad", "This ledger contradicts itself.",
        `On ${date(record.last)} it signed ${entries(record.size)} that its newest checkpoint does not continue: some were changed
        or removed. The same key signed both checkpoints. Keep them: they prove it to anyone.`,
          html`<p>${save("then.txt", record.note, "Download what it signed then")} ${save("now.txt", other, "and now")}</p>`),
      recovered: () => note("bad", "This ledger was recovered from a loss.",
        `Its owner states that ${entries(recoveredAt)} survived, and this browser saw ${count(record.size)} on ${date(record.last)}.
        ${record.archived ? `The first ${count(record.archived.size)} are proved to be unchanged.` : "None of them can be confirmed here."}`,
          html`<p>${save("then.txt", record.note, "Download what it signed then")} ${save("now.txt", other, "and now")}
            ${button("Continue with the recovered ledger", () => acceptRecovery(this.app.ledger))}</p>`),
      unsigned: () => note("bad", "The newest checkpoint is not signed by the key that is trusted here.", sentence(error.message),
        html`<p>This node shows <code>${keys[0]}</code></p>`),
      behind: () => note("wait", "This node has less than this browser saw.",
        `${entries(now)} here, ${count(record.size)} then. It lags, or is an older copy.`),
      uncompared: () => note("wait", "The ledger was not compared with what this browser saw.", sentence(error.message)),
      unable: () => note("wait", "This browser checks nothing here.", NO_CRYPTOGRAPHY),
      consistent: () => (seen?.size ? note("good", `Consistent with what this browser saw on ${moment(seen.last)}.`,
        `The ${isStaff() ? entries(seen.size) : "entries"} of then are unchanged.`)
        : note("good", "This browser remembers the ledger from now on.",
          `Its key and ${isStaff() ? entries(now) : "its entries"}. On your next visit it proves that none of them was changed.`)),
    }[state]?.();
  }

  key({ vkey, own, since }) {
    const use = async (text) => this.set({ error: await useKey(text, this.app.ledger).catch((error) => error) });
    return html`<section><h2>The key that is trusted here</h2>${command(vkey)}
      <p class="soft">${own ? `You gave it on ${date(since)}.`
        : `This node sent it on ${date(since)}, like the code of this page. If you have the key from elsewhere, paste it.`}</p>
      ${askKey(use)}${problem(this.error)}
      ${button("Forget what this browser remembers", () => forget(this.app.ledger))}</section>`;
  }

  async take([...files]) {
    this.evidence = "";
    if (files.length === 1 && /^\s*\{\s*"scribe_evidence"/.test(await files[0].slice(0, 64).text())) {
      return this.set({ evidence: files[0].name, files: {}, proof: null });
    }
    // A second pair, or a whole one at once, has nothing to do with the files before.
    if (files.length > 1 || (this.files.receipt && this.files.value)) this.files = {};
    for (const file of files) this.files[(await file.slice(0, 19).text()) === "c2sp.org/tlog-proof" ? "receipt" : "value"] = file;
    const { receipt, value } = this.files;
    if (receipt) {
      this.proof = new Proof(this.app, { value: value ? new Uint8Array(await value.arrayBuffer()) : null, receipt: await receipt.text() });
      this.proof.check();
    }
    this.app.refresh();
  }
  verify() {
    const { files: { receipt, value }, evidence } = this;
    return html`<section><h2>Verify a file</h2>
      <label class="drop" @dragover=${(event) => event.preventDefault()} @drop=${(event) => {
        event.preventDefault();
        this.take(event.dataTransfer.files);
      }}>${evidence ? evidence
        : !receipt && !value ? "Drop a receipt or an answer here, with the value’s file. They stay on this computer."
        : `${receipt?.name || "Now its receipt"} · ${value?.name || "and the value’s file"}`}
        <input type="file" multiple @change=${({ target }) => this.take(target.files)}></label>
      ${evidence ? verdict("wait", "Not verified here", html`${verifierOffer()}<p>Or run this command with the ledger’s policy:</p>
        ${command(`scribe verify ${quoted(`./${evidence}`)} --policy policy.txt`)}`) : nothing}
      ${this.proof?.view()}</section>`;
  }

  cosigners() {
    const { value, error } = this.witnesses;
    return html`<section><h2>Witnesses</h2>${problem(error)}${value?.length ? table(["Witness", "Last cosignature", ...isStaff() ? ["Entries|right"] : []],
      value.map(({ name, key, size, cosigned_ms: ms, error: failed }) =>
      html`<tr><td>${name}<br><small class="code soft">${key}</small></td><td>${ms === null ? "none yet" : age(ms)}
        ${failed ? html`<br><span class="no">✗ ${sentence(failed)}</span>` : nothing}</td>${isStaff() ? html`<td class="right">${count(size)}</td>` : nothing}</tr>`))
      : html`<p class="soft">None. A witness is someone else’s server: it signs each checkpoint, too, so that this ledger cannot show two
        histories.</p>`}</section>`;
  }

  view() {
    const { origin, published_ms: signed, checkpoint, rotations, policy } = this.app.ledger;
    const text = (title, name, value) => html`<section>
      <div class="title"><h2>${title}</h2><span>${copy("Copy", value)}${save(name, value)}</span></div>
      ${name !== "checkpoint" || isStaff() ? block(title, value) : nothing}</section>`;
    return html`<h1>${origin}</h1>${this.memory()}
      <div class="halves"><div>
        ${trust.record ? this.key(trust.record) : nothing}${this.verify()}${this.cosigners()}
      </div><div>
        ${checkpoint ? text(`Checkpoint, signed ${age(signed)}`, "checkpoint", checkpoint) : nothing}
        ${text("Keys of the ledger and its nodes", "policy", policy)}
        ${rotations.map((note) => text("The ledger’s key was replaced", "rotation", note))}
      </div></div>`;
  }
}
