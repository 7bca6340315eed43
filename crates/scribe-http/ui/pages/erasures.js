// Erasures and their rules. Nothing here erases: the page shows the commands.
import { author, commands, count, duration, entryLink, folderLink, given, html, isStaff, json, keyLink, many, nothing, pace, Page, pageLink, pager, problem,
  shown, table, Task, when } from "../lib/common.js";

const ROWS = 50;
/** An order with more entries continues on the next page. */
const ENTRIES_MAX = 20000;
const LISTED_MAX = 500;

/** @param {any} row of `GET /v1/erasures` */
function inWords(row) {
  const keys = Object.entries({ key: "the key", prefix: "keys that begin with", start: "keys from", end: "before" }).map(([name, words]) => {
    if (!row[name] && !row[`${name}_base64`]) return "";
    const key = given(row, name), address = name === "key" ? keyLink(key, { index: row.only_index }) : name === "prefix" && folderLink(key);
    return html`${words} ${address ? html`<a href=${address}>${shown(key)}</a>` : shown(key)}`;
  });
  const what = row.ground === "lost" ? "lost:" : { retain: "erase at an age:", done: "all erasures are done" }[String(row.action)];
  return [what ?? row.action, row.only_index && `entry ${count(row.only_index)} of`, ...keys, row.prefix === "" && "all keys",
    row.ends && html`entry ${entryLink(row.ends)}`, row.principal && `for p${row.principal}`, row.below && !row.only_index && `below entry ${count(row.below)}`,
    row.age_ms && `(${duration(row.age_ms)})`, row.second_author && "with a second author"].filter(Boolean).map((part) => html`${part} `);
}

/** Consecutive erasures with the same text are one order: `scribe forget` writes an entry for each event. @param {any} row */
const orderOf = (row) => (row.action === "erase" && row.reference ? JSON.stringify([row.reference, row.ground, row.author, row.state]) : row.index);

/** @param {number} from @param {AbortSignal} signal */
async function readOrders(from, signal) {
  /** @type {any[][]} */
  const orders = [];
  for (let next = from, read = 0; ; await pace()) {
    const page = await json("v1/erasures", { signal, query: { from: next, limit: 1000 } });
    for (const row of page.erasures) {
      const last = orders.at(-1);
      if (last && orderOf(last[0]) === orderOf(row)) last.push(row);
      else if (orders.push([row]) > ROWS) return { orders: orders.slice(0, ROWS), next: row.index };
    }
    [next, read] = [page.next, read + page.erasures.length];
    if (!next || read >= ENTRIES_MAX) return { orders, next };
  }
}

/** @param {any[]} rows of one order */
function orderRow(rows) {
  const [first] = rows, what = rows.every((row) => row.only_index) ? many(rows.length, "version") : `in ${many(rows.length, "part")}`;
  return html`<tr><td class="right">${count(first.index)}${rows.length > 1 ? ` to ${count(rows.at(-1).index)}` : ""}</td><td>${when(first.timestamp_ms)}</td>
    <td>${first.author ? author(first.author) : "the ledger"}</td>
    <td>${rows.length === 1 ? inWords(first) : html`<details><summary>${first.ground === "lost" ? "lost:" : "erase"} ${what}</summary>
      <ul>${rows.slice(0, LISTED_MAX).map((row) => html`<li>${inWords(row)}</li>`)}
        ${rows.length > LISTED_MAX ? html`<li><a href="#/erasures/${rows[LISTED_MAX].index}">${count(rows.length - LISTED_MAX)} more</a></li>` : nothing}</ul></details>`}</td>
    <td>${first.ground} <span>${first.reference}</span></td><td>${first.action === "done" ? "" : first.state.replace("_", " ")}</td></tr>`;
}

/** @param {any} open of `GET /v1/erasures/orders` */
const openOrders = (open) => !open?.count ? nothing : html`<section class="commands" role="alert">
  <h2>${many(open.count, "order")} ${open.count > 1 ? "are" : "is"} open</h2><p>A hold kept values from being erased, and no longer does.</p>
  ${commands(open.references.slice(0, ROWS).map((/** @type {string} */ name) => [`Finish ${name}`, `scribe forget ${name}`]))}</section>`;

export class Erasures extends Page {
  title = "Erasures";
  found = new Task(this.app);
  unfinished = new Task(this.app);
  /** Where this page begins, after where those before it began. */
  starts = ["0"];

  /** @param {{text: string, query: URLSearchParams}} route */
  open({ text, query }) {
    const before = query.getAll("start"), from = /^\d{1,15}$/.test(text) ? Number(text) : 0;
    // A link to one erasure leads back to the beginning.
    this.starts = [...from && !before.length ? ["0"] : before, String(from)];
    this.found.run((signal) => readOrders(from, signal));
    this.unfinished.run((signal) => json("v1/erasures/orders", { signal }));
  }

  view() {
    const { starts, found: { value, error } } = this;
    const turn = (/** @type {string[]} */ to) => () => this.app.go(pageLink(`erasures/${Number(to.at(-1))}`, { start: to.slice(0, -1) }));
    return html`<h1>Erasures</h1>${problem(error ?? this.unfinished.error)}${openOrders(this.unfinished.value)}
      ${!value ? nothing : !value.orders.length ? html`<p class="empty">There are no erasures, holds or rules${starts.length > 1 ? " from here on" : ""}.</p>`
        : html`<div class="keys erasures">${table(["Entry|right", "Appended", "Author", "What", "Why", "State"], value.orders.map(orderRow))}</div>`}
      ${pager("", starts.length > 1 && turn(starts.slice(0, -1)), value?.next && turn([...starts, String(value.next)]))}
      <p class="soft">This list is unverified. Open an erased version to verify its erasure.</p>
      ${!isStaff() ? nothing : html`<section class="commands">${commands([
        ["See what would be erased", "scribe erase --prefix customers/1042/"],
        ["See who still has the bytes", "scribe erasure status"],
        ["Hold all keys under a prefix", "scribe hold add --prefix customers/1042/"],
        ["Hold a stream", "scribe hold add audit/app"],
      ])}</section>`}`;
  }
}
