// Folders and keys, newest versions, now or at any past time. Always a page of results, never all.
import { appendLink, author, authorOf, button, count, entries, folderLink, folders, given, html, json, keyLink, keyOf, many, mayRead, mayWrite, me,
  moment, note, nothing, pace, Page, pager, problem, readTime, routeKey, search, seesNames, send, shown, size, submitted, table, Task, timeInput,
  toBase64Url, toBytes, trust, visible, when, within } from "../lib/common.js";
import { endOf } from "../answer.js";
import { behind, compareList } from "../lib/answers.js";
import { toBase64 } from "../verify.js";

const ROWS = 100;
const SMALL = 16384; // the authors of values up to this length come in one request, with the values

export const crumbs = (above, at) => html`<nav class="crumbs" aria-label="Folders"><a href=${folderLink("", { at })}>All keys</a>
  ${above.map((folder, place) => html`›
    <a href=${folderLink(folder, { at })}>${shown(within(folder, above[place - 1] || ""))}</a>`)}</nav>`;

export class Keys extends Page {
  title = "Keys";
  folder = "";
  filter = "";
  found = new Task(this.app);
  proof = new Task(this.app);
  details = new Task(this.app);

  get valuesUnder() {
    return this.folder;
  }
  open({ query }) {
    const folder = routeKey(query.get("prefix") || "", query);
    if (shown(folder) !== shown(this.folder)) this.filter = "";
    Object.assign(this, { folder, at: null, typedAt: query.get("at") ?? "", badTime: null });
    try {
      this.at = /^\d{1,15}$/.test(this.typedAt) ? this.typedAt : this.typedAt.trim() ? new Date(readTime("As of", this.typedAt)).toISOString() : null;
    } catch (badTime) {
      return this.set({ badTime });
    }
    this.turn([[]]);
  }
  /** A token for some names may not list what is above them. */
  get isAbove() {
    return me.id >= 0 && !seesNames() && !mayRead(this.folder, true);
  }
  async turn(pages) {
    this.details.stop();
    if (!this.isAbove && await this.load(pages)) this.details.run((signal) => this.complete(this.found.value, signal));
  }
  /** Adds what a list does not have: the author of each key, and the number of keys in each folder. */
  async complete({ keys, prefixes, tree_size: at }, signal) {
    const small = keys.filter((row) => mayRead(row.bytes) && row.value_length <= SMALL);
    if (small.length) {
      const body = JSON.stringify({ keys_base64: small.map(({ bytes }) => toBase64(bytes)), at });
      const options = { method: "POST", signal, body, headers: { "Content-Type": "application/json" }, query: { consistency: "stale" } };
      const { entries: found } = await (await send("v1/keys:get", options)).json();
      const authors = new Map(found.map(({ entry }) => [entry?.index, entry && (authorOf(entry) ?? "")]));
      for (const row of small) row.author = authors.get(row.index);
    }
    const ask = async (path, query) => {
      this.app.refresh();
      await pace();
      return (await send(path, { signal, query: { ...query, at, key_encoding: "base64url", consistency: "stale" } })).json();
    };
    for (const row of prefixes) {
      const list = await ask("v1/keys", { prefix: toBase64Url(row.bytes), limit: prefixes.length > 20 ? 100 : 1000 });
      row.holds = `${list.next ? "at least " : ""}${many(list.keys.length, "key")}`;
    }
    for (const row of keys.filter((key) => key.author === undefined)) {
      const { versions: [version] } = await ask(`v1/keys/${toBase64Url(row.bytes)}/history`, { limit: 1 });
      if (version?.index === row.index) row.author = authorOf(version) ?? "";
    }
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
    // An auditor gets no lengths and types.
    const hasValues = mayRead(folder, true);
    return html`${!prefixes.length ? nothing : html`<ul class="folders" aria-label="Folders">${prefixes.map(({ bytes, holds }) => html`
      <li><a href=${folderLink(keyOf(bytes), { at: this.at })}><b class="code">${shown(within(keyOf(bytes), folder))}</b>
        <span class="soft">${holds}</span></a></li>`)}</ul>`}
      ${!keys.length ? nothing : html`<div class="keys">${table(["Key", ...(hasValues ? ["Size|wide right", "Type|wide"] : []), "Author", "Appended", "Entry|right"],
        keys.map((found) => html`<tr><td><a href=${keyLink(given(found), { index: this.at && found.index })}>
          ${shown(within(given(found), folder)) || "(no name)"}</a></td>
        ${hasValues ? html`<td class="wide right">${found.lost ? "lost" : found.erased_by ? "erased" : size(found.value_length)}</td>
          <td class="wide soft">${visible(found.content_type ?? "")}</td>` : nothing}
        <td>${found.author === undefined ? nothing : author(found.author)}</td><td>${when(found.timestamp_ms)}</td>
        <td class="right">${count(found.index)}</td></tr>`))}</div>`}`;
  }
  granted() {
    const { name, read = [], write = [], write_all: writeAll } = me.rights;
    return html`<div class="title"><h1>Keys</h1>
        ${writeAll || write.length ? html`<a class="button" href=${appendLink(write[0] ?? "")}>Append an entry</a>` : nothing}</div>
      ${!read.length ? html`<p class="empty">The token of ${name} may read no keys. <a href="#/access">See what it may do</a></p>`
        : html`<p class="soft">The token of ${name} may read these.</p><ul class="folders">${read.map((one) => html`
          <li><a href=${one.endsWith("/") ? folderLink(one) : keyLink(one)}><b class="code">${shown(one)}</b>
            <span class="soft">${one.endsWith("/") ? "all keys under it" : "this key"}</span></a></li>`)}</ul>`}`;
  }
  goTo = ({ at }) => {
    try {
      const ms = readTime("As of", at);
      this.app.go(folderLink(this.folder, { at: ms !== null && new Date(ms).toISOString() }));
    } catch (badTime) {
      this.set({ badTime, typedAt: at });
    }
  };

