// Entries as they come.
import { button, cells, COLUMNS, count, filterOf, html, me, needsBundles, nothing, Page, problem, readBundle, render, scopes, search, sleep, table }
  from "../lib/common.js";
import { follow, LOST } from "../lib/stream.js";

const ROWS = 1000;
const AT_ONCE = 100;
const BEFORE = 30; // so many older entries, so that the page does not begin empty
const EVERY = 1000;

function tr(made, row = document.createElement("tr")) {
  render(made, row);
  return row;
}

export class Live extends Page {
  title = "Live";
  // The rows are not drawn anew with the page: each is made once, and the browser keeps the reader's place.
  body = document.createElement("tbody");
  // Rows that are drawn again when a name has come.
  entries = new WeakMap();
  held = [];
  skipped = 0;
  state = "connecting";

  get valuesUnder() {
    return this.prefix;
  }
  open({ query }) {
    const prefix = query.get("prefix") || scopes()[0] || "";
    if (this.control && prefix === this.prefix) return;
    this.close();
    this.body.replaceChildren();
    Object.assign(this, { prefix, held: [], error: null, control: new AbortController() });
    (needsBundles(prefix) ? this.poll : follow)({
      from: Math.max(0, this.app.ledger.tree_size - BEFORE), ...filterOf(prefix), signal: this.control.signal,
      take: (entry) => {
        if (this.held.push(entry) > (this.paused ? ROWS : AT_ONCE)) {
          this.held.shift();
          this.skipped += 1;
        }
        this.drawing ||= setTimeout(this.draw, 250);
      },
      state: (state, error = null) => this.set({ state, error }),
    });
  }
  /** As `follow`, from the bundles of what is published. */
  poll = async ({ from, prefix, signal, take, state }) => {
    while (!signal.aborted) {
      try {
        const size = this.app.ledger.published_size;
        // Of a flood, only the newest are shown.
        const first = Math.max(from, size - ROWS), bundle = from < size && await readBundle(first, size, prefix, signal);
        if (bundle) [this.skipped, from] = [this.skipped + (prefix ? 0 : first - from), bundle.next];
        bundle?.rows?.forEach(take);
        state("live");
        if (from < size) continue;
      } catch (error) {
        if (signal.aborted) return;
        if ([401, 403].includes(error.status)) return state("refused", error);
        state(LOST);
      }
      await sleep(EVERY);
    }
  };
  close() {
    super.close();
    this.control?.abort();
  }
  draw = () => {
    this.drawing = 0;
    if (!this.paused) {
      const rows = this.held.splice(0).reverse().map((entry) => {
        const row = tr(cells(entry));
        this.entries.set(row, { ...entry, value: entry.value?.slice(0, 160) });
        return row;
      });
      if (this.skipped) rows.push(tr(html`<td colspan="5" class="soft">… and ${count(this.skipped)} more, too many to show</td>`));
      this.body.prepend(...rows);
      this.skipped = 0;
    }
    while (this.body.children.length > ROWS) this.body.lastChild.remove();
    this.app.refresh();
  };

  view() {
    const { body, held, paused, prefix, state } = this;
    if (this.learned !== me.learned) for (const row of body.children) if (this.entries.has(row)) tr(cells(this.entries.get(row)), row);
    this.learned = me.learned;
    return html`<div class="title"><h1>Live</h1><p role="status" data-state=${state}>${state}</p></div>
      <div class="tools">${search("Key begins with", "any key", prefix, (text) =>
          this.later(300, () => this.app.go(`#/live?prefix=${encodeURIComponent(text)}`)))}
        ${button(paused ? `Resume${held.length ? ` (${count(held.length)} new)` : ""}` : "Pause", () => {
          this.paused = !paused;
          this.draw();
        }, "")}</div>
      ${problem(this.error)}
      <div class="log">${table(COLUMNS, body)}</div>
      ${body.children.length || this.error ? nothing : html`<p class="empty">Nothing yet. New entries appear here automatically.</p>`}`;
  }
}
