// Folders and keys, newest versions, now or at any past time. Always a page of results, never all.
import { html, nothing } from "../vendor/lit-html.js";
import { endOf } from "../answer.js";
import { behind, compareList } from "../lib/answers.js";
import { json } from "../lib/api.js";
import { count, entries, field, moment, size } from "../lib/format.js";
import { folderLink, folders, given, keyLink, keyOf, routeKey, shown, toBase64Url, toBytes, within } from "../lib/keys.js";
import { button, note, Page, pager, problem, search, table, Task, when } from "../lib/parts.js";
import { trust } from "../lib/trust.js";

const ROWS = 100;

export const crumbs = (above, at) => html`<nav class="crumbs" aria-label="Folders"><a href=${folderLink("", { at })}>All keys</a>
  ${above.map((folder, place) => html`›
    <a href=${folderLink(folder, { at })}>${shown(within(folder, above[place - 1] || ""))}</a>`)}</nav>`;

export class Keys extends Page {
  title = "Keys";
  folder = "";
  filter = "";
  found = new Task(this.app);
  proof = new Task(this.app);

  open({ query }) {
    const folder = routeKey(query.get("prefix") || "", query);
    if (shown(folder) !== shown(this.folder)) this.filter = "";
    Object.assign(this, { folder, at: query.get("at") });
    this.load([[]]);
  }
  /** `pages` lead to this one: the last is its own. Each has a cursor, and the key at which it begins. */
  load(pages) {
    const { folder, at } = this;
    const prefix = Uint8Array.of(...toBytes(folder), ...toBytes(this.filter));
    const [cursor, start = prefix] = pages.at(-1);
    this.proof.value = this.proof.error = null;
    // Later pages are of the same entries as the first.
    const known = cursor ? this.found.value.known : trust.record?.size ?? 0;
    return this.found.run(async (signal) => {
      const query = { prefix: toBase64Url(prefix), key_encoding: "base64url", delimiter: toBase64Url("/"), details: true, limit: ROWS, at };
      let listed = { next: cursor };
      // Among many deleted or newer keys, a page ends without a row.
      do listed = await json("v1/keys", { signal, query: { ...query, cursor: listed.next } });
      while (listed.next && !listed.keys.length && !listed.prefixes?.length);
      const { keys, prefixes = [], ...found } = listed;
      const page = {
        ...found, folder, pages, start, at, known, keys: keys.map((row) => ({ ...row, bytes: toBytes(given(row)) })),
        prefixes: prefixes.map((row) => ({ bytes: toBytes(given(row, "prefix")) })),
      };
      return { ...page, end: found.next ? behind(page) : endOf(prefix) };
    });
  }
  prove = () => this.proof.run((signal) => compareList(this.app, this.found.value, signal));

  rows({ keys, prefixes, folder }) {
    return table(["Key", "Size|wide", "Type|wide", "Entry|right", "Written|right"], [
      ...prefixes.map(({ bytes }) => keyOf(bytes)).map((prefix) =>
        html`<tr class="folder"><td colspan="5">
          <a href=${folderLink(prefix, { at: this.at })}>${shown(within(prefix, folder))}</a></td></tr>`),
      ...keys.map((found) => html`<tr><td><a href=${keyLink(given(found), { index: this.at && found.index })}>
          ${shown(within(given(found), folder)) || "(no name)"}</a></td>
        <td class="wide">${size(found.value_length)}</td><td class="wide soft">${found.content_type}</td>
        <td class="right">${count(found.index)}</td>
        <td class="right">${when(found.timestamp_ms)}</td></tr>`),
    ]);
  }

  proved() {
    const { value, error, busy } = this.proof;
    if (!value) {
      return html`${problem(error)}<p class="soft">A list is the node’s word.
        ${button("Prove that nothing is missing", this.prove, "quiet", busy)}</p>`;
    }
    const { at, early, differs } = value;
    return differs.length ? note("bad", "This list is not what the ledger proves.", `It differs at ${differs.slice(0, 10).join(", ")}.`)
      : note("good", "Nothing is missing here.", `Proved as of the first ${entries(at)}${early ? `, up to ${shown(early)}` : ""}.
        Sizes, types and times are the node’s word.`);
  }

  view() {
    const { at, folder, filter, found: { value, error } } = this;
    const above = folders(folder);
    const turn = (pages) => () => this.load(pages);
    return html`
      ${above.length ? crumbs(above.slice(0, -1), at) : nothing}
      <div class="title"><h1>${above.length ? shown(within(folder, above.at(-2) || "")) : "Keys"}</h1>
        <a class="button" href="#/start/${typeof folder === "string" ? encodeURIComponent(folder) : ""}">Append an entry</a></div>
      <div class="tools">${search("Begins with", above.length ? "a name in this folder" : "invoice/2026", filter, (text) => {
          this.filter = text;
          this.later(200, turn([[]]));
        })}
        <label>As of <input type="datetime-local" step="1" max=${field(Date.now())} .value=${at ? field(Date.parse(at)) : ""}
          @change=${({ target }) => this.app.go(folderLink(folder, { at: target.value && new Date(target.value).toISOString() }))}></label>
        ${at ? html`<a href=${folderLink(folder)}>Back to now</a>` : nothing}</div>
      ${at ? html`<p class="soft">The ledger as it was ${moment(Date.parse(at))}.</p>` : nothing}
      ${error ? html`${error.code === "future" ? note("wait", "That time has not come yet.") : problem(error)}
        ${[401, 403].includes(error.status) ? html`<a href="#/access">What you may read</a>` : nothing}` : !value ? nothing : html`
        ${value.keys.length || value.prefixes.length ? this.rows(value)
          : html`<p class="empty">${value.pages.length > 1 ? "There are no further keys."
            : filter ? "No key begins like that." : at ? "There was no key here yet."
            : html`There is no key here yet. <a href="#/start">Append the first</a>`}</p>`}
        ${pager(`Page ${count(value.pages.length)}`, value.pages.length > 1 && turn(value.pages.slice(0, -1)),
          value.next && turn([...value.pages, [value.next, value.end]]))}${this.proved()}`}`;
  }
}
