// Pieces that several pages show.
import { html, nothing } from "../vendor/lit-html.js";
import { count, moment, readTime, typed, visible } from "./format.js";
import { doubt, trust, whoseKey } from "./trust.js";

/**
 * Something that is loaded. What an older run finds is dropped; `value` stays until the next one is there.
 */
export class Task {
  /** @type {any} */
  value = undefined;
  /** @type {any} */
  error = null;
  busy = false;

  constructor(app) {
    this.app = app;
  }
  /** @param {(signal: AbortSignal) => unknown} work */
  async run(work) {
    this.stop();
    const control = this.control = new AbortController();
    this.busy = true;
    this.app.refresh();
    let [value, error] = [this.value, null];
    try {
      value = await work(control.signal);
    } catch (failure) {
      error = failure;
    }
    if (this.control !== control) return false;
    Object.assign(this, { value, error, busy: false });
    this.app.refresh();
    return !error;
  }
  stop() {
    this.control?.abort();
    this.control = null;
  }
  clear() {
    this.stop();
    Object.assign(this, { value: undefined, error: null, busy: false });
  }
}

/** `open` reads the address, `view` draws. `app.refresh` draws again. */
export class Page {
  constructor(app) {
    this.app = app;
  }
  /**
   * How the keys begin whose values the page may have read. After an erasure there, `app` replaces the page. Null if it reads none.
   * @returns {string | Uint8Array | null}
   */
  get valuesUnder() {
    return "";
  }
  set(state) {
    Object.assign(this, state);
    this.app.refresh();
  }
  later(ms, work) {
    clearTimeout(this.timer);
    this.timer = setTimeout(work, ms);
  }
  close() {
    clearTimeout(this.timer);
    for (const part of Object.values(this)) if (part instanceof Task) part.stop();
  }
}

export const sentence = (text) => {
  const shown = visible(String(text)).slice(0, 1000);
  return shown.charAt(0).toUpperCase() + shown.slice(1) + (/[.?!]$/.test(shown) ? "" : ".");
};
/**
 * `kind`: good, wait or bad. Each has a mark, for those who do not see its colour.
 * @type {(kind: string, title: unknown, text?: unknown, more?: unknown) => unknown}
 */
export const note = (kind, title, text = "", more = nothing) => html`
  <div class="note" data-kind=${kind} role=${kind === "bad" ? "alert" : "status"}><div>
    <strong>${title}</strong> ${text}${more}</div></div>`;
/** Messages have names and commands in backticks. */
const prose = (text) => sentence(text).split(/`([^`]*)`/).map((piece, at) => (at % 2 ? html`<code>${piece}</code>` : piece));
/** @type {(error: any, more?: unknown) => unknown} */
export function problem(error, more = nothing) {
  // That the node does not answer stands above every page.
  if (!error || error.code === "away") return nothing;
  // A right that is missing is no fault. The node's hint is for programs.
  if (error.status === 403) return note("wait", "This is not allowed here.", prose(error.message), html` <a href="#/access">See what you may do</a>`);
  return note("bad", prose(error.message), error.hint ? prose(error.hint) : "", more);
}
/** `kind`: good only if inclusion, signature and consistency hold; wait if one of them was not checked; or bad. */
export const verdict = (kind, title, more) => html`
  <section class="verdict" data-kind=${kind} aria-live="polite"><h2>${title}</h2>${more}</section>`;

/** The verdict on a proof whose checkpoint is in this state, unless that is good. */
export function doubtful(state, more) {
  if (trust.state === "fork") state = "fork";
  return doubt(state) && verdict(state === "fork" ? "bad" : "wait", "Signed, but not shown to be of the history that this browser knows",
    html`<p>${doubt(state)}</p>${more}`);
}
export const byWhat = () => html`by code that this node sent and with ${whoseKey()}. <a href="#/ledger">Use a key from elsewhere</a>`;

export const button = (label, click, kind = "quiet", off = false) =>
  html`<button type="button" class=${kind} ?disabled=${off} @click=${click}>${label}</button>`;
export const when = (ms) => html`<time title=${new Date(ms)}>${moment(ms)}</time>`;
export const entryLink = (index, address = `#/entry/${index}`) => html`<a href=${address}>${count(index)}</a>`;
export const block = (label, text) => html`<pre tabindex="0" aria-label=${label}>${text}</pre>`;
/** Takes what `indented` returns. */
export const jsonBlock = (label, { pieces }) =>
  block(label, pieces.map(({ kind, text }) => (kind ? html`<span class=${`json-${kind}`}>${visible(text)}</span>` : text)));
