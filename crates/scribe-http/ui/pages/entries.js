// The entries of a period, oldest first.
import { cells, COLUMNS, count, html, input, needsBundles, note, nothing, Page, pageLink, pager, periodInputs, problem, readPeriod, readRange,
  scopes, sizeBefore, submitted, table, Task } from "../lib/common.js";

const ROWS = 100;

export class Entries extends Page {
  title = "Entries";
  found = new Task(this.app);
  asked = { prefix: "", from: "", until: "" };
  passed = 0;

  get valuesUnder() {
    return this.asked.prefix;
  }
  /** @param {{query: URLSearchParams}} route */
  open({ query }) {
    const asked = { prefix: query.get("prefix") || scopes()[0] || "", from: query.get("from") ?? "", until: query.get("until") ?? "" };
    // The rows remain while another page of them loads, so that its button keeps the focus.
    if (JSON.stringify(asked) !== JSON.stringify(this.asked)) this.found.value = undefined;
    this.asked = asked;
    this.load(query.getAll("start").filter((text) => /^\d{1,15}$/.test(text)).map(Number));
  }
  /** @param {number[]} starts where this page begins, after where those before it began. Empty for the first */
  load(starts) {
    const { prefix } = this.asked;
    this.passed = 0;
    return this.found.run(async (signal) => {
      const [fromMs, untilMs] = readPeriod(this.asked);
      await this.app.load();
      const size = this.app.ledger[needsBundles(prefix) ? "published_size" : "tree_size"];
      const from = starts.at(-1) ?? await sizeBefore(fromMs ?? 0, prefix, signal);
      const to = Math.min(size, untilMs === null ? size : await sizeBefore(untilMs, prefix, signal));
      const rows = await readRange({ from, to, prefix, most: ROWS + 1, signal, passed: (passed) => this.set({ passed }) });
      return { rows: rows.slice(0, ROWS), next: rows[ROWS]?.index, starts };
    });
  }

  view() {
    const { asked, found: { value, error, busy } } = this;
    const turn = (/** @type {number[]} */ starts) => () => this.app.go(pageLink("entries", { ...asked, start: starts.map(String) }));
    return html`<div class="title"><h1>Entries</h1><a href="#/erasures">Erasures and holds</a>
        <form class="row" @submit=${submitted(({ index }) => this.app.go(`#/entry/${index.replace(/\D/g, "")}`))}>
          <input name="index" aria-label="Number of an entry" placeholder="Entry number" inputmode="numeric" pattern="[0-9][0-9, ]*" size="14"
            required autocomplete="off"> <button>Open</button></form></div>
      <form class="filters" @submit=${submitted((fields) => this.app.go(pageLink("entries", fields)))}>
        ${input("Key begins with", "prefix", asked.prefix, "any key", scopes())}${periodInputs(asked)}<button class="main">Show</button></form>
      ${error ? problem(error) : busy && !value ? note("wait", "Reading the ledger.", this.passed ? `At entry ${count(this.passed)}.` : "")
        : !value ? nothing : !value.rows.length ? html`<p class="empty">There is no such entry.</p>`
          : html`<div class="log" aria-busy=${busy}>${table(COLUMNS, value.rows.map((/** @type {any} */ row) => html`<tr>${cells(row)}</tr>`))}</div>
            ${pager(`Page ${count(value.starts.length + 1)}`, value.starts.length && turn(value.starts.slice(0, -1)),
              value.next && turn([...value.starts, value.next]))}
            <p class="soft">This list is unverified. Open an entry to verify it.</p>`}`;
  }
}
