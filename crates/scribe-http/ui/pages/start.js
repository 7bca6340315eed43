// From an empty ledger to a forged entry in half a minute: append, see the three moments, verify, change a letter.
import { button, count, html, keyLink, moments, nothing, Page, problem, put, Task, toBytes } from "../lib/common.js";
import { Proof } from "../lib/proof.js";

// The next thing to do has the focus, once it is drawn.
const focus = (selector) => setTimeout(() => document.querySelector(selector)?.focus());

export class Start extends Page {
  title = "Start";
  key = "greeting";
  text = "hello, ledger";
  written = new Task(this.app);
  proof = null;

  get valuesUnder() {
    return this.proof && this.key;
  }
  open({ text }) {
    if (text && !this.proof) this.key = text;
  }
  append = async (event) => {
    event.preventDefault();
    const { key, text } = this;
    if (!await this.written.run(() => put(key, { "Content-Type": "text/plain; charset=utf-8" }, toBytes(text)))) return;
    const { index } = this.written.value;
    this.set({ proof: new Proof(this.app, { key, index, value: toBytes(text) }), truth: text });
    this.app.load();
    focus(".verify");
  };
  change(text) {
    this.set({ text });
    this.proof?.check(toBytes(text));
  }
  lie(kind) {
    this.set({ text: this.truth });
    this.proof.check(toBytes(this.truth), kind);
  }

  view() {
    const { proof, key } = this;
    const index = proof?.index;
    return html`<div class="start">
      <h1>${proof ? "Now try to forge it" : "Write something that stays written"}</h1>
      <p class="lead">${proof ? `“${key}” is entry ${count(index)} of this ledger, permanently.`
        : "Every entry of this ledger is signed for. Append one, let your browser check the proof, then change a letter."}</p>
      <form @submit=${this.append}>
        <label>Key <input required maxlength="1024" autocomplete="off" ?readonly=${proof} .value=${key}
          @input=${(event) => { this.key = event.target.value; }}></label>
        <label>Value <textarea rows="3" aria-invalid=${(proof?.failed && !proof.lie) || nothing} .value=${this.text}
          @input=${(event) => this.change(event.target.value)}></textarea></label>
        ${proof ? nothing : html`<p class="row"><button class="main" ?disabled=${this.written.busy}>Append</button>
          <span class="soft">An entry cannot be changed or removed later.</span></p>`}
      </form>
      ${problem(this.written.error)}
      ${proof ? html`${moments(this.app.ledger, index)}
        ${proof.view(!proof.result && (() => proof.check(toBytes(this.text)).then(() => focus("textarea"))))}
        ${proof.result ? html`<p class="row"><span class="soft">Or try a lie:</span>
          ${["time", "key"].map((kind) => button(`another ${kind}`, () => this.lie(kind)))}</p>` : nothing}
        ${proof.failed ? button("Back to the truth", () => this.change(this.truth), "main")
          : proof.result ? html`<p class="lead"><b>Now change a letter</b> of the value above. Only here: the ledger keeps what it has.</p>`
            : nothing}
        <p class="row more"><a href=${keyLink(key)}>Open this key</a>
          ${button("Append another", () => this.set({ proof: null }))}</p>` : nothing}
    </div>`;
  }
}
