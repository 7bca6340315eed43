// One key: its versions, the value of one of them, and the proof of it.
import { appendLink, author, authorOf, block, button, command, copy, count, curl, download, entries, facts, fileName, folders, given, html, isStaff, json,
  jsonBlock, keyLink, keyPath, many, mayRead, mayWrite, me, moment, moments, note, nothing, option, Page, problem, quoted, read, remove, routeKey,
  seesNames, shown, size, table, Task, textOf, toBase64Url, trust, visible, when } from "../lib/common.js";
import { GROUNDS } from "../erasure.js";
import { latest } from "../lib/answers.js";
import { diff } from "../lib/diff.js";
import { compareFields, indented } from "../lib/json.js";
import { Proof } from "../lib/proof.js";
import { toBase64 } from "../verify.js";
import { crumbs } from "./keys.js";

const SHOWN = { Text: 65536, Hex: 2048 }; // more than this is not put into the page
const CHANGES = 1000;
const PICTURE = 2 * 1024 * 1024;
// Header values are bytes: the browser gives one character for each.
const headerText = (text) => textOf(Uint8Array.from(text, (character) => character.charCodeAt(0))) ?? text;

/** The ways to look at a value, the best one first. */
function ways({ bytes, type }) {
  const text = textOf(bytes);
  const found = { Hex: hex(bytes) };
  if (text !== null && !/[\0-\x08\x0b\x0c\x0e-\x1f]/.test(text)) {
    found.Text = text.slice(0, SHOWN.Text);
    const pretty = indented(text, SHOWN.Text);
    if (pretty) found.JSON = pretty;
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

  get valuesUnder() {
    return this.key;
  }
  get title() {
    return shown(this.key);
  }
  open({ text, query }) {
    const key = routeKey(text, query);
    const wanted = query.get("index");
    const same = this.key !== null && shown(key) === shown(this.key);
    // A verdict stays when the connection comes back.
    if (same && wanted === this.wanted && this.proof && !this.entry.error) return;
    Object.assign(this, { key, wanted });
    this.load(!same);
  }

  /** The versions, newest first, and then the one that is asked for. */
  async load(again) {
    if (again) {
      Object.assign(this, { versions: [], next: null, proof: null, deleting: false, apart: [] });
      this.writing.error = this.absence.value = null;
    }
    if (!this.versions.length && !await this.more()) return;
    const index = Number(this.wanted ?? this.versions[0].index);
    if (!mayRead(this.key) && me.rights.audit) return this.app.refresh();
    if (!await this.entry.run((signal) => this.fetch(index, signal))) return;
    const { value } = this.entry;
    this.compare(null);
    this.ways = value.bytes ? ways(value) : {};
    this.set({ way: Object.keys(this.ways).at(-1), proof: new Proof(this.app, { key: this.key, index, value: value.bytes, told: value }) });
    if (value.isErased) await this.proof.check();
  }
  more = () => this.history.run(async (signal) => {
    const { versions, next } = await json(keyPath(this.key, "/history"), { signal, query: { limit: 50, cursor: this.next } });
    Object.assign(this, { versions: [...this.versions, ...versions], next });
  });
  /** The versions that are known, newest first. `apart` has an older one that was asked for, and the one before it. */
  get rows() {
    return [...this.versions, ...this.apart.filter(({ index }) => index < this.versions.at(-1).index)];
  }
  async fetchApart(index, signal) {
    const [entry, { versions }] = await Promise.all([json(`v1/entries/${index}`, { signal }),
      json(keyPath(this.key, "/history"), { signal, query: { at: index, limit: 1 } })
        // The key has no version before its first transaction.
        .catch((error) => (error.status === 404 ? { versions: [] } : Promise.reject(error)))]);
    if (entry.index === index && entry.kind !== "system" && shown(given(entry)) === shown(this.key)) this.apart = [entry, ...versions];
  }
  async fetch(index, signal) {
    // If there is no such version, the request for its value says so.
    if (this.next && !this.rows.some((version) => version.index === index)) await this.fetchApart(index, signal).catch(() => {});
    const known = this.rows.find((version) => version.index === index);
    const by = known && (authorOf(known) ?? "");
    if (known?.kind === "delete") return { ms: known.timestamp_ms, author: by, bytes: null };
    const response = await read(keyPath(this.key), { signal, query: { index } }).catch((error) => (error.code === "erased" ? error : Promise.reject(error)));
    if (response.code) return { ms: known?.timestamp_ms, author: by, bytes: null, isErased: true, erasedBy: response.erasedBy, lost: response.lost };
    const headers = [...response.headers].map(([name, value]) => [name, headerText(value)]);
    return {
      ms: Number(response.headers.get("scribe-timestamp")), type: headerText(response.headers.get("content-type") || ""), author: by,
      metadata: headers.filter(([name]) => name.startsWith("scribe-meta-")).map(([name, value]) => [name.slice(12), value]),
      bytes: new Uint8Array(await response.arrayBuffer()),
    };
  }

  /** Compares the value with that of another entry, or with none. */
  compare(index) {
    this.other.value = null;
    this.other.run(async (signal) => {
      if (index === null) return null;
      const [old, now] = [await this.fetch(index, signal), this.entry.value].map(({ bytes }) => (bytes?.length < 1e6 ? textOf(bytes) : null));
      // From the earlier version to the later one.
      const [[first, a], [second, b]] = [[index, old], [this.proof.index, now]].sort(([one], [other]) => one - other);
      const fields = compareFields(a, b);
      // With the same fields, texts still differ in order or spacing.
      const lines = a !== null && b !== null && a !== b && !fields?.changed.length && diff(a, b);
      return { index, first, second, fields, lines, isSame: a !== null && a === b };
    });
  }
  // After the version that is shown here as the newest: another writer may have been faster.
  remove = async () => {
    if (!await this.writing.run(() => remove(this.key, { "If-Match": `"${this.versions[0].index}"` }))) return;
    this.app.load();
    this.wanted = null;
    history.replaceState(null, "", keyLink(this.key));
    this.load(true);
  };

  value() {
    const { way, ways: all, entry: { value: { bytes, isErased, lost } } } = this;
    // What is proved counts before the node’s word.
    const erasure = this.proof.result?.erasure, isLost = erasure ? GROUNDS[erasure.detail] === "lost" : lost;
    if (isErased) return html`<p class="empty">The value is ${isLost ? "lost" : "erased"}${this.proof.entry ? "" : ", says the node"}.</p>`;
    if (!bytes) return html`<p class="empty">The key was deleted here. Earlier versions stay readable.</p>`;
    const part = SHOWN[way];
    return html`<div class="title"><h2>Value</h2>
        <div class="tabs" role="group" aria-label="Show the value as">${Object.keys(all).reverse().map((name) =>
          html`<button aria-pressed=${name === way} @click=${() => this.set({ way: name })}>${name}</button>`)}</div></div>
      ${way === "Image" ? html`<img alt="The value as an image" src=${all.Image}>`
        : way === "JSON" ? jsonBlock("Value", all.JSON) : block("Value", all[way])}
      ${bytes.length > part || all[way].isCut
        ? html`<p class="soft">The ${part ? `first ${size(part)}` : "beginning"} of ${size(bytes.length)}. Download it to see all.</p>` : nothing}`;
  }

  differences({ first, second, fields, lines, isSame }) {
    if (isSame) return html`<p>Both have the same value.</p>`;
    const side = (text, kind) => (text === undefined ? html`<td class="soft">absent</td>`
      : html`<td class="code" data-kind=${kind}>${visible(text.slice(0, 2000))}${text.length > 2000 ? "…" : ""}</td>`);
    const rest = (all) => (all.length > CHANGES ? html`<p class="soft">And ${count(all.length - CHANGES)} more.</p>` : nothing);
    if (fields?.changed.length) {
      return html`<p>${many(fields.changed.length, "field differs", "fields differ")}, ${many(fields.same, "is", "are")} the same.</p>
        <div class="changes">${table(["Field", `Entry ${count(first)}`, `Entry ${count(second)}`], fields.changed.slice(0, CHANGES).map(
          ({ path, old, now }) => html`<tr><td class="code">${visible(path)}</td>${side(old, "out")}${side(now, "in")}</tr>`))}</div>${rest(fields.changed)}`;
    }
    return html`${fields ? html`<p>All fields are the same. The values differ in order, spacing or brackets.</p>` : nothing}
      ${!lines ? html`<p class="soft">Only short text values can be compared.</p>` : html`<div class="diff" tabindex="0" role="region" aria-label="Differences">
        ${lines.slice(0, CHANGES).map(([kind, line]) => html`<div data-kind=${kind}>${line || " "}</div>`)}</div>${rest(lines)}`}`;
  }
  comparing() {
    const { proof: { index: own }, other: { value, error } } = this;
    const others = this.rows.filter((row) => row.index !== own && row.kind === "put" && !row.erased_by);
    if (!others.length || !this.entry.value.bytes) return nothing;
    return html`<section class="comparing"><label>Compare with <select @change=${({ target }) => this.compare(target.value ? Number(target.value) : null)}>
      <option value="" .selected=${!value && !this.other.busy}>another version…</option>
      ${others.map(({ index, timestamp_ms: ms }) => html`<option value=${index}>entry ${count(index)}, ${moment(ms)}</option>`)}
      </select></label>${problem(error)}
      ${value ? html`${this.differences(value)}
        <p class="soft">The other value is unverified. <a href=${keyLink(this.key, { index: value.index })}>Open its entry</a> to verify it.</p>`
        : nothing}</section>`;
  }

  timeline() {
    // What is verified takes the place of the node's word.
    const { entry } = this.proof, { bytes } = this.entry.value;
    const proved = entry && { kind: entry.kind, timestamp_ms: entry.timeMs, author: entry.author, value_length: bytes?.length ?? 0 };
    const row = (version) => {
      const { index, kind, value_length: length, timestamp_ms: ms, ...rest } = version.index === entry?.index ? { ...version, ...proved } : version;
      return html`<li><a href=${keyLink(this.key, { index })} aria-current=${index === this.proof.index}><b>Entry ${count(index)}</b>
        ${author(authorOf(rest))} ${when(ms)} <span>${rest.lost ? "lost" : rest.erased_by ? "erased" : kind === "put" ? size(length) : "deleted"}</span></a></li>`;
    };
    return html`<section><h2>${this.next ? "Newest versions" : many(this.versions.length, "version")}</h2>
      <ol class="versions">${this.versions.map(row)}</ol>
      <p class="soft">This list is unverified${entry && this.versions.some(({ index }) => index === entry.index) ? `, except for entry ${count(entry.index)}` : ""}.
        ${this.next ? button("Older versions", this.more) : nothing}</p></section>`;
  }
  /** All that an auditor may see of a key. */
  withoutValues() {
    return html`<p class="soft">This token sees who wrote what key, and when. It gets no values and no receipts. The list is unverified.</p>
      ${table(["Entry|right", "Appended", "Author", "What"], this.versions.map((row) => html`<tr aria-current=${String(row.index) === this.wanted}>
        <td class="right">${count(row.index)}</td><td>${when(row.timestamp_ms)}</td><td>${author(authorOf(row))}</td>
        <td>${row.kind === "put" ? "written" : "deleted"}</td></tr>`))}
      ${this.next ? button("Older versions", this.more) : nothing}`;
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
    // A proxy may remove an empty, `.` or `..` segment, even from a percent-encoded key.
    const plain = typeof key === "string" && !key.split(/[/\\]/).some((segment) => /^\.{0,2}$/.test(segment));
    return html`<section><h2>Take it away</h2>
      <p class="row">${bytes ? button("Download value", () => download(file, bytes), "") : nothing}
        ${button("Download receipt", receipt, "")}</p>
      <p class="soft">Anyone can check the files, without this node:</p>
      ${command(["scribe verify", `${name}.tlog-proof`, ...(bytes ? ["--value", file] : []), option("entry-key", shown(key)),
        option("vkey", trust.record?.vkey || "VKEY")].join(" "))}
      ${copy("Copy as curl", curl(plain ? `v1/keys/${encodeURIComponent(key)}?index=${index}`
        : `${keyPath(key)}&index=${index}`))}</section>`;
  }

  changing() {
    const { key, deleting, writing, versions: [newest] } = this;
    if (!mayWrite(key)) return nothing;
    return html`<section><h2>Change it</h2>${problem(writing.error)}
      ${deleting ? html`<p>A deletion is an entry, too. Earlier versions stay readable, until they are erased${isStaff() ? ":" : "."}</p>
          ${isStaff() ? command(`scribe erase -- ${quoted(shown(key))}`) : nothing}
          <p class="row">${button("Cancel", () => this.set({ deleting: false }))} ${button(`Delete ${shown(key)}`, this.remove, "danger", writing.busy)}</p>`
        : html`<p class="row"><a class="button" href=${appendLink(key, { after: newest.index })}>Append a version</a>
          ${newest.kind === "put" ? button("Delete", () => this.set({ deleting: true }), "") : nothing}</p>`}</section>`;
  }

  absent() {
    const { key, absence: { value, error, busy } } = this;
    const prove = () => this.absence.run((signal) => latest(this.app, key, signal));
    return html`${!value ? note("wait", "This key has no version.", "That is unverified.",
      seesNames() ? html`<p>${button("Prove it", prove, "", busy)}</p>` : nothing)
      : value.index === undefined ? note("good", "This key has no version.", `Proved as of the first ${entries(value.at)}.`)
        : note("wait", "This key has a version by now.", "Load the page again.")}
      ${problem(error)}
      ${typeof key === "string" && mayWrite(key) ? html`<a class="button" href=${appendLink(key)}>Append the first</a>` : nothing}`;
  }

  view() {
    const { key, history: { error }, entry, proof } = this;
    const heading = html`${crumbs(folders(key))}<h1 class="code">${shown(key)}</h1>`;
    if (error?.code === "not_found") return html`${heading}${this.absent()}`;
    if (!error && !mayRead(key) && this.versions.length) return html`${heading}${this.withoutValues()}`;
    if (error || entry.error || !proof) return html`${heading}${problem(error || entry.error)}`;
    const { index } = proof;
    // After a check, each fact is the verified entry's.
    const { bytes } = entry.value, proved = proof.entry;
    const { ms, type, metadata = [], author: by } = !proved ? entry.value
      : { ms: proved.timeMs, type: proved.contentType, metadata: [...proved.metadata ?? []], author: proved.author };
    return html`${heading}
      <div class="columns"><div>
        <p><b>Entry ${count(index)}</b>
          ${proof.latest?.index === index ? html`· <span class="proved">latest as of ${count(proof.latest.at)} · proved</span>`
            : index === this.versions[0].index ? "· the newest, says the node" : ""}</p>
        ${facts([...(by === undefined ? [] : [["Author", author(by, true)]]), ["Appended", when(ms)],
          ...(bytes ? [["Size and type", `${size(bytes.length)}${type ? `, ${visible(type)}` : ""}`]] : []),
          ...metadata.map(([name, text]) => [html`<code>${name}</code>`, visible(text)])])}
        ${moments(this.app.ledger, index)}${proof.view(() => proof.check())}${this.comparing()}${this.value()}
      </div><aside>${this.timeline()}${this.takeAway()}${this.changing()}</aside></div>`;
  }
}
