// Appends a new key, or a version after the one that the address names: text or a file, with content type and metadata.
import { count, html, input, json, keyLink, mayRead, note, nothing, Page, problem, put, routeKey, shown, size, submitted, Task, toBytes } from
  "../lib/common.js";

const EDITABLE = 1024 * 1024;
const LARGEST = 32 * 1024 * 1024;
// Header values are bytes, one character for each.
const headerText = (/** @type {string} */ text) => String.fromCharCode(...toBytes(text));

/** @param {string} text */
function metadataOf(text) {
  /** @type {Record<string, string>} */
  const headers = {};
  for (const [at, line] of text.split("\n").entries()) {
    if (!line.trim()) continue;
    const [, name, value] = /^\s*([\w.-]+)\s*:(\P{Cc}*)$/u.exec(line) ?? [];
    const header = `Scribe-Meta-${name?.toLowerCase()}`;
    if (!name || header in headers) {
      throw new Error(`line ${at + 1} of the metadata must be \`name: text\`, with a new name of letters, digits and \`-_.\``);
    }
    headers[header] = headerText(value.trim());
  }
  return { ...headers, "Scribe-Metadata-Count": String(Object.keys(headers).length) };
}

export class Append extends Page {
  title = "Append";
  before = new Task(this.app);
  writing = new Task(this.app);
  /** @type {string | Uint8Array} */
  key = "";
  /** @type {string | null} */
  after = null;

  get valuesUnder() {
    return this.after ? this.key : null;
  }
  /** @param {{text: string, query: URLSearchParams}} route */
  open({ text, query }) {
    Object.assign(this, { key: routeKey(text, query), after: query.get("after") });
    if (!this.after) this.before.value = null;
    // What is typed stays when the connection comes back.
    else if (String(this.before.value?.index) !== this.after) {
      this.before.run((signal) => json(`v1/entries/${Number(this.after)}`, { signal }));
    }
  }

  /** The value before, if a text field can hold it. Such a field changes line ends of other systems. */
  get text() {
    const value = this.before.value?.value;
    return value?.length <= EDITABLE && !value.includes("\r") ? value : "";
  }
  /** @param {{key: string, text: string, file: File, type: string, metadata: string}} form */
  async append({ text, file, type, metadata, ...form }) {
    const key = this.after ? this.key : form.key;
    const isDone = await this.writing.run(async () => {
      if (file.size > LARGEST) throw new Error(`a value has at most ${size(LARGEST)}, this file has ${size(file.size)}`);
      if (!file.name && !text && this.before.value?.value_length && !this.text) throw new Error("type the new value, or choose a file");
      const headers = {
        "Content-Type": headerText(type || (file.name ? file.type || "application/octet-stream" : "text/plain; charset=utf-8")),
        ...metadataOf(metadata), ...(this.after ? { "If-Match": `"${this.after}"` } : { "If-None-Match": "*" }),
      };
      return { ...await put(key, headers, file.name ? new Uint8Array(await file.arrayBuffer()) : toBytes(text)), key };
    });
    if (this.writing.error) this.writing.error.key = key;
    if (isDone && mayRead(key)) this.app.go(keyLink(key));
  }

  view() {
    const { key, after, before, writing: { value: written, error, busy } } = this;
    if (after && (before.busy || before.error)) return html`<h1>Append a version</h1>${problem(before.error)}`;
    const old = before.value ?? {};
    return html`<div class="start"><h1>${after ? html`Append a version of <span class="code">${shown(key)}</span>` : "Append an entry"}</h1>
      <form @submit=${submitted((form) => this.append(form))}>
        ${after ? nothing : html`<label>Key <input name="key" required maxlength="1024" autocomplete="off" .value=${key}></label>`}
        <label>Value <textarea name="text" rows="8" .value=${this.text}></textarea></label>
        <label>Or a file instead of the text <input name="file" type="file"></label>
        ${input("Content type", "type", old.content_type ?? "", "that of the file, or plain text", ["application/json", "text/plain; charset=utf-8"])}
        <label>Metadata, one pair a line <textarea name="metadata" rows="3" placeholder="approved-by: accounting"
          .value=${Object.entries(old.metadata ?? {}).map(([name, value]) => `${name}: ${value}`).join("\n")}></textarea></label>
        <p class="row"><button class="main" ?disabled=${busy}>Append</button>
          <span class="soft">It cannot be changed, and every version before stays.</span></p>
      </form>
      ${error?.code === "condition_failed" ? note("wait", after ? "Another version came first." : "This key has a value already.",
        "Nothing was appended.", html` <a href=${keyLink(error.key)}>Open the key</a>`)
        : error ? problem(error) : written && !busy ? note("good", `The node appended ${shown(written.key)} as entry ${count(written.index)}.`) : nothing}
    </div>`;
  }
}