  proved() {
    const { value, error, busy } = this.proof;
    if (!value) {
      return html`${problem(error)}<p class="soft">A list is unverified.
        ${me.id < 0 || seesNames() ? button("Prove that nothing is missing", this.prove, "quiet", busy) : "Its proof needs permission to see all names."}</p>`;
    }
    const { at, early, differs } = value;
    return differs.length ? note("bad", "This list is not what the ledger proves.", `It differs at ${differs.slice(0, 10).join(", ")}.`)
      : note("good", "Nothing is missing here.", `Proved as of the first ${entries(at)}${early ? `, up to ${shown(early)}` : ""}.
        Sizes, types, authors, times and the numbers of keys in folders are unverified.`);
  }

  view() {
    const { at, folder, filter, found: { value, error } } = this;
    if (this.isAbove) return this.granted();
    const above = folders(folder);
    const turn = (pages) => () => this.turn(pages);
    return html`
      ${above.length ? crumbs(above.slice(0, -1), at) : nothing}
      <div class="title"><h1>${above.length ? shown(within(folder, above.at(-2) || "")) : "Keys"}</h1>
        ${mayWrite(folder) ? html`<a class="button" href=${appendLink(typeof folder === "string" ? folder : "")}>Append an entry</a>` : nothing}</div>
      <div class="tools">${search("Begins with", above.length ? "a name in this folder" : "invoice/2026", filter, (text) => {
          this.filter = text;
          this.later(200, turn([[]]));
        })}
        <form @submit=${submitted(this.goTo)} @change=${({ target }) => target.form.requestSubmit()}>
          ${timeInput("As of (UTC)", "at", this.typedAt, "YYYY-MM-DD hh:mm")}</form>
        ${at || this.badTime ? html`<a href=${folderLink(folder)}>Back to now</a>` : nothing}</div>
      ${problem(this.badTime)}
      ${at && !this.badTime ? html`<p class="soft">The ledger as it was at ${/^\d+$/.test(at) ? entries(Number(at)) : moment(Date.parse(at))}.</p>` : nothing}
      ${this.badTime ? nothing : error ? (error.code === "future" ? note("wait", "That time has not come yet.") : problem(error)) : !value ? nothing : html`
        ${value.keys.length || value.prefixes.length ? this.rows(value)
          : html`<p class="empty">${value.pages.length > 1 ? "There are no further keys."
            : filter ? "No key begins like that." : at ? "There was no key here yet."
            : "There is no key here yet."}</p>`}
        ${pager(`Page ${count(value.pages.length)}`, value.pages.length > 1 && turn(value.pages.slice(0, -1)),
          value.next && turn([...value.pages, [value.next, value.end]]))}${this.proved()}`}`;
  }
}
