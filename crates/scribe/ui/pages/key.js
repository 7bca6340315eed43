// One key: its versions, the value of one of them, and the proof of it, which one can try to forge.
import { html, nothing } from "../vendor/lit-html.js";
import { latest } from "../lib/answers.js";
import { curl, json, keyPath, put, quoted, read, remove } from "../lib/api.js";
import { diff } from "../lib/diff.js";
import { brief, count, entries, indented, moment, size, visible } from "../lib/format.js";
import { folders, keyLink, routeKey, shown, textOf, toBase64Url, toBytes } from "../lib/keys.js";
import { block, button, command, copy, download, facts, fileName, moments, note, Page, problem, Task, when } from "../lib/parts.js";
import { Proof } from "../lib/proof.js";
import { trust } from "../lib/trust.js";
import { toBase64 } from "../verify.js";
import { crumbs } from "./keys.js";

const SHOWN = { Text: 65536, Hex: 2048 }; // more than this is not put into the page
const PICTURE = 2 * 1024 * 1024;
// Header values are bytes: the browser gives one character for each.
const headerText = (text) => textOf(Uint8Array.from(text, (character) => character.charCodeAt(0))) ?? text;

/** The ways to look at a value, the best one first. */
function ways({ bytes, type }) {
  const text = textOf(bytes);
  const found = { Hex: hex(bytes) };
  if (text !== null && !/[\0-\x08\x0b\x0c\x0e-\x1f]/.test(text)) {
    found.Text = text.slice(0, SHOWN.Text);
    try {
      if (bytes.length <= SHOWN.Text && /^\s*[[{]/.test(text) && JSON.parse(text)) found.JSON = indented(text);
    } catch { /* only text */ }
  }
  if (/^image\/[a-z+]+/.test(type) && bytes.length <= PICTURE) found.Image = `data:${/^[^;]*/.exec(type)};base64,${toBase64(bytes)}`;
  return found;
}
function hex(bytes) {
  const lines = [];
  for (let at = 0; at < Math.min(bytes.length, SHOWN.Hex); at += 16) {
    const row = bytes.subarray(at, at + 16);
    const left = Array.from(row, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${left.padEnd(47)}  ${String.fromCharCode(...row).replace(/[^\x20-\x7e]/g, "·")}`);
  }
  return lines.join("\n");
}

export class Key extends Page {
  key = null;
  versions = [];
  history = new Task(this.app);
  entry = new Task(this.app);
  other = new Task(this.app);
  writing = new Task(this.app);
  absence = new Task(this.app);

  get title() {
    return shown(this.key);
  }
  open({ text, query }) {
    const key = routeKey(text, query);
    const wanted = query.get("index");
    const same = this.key !== null && shown(key) === shown(this.key);
    // What is being tried out stays when the connection comes back.
    if (same && wanted === this.wanted && this.proof && !this.entry.error) return;
    Object.assign(this, { key, wanted });
    this.load(!same);
  }

  /** The versions, newest first, and then the one that is asked for. */
  async load(again) {
    if (again) {
      Object.assign(this, { versions: [], next: null, proof: null, draft: null });
      this.writing.error = this.absence.value = null;
    }
    if (!this.versions.length && !await this.more()) return;
    const index = Number(this.wanted ?? this.versions[0].index);
    if (!await this.entry.run((signal) => this.fetch(index, signal))) return;
    const { value } = this.entry;
    this.other.value = null;
    this.ways = value.bytes ? ways(value) : {};
    this.way = Object.keys(this.ways).at(-1);
    if (this.way === "JSON") this.way = "Text";
    // A field changes line ends of other systems, and then the value would not be the stored one.
    this.editable = "Text" in this.ways && value.bytes.length <= SHOWN.Text && !this.ways.Text.includes("\r");
    this.set({ text: this.ways.Text, proof: new Proof(this.app, { key: this.key, index, value: value.bytes, told: value }) });
  }
  more = () => this.history.run(async (signal) => {
    const { versions, next } = await json(keyPath(this.key, "/history"), { signal, query: { limit: 50, cursor: this.next } });
    Object.assign(this, { versions: [...this.versions, ...versions], next });
  });
  async fetch(index, signal) {
    const known = this.versions.find((version) => version.index === index);
    if (known?.kind === "delete") return { ms: known.timestamp_ms, bytes: null };
    const response = await read(keyPath(this.key), { signal, query: { index } });
    const headers = [...response.headers].map(([name, value]) => [name, headerText(value)]);
    return {
      ms: Number(response.headers.get("scribe-timestamp")), type: headerText(response.headers.get("content-type") || ""),
      metadata: headers.filter(([name]) => name.startsWith("scribe-meta-")).map(([name, value]) => [name.slice(12), value]),
      bytes: new Uint8Array(await response.arrayBuffer()),
    };
  }

  /** Checks what the page shows, changed or not. */
  check = (text = this.text) => {
    this.text = text;
    this.proof.check(this.editable ? toBytes(text) : undefined);
  };
  restore = () => {
    this.check(this.ways.Text);
  };
  lie(kind) {
    const { bytes } = this.entry.value;
    if (kind !== "value") return this.proof.check(bytes, kind);
    if (this.editable) {
      // The last letter or digit becomes another one.
      const changed = this.text.replace(/[a-z0-9](?=[^a-z0-9]*$)/i, (letter) => (letter === "x" ? "y" : "x"));
      this.way = "Text";
      return this.check(changed === this.text ? `${changed}x` : changed);
    }
    const changed = bytes.slice();
    changed[changed.length >> 1] ^= 1;
    return this.proof.check(changed);
  }

  async write(work) {
    if (!await this.writing.run(work)) return;
    this.app.load();
    this.wanted = null;
    history.replaceState(null, "", keyLink(this.key));
    this.load(true);
  }
  // Behind the version that is shown here as the newest: another writer may have been faster.
  get behind() {
    return { "If-Match": `"${this.versions[0].index}"` };
  }
  append = (event) => {
    event.preventDefault();
    const text = event.target.elements[0].value;
    // Values without a type come as bytes.
    const type = this.editable && !/octet/.test(this.entry.value.type) ? this.entry.value.type : "text/plain; charset=utf-8";
    const metadata = (this.entry.value.metadata || []).map(([name, value]) => [`Scribe-Meta-${name}`, String.fromCharCode(...toBytes(value))]);
    this.write(() => put(this.key, { "Content-Type": type, ...Object.fromEntries(metadata), ...this.behind }, toBytes(text)));
  };

  value() {
    const { way, ways: all, entry: { value: { bytes } } } = this;
    if (!bytes) return html`<p class="empty">The key was deleted here. Earlier versions stay readable.</p>`;
    const part = SHOWN[way];
    return html`<div class="title"><h2>Value</h2>
        <div class="tabs" role="group" aria-label="Show the value as">${Object.keys(all).reverse().map((name) =>
          html`<button aria-pressed=${name === way} @click=${() => this.set({ way: name })}>${name}</button>`)}</div></div>
      ${way === "Image" ? html`<img alt="The value as an image" src=${all.Image}>`
        : way === "Text" && this.editable ? html`<textarea class="value" aria-label="Value"
            rows=${Math.min(20, this.text.split("\n").length + 1)} aria-invalid=${(this.proof.failed && !this.proof.lie) || nothing}
            .value=${this.text} @input=${(event) => this.check(event.target.value)}></textarea>
          <p class="soft">Change a letter here, and see whether the proof still holds.</p>` : block("Value", all[way])}
      ${bytes.length > part ? html`<p class="soft">The first ${size(part)} of ${size(bytes.length)}. Download it to see all.</p>`
        : nothing}`;
  }

  proving() {
    const { proof } = this;
    const lies = proof.value?.length ? ["value", "time", "key"] : ["time", "key"];
    return html`${proof.view(() => this.check())}
      ${proof.result ? html`<p class="row"><span class="soft">Try a lie:</span>
        ${lies.map((kind) => button(`another ${kind}`, () => this.lie(kind)))}
        ${proof.failed ? button("Back to the truth", this.restore) : nothing}</p>` : nothing}`;
  }

  comparing() {
    const others = this.versions.filter(({ index, kind }) => index !== this.proof.index && kind === "put");
    const { value: old } = this.other;
    const { bytes } = this.entry.value;
    if (!others.length || !bytes) return nothing;
    const [a, b] = [old?.bytes, bytes].map((side) => (side?.length < 1e6 ? textOf(side) : null));
    const [oldJson, json] = [a !== null && ways(old).JSON, this.ways.JSON];
    const lines = a !== null && b !== null && (oldJson && json ? diff(oldJson, json) : diff(a, b));
    return html`<section><label>Compare with entry <select
      @change=${({ target }) => this.other.run((signal) => target.value && this.fetch(Number(target.value), signal))}>
      <option value="" .selected=${!old}>–</option>
      ${others.map(({ index, timestamp_ms: ms }) => html`<option value=${index}>${count(index)}, ${brief(ms)}</option>`)}</select></label>
      ${problem(this.other.error)}
      ${!old ? nothing : lines ? html`<p class="soft">The other value is the node’s word. Open its entry to verify it.</p>
          <div class="diff" tabindex="0" role="region" aria-label="Differences">
          ${lines.slice(0, 1000).map(([kind, line]) => html`<div data-kind=${kind}>${line || " "}</div>`)}</div>`
        : html`<p class="soft">Only short texts can be compared.</p>`}</section>`;
  }

  timeline() {
    const { published_size: published } = this.app.ledger;
    // What is verified takes the place of the node's word.
    const { entry } = this.proof, { bytes } = this.entry.value;
    const proved = entry && { kind: entry.kind, timestamp_ms: entry.timeMs, author: entry.author, value_length: bytes?.length ?? 0 };
    const rows = this.versions.map((row) => (row.index === entry?.index ? { ...row, ...proved } : row));
    return html`<section><h2>Versions</h2><ol class="versions">
      ${rows.map(({ index, kind, value_length: length, timestamp_ms: ms, author }) => html`
      <li><a href=${keyLink(this.key, { index })} aria-current=${index === this.proof.index}><b>${count(index)}</b>
        <span>${kind === "put" ? size(length) : "deleted"}${author ? ` by ${visible(String(author))}` : ""}</span>
        ${when(ms)} <span>${index < published ? "published" : "appended"}</span></a></li>`)}</ol>
      <p class="soft">This list is the node’s word${entry ? `, but for entry ${count(entry.index)}` : ""}.</p>
      ${this.next ? button("Older versions", this.more) : nothing}</section>`;
  }

  takeAway() {
    const { key, proof, entry: { value: { bytes } } } = this;
    const { index } = proof;
    const name = fileName(typeof key === "string" ? key : toBase64Url(key));
    // Browsers add an extension to a name without one, and then the command would not find the file.
    const file = /\.\w+$/.test(name) ? name : `${name}.${this.ways.Text === undefined ? "bin" : "txt"}`;
    const receipt = async () => {
      if (!proof.receipt) await proof.check();
      if (proof.receipt) download(`${name}.tlog-proof`, proof.receipt);
    };
    const plain = typeof key === "string" && !/^\.\.?$/.test(key);
    return html`<section><h2>Take it away</h2>
      <p class="row">${bytes ? button("Download value", () => download(file, bytes), "") : nothing}
        ${button("Download receipt", receipt, "")}</p>
      <p class="soft">Anyone can check the files, without this node:</p>
      ${command(["scribe verify", `${name}.tlog-proof`, ...(bytes ? ["--value", file] : []), "--entry-key", quoted(shown(key)),
        "--vkey", quoted(trust.record?.vkey || "VKEY")].join(" "))}
      ${copy("Copy as curl", curl(plain ? `v1/keys/${encodeURIComponent(key)}?index=${index}`
        : `${keyPath(key)}&index=${index}`))}</section>`;
  }

  changing() {
    const { draft, writing } = this;
    const cancel = button("Cancel", () => this.set({ draft: null }));
    return html`<section><h2>Change it</h2>${problem(writing.error)}
      ${draft === "delete" ? html`<p>A deletion is an entry, too. Earlier versions stay readable, for ever.</p>
          <p class="row">${cancel}
            ${button(`Delete ${shown(this.key)}`, () => this.write(() => remove(this.key, this.behind)), "danger", writing.busy)}</p>`
        : draft ? html`<form @submit=${this.append}><label>New value <textarea rows="4"
          .value=${this.editable ? this.ways.Text : ""}></textarea></label>
          <p class="soft">It stays in the ledger for ever, and so does every version before.
            ${this.entry.value.metadata?.length ? "It gets the metadata that is shown on this page." : ""}</p>
          <p class="row"><button class="main" ?disabled=${writing.busy}>Append</button> ${cancel}</p></form>`
          : html`<p class="row">${button("Append a version", () => this.set({ draft: "put" }), "")}
            ${this.versions[0].kind === "put" ? button("Delete", () => this.set({ draft: "delete" }), "") : nothing}</p>`}</section>`;
  }

  absent() {
    const { key, absence: { value, error, busy } } = this;
    const prove = () => this.absence.run((signal) => latest(this.app, key, signal));
    return html`${!value ? note("wait", "This key has no version.", "That is the node’s word.",
      html`<p>${button("Prove it", prove, "", busy)}</p>`)
      : value.index === undefined ? note("good", "This key has no version.", `Proved as of the first ${entries(value.at)}.`)
        : note("wait", "This key has a version by now.", "Load the page again.")}
      ${problem(error)}
      ${typeof key === "string" ? html`<a class="button" href="#/start/${encodeURIComponent(key)}">Append the first</a>` : nothing}`;
  }

  view() {
    const { key, history: { error }, entry, proof } = this;
    const heading = html`${crumbs(folders(key))}<h1 class="code">${shown(key)}</h1>`;
    if (error?.code === "not_found") return html`${heading}${this.absent()}`;
    if (error || entry.error || !proof) return html`${heading}${problem(error || entry.error)}`;
    const { index } = proof;
    // After a check, each fact is the verified entry's.
    const { bytes } = entry.value, proved = proof.entry;
    const { ms, type, metadata = [], author } = !proved ? entry.value
      : { ms: proved.timeMs, type: proved.contentType, metadata: [...proved.metadata ?? []], author: proved.author };
    return html`${heading}
      <div class="columns"><div>
        <p><b>Entry ${count(index)}</b>
          ${proof.latest?.index === index ? html`<span class="proved">latest as of ${count(proof.latest.at)} · proved</span>`
            : index === this.versions[0].index ? "(newest, says the node)" : ""} ·
          ${moment(ms)}${bytes ? ` · ${size(bytes.length)}` : ""}${type ? ` · ${visible(type)}` : ""}${author ? ` · by ${author}` : ""}</p>
        ${moments(this.app.ledger, index)}${facts(metadata.map(([name, text]) => [name, visible(text)]))}${this.value()}${this.proving()}${this.comparing()}
      </div><aside>${this.timeline()}${this.takeAway()}${this.changing()}</aside></div>`;
  }
}