export const facts = (rows) => html`<dl>${rows.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>`;
/** Columns are names, with a class behind a bar. `rows` may be a `tbody`. */
export const table = (columns, rows) => html`<table><thead><tr>${columns.map((column) => {
  const [name, kind = ""] = column.split("|");
  return html`<th scope="col" class=${kind}>${name}</th>`;
})}</tr></thead>${rows instanceof Node ? rows : html`<tbody>${rows}</tbody>`}</table>`;
export const search = (label, hint, value, type) => html`<label>${label} <input type="search" placeholder=${hint} autocomplete="off"
  .value=${value} @input=${(event) => type(event.target.value)}></label>`;
/** The handler of a form: `take` gets its fields by name. */
export const submitted = (/** @type {(fields: any) => unknown} */ take) => (event) => {
  event.preventDefault();
  take(Object.fromEntries(new FormData(event.target)));
};
export const input = (label, name, value, hint, offers = []) => html`<label>${label} <input name=${name} placeholder=${hint} autocomplete="off"
  list=${offers.length ? `offers-${name}` : nothing} value=${value} .value=${value}></label>
  ${offers.length ? html`<datalist id="offers-${name}">${offers.map((offer) => html`<option value=${offer}></option>`)}</datalist>` : nothing}`;
export function timeInput(label, name, text, hint) {
  try {
    if (text.trim()) text = typed(readTime(name, text));
  } catch { /* it stays as it was typed, to be corrected */ }
  return input(label, name, text, hint);
}
export const periodInputs = ({ from, until }) =>
  [timeInput("From (UTC)", "from", from, "YYYY-MM-DD"), timeInput("Until, not included", "until", until, "YYYY-MM-DD")];
export const ask = (label, name, hint, submit, take) => html`<form class="line" @submit=${(event) => {
  event.preventDefault();
  take(event.target.elements[0].value.trim());
  event.target.reset();
}}><label>${label} <input name=${name} type=${name === "token" ? "password" : "text"} placeholder=${hint} required
  autocomplete="off"></label> <button>${submit}</button></form>`;
export const askKey = (take) => ask("A key from elsewhere", "vkey", "example.com/ledger+3481d542+AYqI…", "Trust this key", take);
export const pager = (text, back, next) => (back || next
  ? html`<nav class="pager" aria-label="More rows">
    ${button("← Previous", back, "", !back)} ${text} ${button("Next →", next, "", !next)}</nav>` : nothing);

export function moments(ledger, index) {
  const sizes = { appended: Infinity, published: ledger.published_size, archived: ledger.archived_size };
  return html`<ol class="moments" aria-label="How far this entry is">${Object.entries(sizes).map(([word, size]) => {
    const state = size === null ? ": there is no archive" : index < size ? "" : ": not yet";
    return html`<li data-reached=${state ? "no" : "yes"}>${word}<span class="unseen">${state}</span></li>`;
  })}</ol>`;
}

export const copy = (label, text) => html`<button type="button" class="quiet" .textContent=${label}
  @click=${async ({ currentTarget: button }) => {
  try {
    await navigator.clipboard.writeText(text);
    button.textContent = "Copied";
    setTimeout(() => { button.textContent = label; }, 1500);
  } catch {
    // Pages over plain HTTP have no clipboard.
    prompt("Copy this text", text);
  }
}}></button>`;
export const command = (text) => html`<div class="command">
  <code>${text.split(/( +)/).map((word, at) => (at % 2 ? word : html`<span>${word}</span>`))}</code>${copy("Copy", text)}</div>`;
export const commands = (rows) => facts(rows.map(([what, text]) => [what, command(text)]));

export function download(name, data) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([data]));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 10000);
}
/** A file name made of a key, for any system. */
export const fileName = (text) => text.replace(/[^\w.-]+/g, "-").replace(/^[-.]+|-+$/g, "").slice(0, 80) || "entry";
