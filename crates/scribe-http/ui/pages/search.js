// The newest events, and those that match a filter in a period. The address holds the whole question.
import { appendLink, BASE, button, copy, count, html, isAge, many, mayRead, me, note, nothing, Page, pageLink, periodInputs, problem,
  readPeriod, readTime, submitted, visible, written } from "../lib/common.js";
import { barsOf, Chart } from "../lib/chart.js";
import { chooser, closeOnEscape, resultTable } from "../lib/columns.js";
import { CoveragePanels } from "../lib/coverage.js";
import { csvTable } from "../lib/csv.js";
import { firstColumns, repeatsRole, timesOf } from "../lib/events.js";
import { FileDownload } from "../lib/saving.js";
import { Scan } from "../lib/scan.js";
import { signedResult } from "../lib/signed.js";
import { TimeOrder } from "../lib/sorting.js";
import { headline, inconclusiveNote, insideLongerWords, leftOpen, mistake, unseenTerms, valueCounts, where } from "../lib/summary.js";
import { escaped, splitPerson, wholeWords, withoutOpening, withPerson, withQuotedWords, withTerm, withWholeAddresses } from "../lib/terms.js";
import { describing, findUndescribed, isTextLog, noEventsNote, survey, undescribedNote } from "../lib/timeline.js";

/**
 * @typedef {import("../lib/summary.js").Asked} Asked
 * @typedef {import("../lib/columns.js").Choice} Choice
 * @typedef {{id: number, scan: Scan, unfolded: Set<number>, sorted?: TimeOrder, scrolled?: number}} KeptSearch
 */

/** The start and end of the last whole calendar period of this many months, in UTC. */
function lastMonths(/** @type {number} */ length) {
  const today = new Date(), end = today.getUTCMonth() - today.getUTCMonth() % length;
  return [end - length, end].map((month) => written(Date.UTC(today.getUTCFullYear(), month)));
}
/** The label, start and end of each period that has a button. */
const periods = () => [["Any time", "", ""], ["Last hour", "1h", ""], ["24 hours", "24h", ""], ["7 days", "7d", ""],
  ["Last month", ...lastMonths(1)], ["Last quarter", ...lastMonths(3)]];
const ORDERS = [["appended", "last appended"], ["newest", "newest event"], ["oldest", "oldest event"]];
/** The value of the Time control for a described search. No field has this name. */
const DESCRIBED = "(described)";
/** A timeline is sorted by itself if that takes no more than one page of results. */
const SORTED_MAX = 1000;
const AROUND_MS = 5 * 60000;
/** Without a filter or a period nobody has asked for counts, so they end after this many events, or this time. */
const GLANCE = { events: 100000, ms: 3000 };
const EXAMPLES = [["user:ann", "equal, ignoring case"], ["user=Ann", "exactly equal"], ["action:team.*", "* is any text"],
  ["error:*", "has this field"], ["rows>10000", "numbers: > >= < <="], ["verb:(get OR list)", "one of them"], ["-country:DE", "not"],
  ['"access denied"', "anywhere in the event"], ["~203.0.113.7", "a whole word, anywhere"], ["message~ann", "a whole word in this field"],
  ["@author:p3", "also @key, @kind, @meta.NAME"],
  ["@who:ann", "with each log’s own time; also @what, @object"]];

const ZONES = ["UTC", ...Intl.supportedValuesOf("timeZone")];
const mayQuery = (/** @type {string} */ prefix) => (prefix ? mayRead(prefix, prefix.endsWith("/")) : me.rights.read_all);
/** A time as the API takes it. Other text remains: an age for the node, or a mistake to be corrected. */
function forNode(/** @type {string} */ text) {
  try {
    return written(readTime("", text));
  } catch {
    return text.trim();
  }
}
/** What is wrong with a period, in the words of its boxes. @param {Asked} asked */
function periodError({ from, until }) {
  try {
    readPeriod({ from: isAge(from) ? "" : from, until: isAge(until) ? "" : until });
    return null;
  } catch (error) {
    return error;
  }
}
const focus = (/** @type {string} */ selector) => /** @type {HTMLElement | null} */ (document.querySelector(selector))?.focus();
/** A box for one line would drop line breaks, and hide other characters. */
const inOneLine = (/** @type {string} */ filter) => escaped(filter.replace(/[\t\n\r]/g, " "));

export class Search extends Page {
  title = "Search";
  signed = new FileDownload(this.app);
  csv = new FileDownload(this.app);
  /** @type {Asked} */
  asked = { prefix: "", filter: "", time: "", zone: "", described: "", from: "", until: "", undecided: "" };
  /** Whether the user has chosen the time of appending, which the address then says with an empty `time`. */
  wantsAppended = false;
  /** What the newest events under the last prefix say. @type {{prefix: string, pending: ReturnType<typeof survey>} | null} */
  surveyed = null;
  /** @type {import("../lib/timeline.js").Survey | null} */
  found = null;
  /** Counts the questions, so that a survey that ends late changes no later one. */
  visits = 0;
  /** The entry whose surroundings are shown. @type {number | null} */
  mark = null;
  /** @type {Scan | null} */
  scan = null;
  /** The field whose values are counted, and the scan that does it. */
  counted = "";
  /** @type {Scan | null} */
  tally = null;
  /** The scan that names the logs without a description. @type {Scan | null} */
  naming = null;
  /** One of `ORDERS`, or empty until the user chooses; and the rows in that order. */
  sort = "";
  /** @type {TimeOrder | null} */
  sorted = null;
  /** The user's columns. @type {Choice | null} */
  choice = null;
  /** What the newest rows suggest. It outlasts a search without results. @type {{rows?: unknown, times: string[], choice: Choice}} */
  seen = { times: [], choice: { show: [], column: [] } };
  /** Prefixes to offer. @type {Set<string>} */
  places = new Set();
  /** @type {Set<number>} */
  unfolded = new Set();
  isOwnPeriod = false;
  /** Whether a search of these keys by this field has had a zone, or has met a time without one. */
  needsZone = false;
  /** The filter that the first page has chosen. */
  openingFilter = "";
  basis = new CoveragePanels();
  chart = new Chart(this.app, (from, until) => this.app.go(this.address({ from, until })));

  get valuesUnder() {
    return this.asked.prefix;
  }
  /** The search that the user left, to open an entry. @returns {KeptSearch | null} */
  get kept() {
    return this.app.kept;
  }
  /** @param {{query: URLSearchParams, isRenewal?: boolean}} route */
  async open({ query, isRenewal }) {
    const asked = /** @type {Asked} */ (Object.fromEntries(Object.keys(this.asked).map((name) => [name, query.get(name) ?? ""])));
    if (!me.rights.read_all) asked.prefix ||= me.rights.read?.[0] ?? "";
    if (asked.undecided !== "true") asked.undecided = "";
    if (asked.described !== "true" || asked.time) asked.described = "";
    if (!asked.time) asked.zone = "";
    const [show, column] = [query.getAll("show"), query.getAll("column").filter(Boolean)], counted = query.get("count_by") ?? "";
    const isSame = this.scan && !this.scan.error && JSON.stringify(asked) === JSON.stringify(this.asked);
    if (counted !== this.counted) {
      this.tally?.halt();
      this.tally = null;
    }
    const [sort] = ORDERS.find(([name]) => name === query.get("sort")) ?? [""];
    const mark = /^\d{1,15}$/.test(query.get("mark") ?? "") ? Number(query.get("mark")) : null;
    if (sort !== this.sort || mark !== this.mark) {
      this.sorted?.halt();
      this.sorted = null;
    }
    this.needsZone = Boolean(asked.zone) || (this.needsZone && asked.prefix === this.asked.prefix && asked.time === this.asked.time);
    const wantsAppended = query.get("time") === "" && !asked.described;
    Object.assign(this, { asked, counted, sort, mark, wantsAppended, choice: show.length || query.has("column") ? { show, column } : null });
    this.name();
    if (isSame) {
      history.replaceState({ search: this.kept?.id }, "");
      return this.countAndSort();
    }
    const visit = this.visits += 1;
    this.end();
    this.isOwnPeriod = !periods().some(([, from, until]) => from === asked.from && until === asked.until);
    if (!isRenewal) this.resetForm();
    if (!mayQuery(asked.prefix) || periodError(asked)) return;
    if (this.kept && this.kept.id === history.state?.search) {
      // An erasure may have come since the console last asked.
      const isCurrent = await this.app.load();
      if (visit !== this.visits || (isCurrent && this.restore())) return;
    }
    // With a period, another time would give an existing bookmark other results.
    const hasTime = query.has("time") || asked.described || asked.from || asked.until || asked.undecided;
    const opening = query.size ? asked.filter : await this.withoutBookkeeping();
    if (!query.size && visit === this.visits) asked.filter = this.openingFilter = opening;
    const pending = this.survey(asked.prefix), choice = !hasTime && (await pending).choice;
    if (visit !== this.visits) return;
    if (choice || !query.size) {
      Object.assign(asked, choice);
      history.replaceState(null, "", this.address({ mark }));
      if (!isRenewal) this.resetForm();
      this.name();
    }
    this.begin();
  }
  /** Shows the kept search as the user left it. Returns whether it could. */
  restore() {
    const { kept } = this;
    if (!kept || kept.scan.error) return false;
    const { scan, unfolded, sorted, scrolled = 0 } = kept;
    this.set({ scan, unfolded, sorted: sorted?.order === this.orderOf(scan) ? sorted : null });
    setTimeout(() => scrollTo(0, scrolled));
    this.countAndSort();
    return true;
  }
  /** The filter as the form shows it. The term of the first page is in neither box, or what the user types would be joined to it. */
  get boxes() {
    const { name, rest } = splitPerson(withoutOpening(this.asked.filter), Boolean(this.asked.described));
    return { person: name, filter: inOneLine(rest) };
  }
  /** The title makes a bookmark a saved search. */
  name() {
    const { prefix } = this.asked, { person, filter } = this.boxes, asked = `${person} ${filter}`.trim();
    this.title = visible([asked, asked && prefix && "in", prefix].filter(Boolean).join(" ")).slice(0, 200) || "Search";
    this.app.name();
  }
  /** What was typed and never sent is no part of the question. A box that keeps its text also keeps its caret. */
  resetForm() {
    const form = /** @type {HTMLFormElement | null} */ (document.querySelector("form.ask"));
    if (!form) return;
    for (const [name, text] of Object.entries(this.boxes)) form[name].defaultValue = form[name].value = text;
    form.reset();
  }
  /** Looks at the newest events under a prefix, once for each choice of keys. */
  async survey(/** @type {string} */ prefix) {
    if (this.surveyed?.prefix !== prefix) {
      this.found = null;
      this.surveyed = { prefix, pending: survey(this.app, prefix, prefix === this.asked.prefix ? this.openingFilter : "") };
    }
    const { surveyed } = this, found = await surveyed.pending;
    for (const place of [...found.indexed, ...found.streams.filter(({ ignore }) => !ignore).map(({ keys }) => keys)]) this.places.add(place);
    if (surveyed === this.surveyed) this.set({ found });
    return found;
  }
  /** The filter that leaves out what connectors record about themselves. It is empty if the newest events have no such record. */
  async withoutBookkeeping() {
    const newest = new Scan(this.app, this.asked);
    await newest.read(() => true);
    const connectors = new Set(newest.rows.flatMap(({ key = "" }) => /^([\w-]+)\/~position\//.exec(key)?.[1] ?? []));
    const keys = [...connectors].flatMap((name) => [`"${name}/~"*`, `${name}/position`, `${name}/schema`, `${name}/compared`]);
    return keys.length ? `-@key:(${keys.join(" OR ")})` : "";
  }
  begin() {
    this.end();
    const { asked } = this, scan = this.scan = new Scan(this.app, { ...asked, from: forNode(asked.from), until: forNode(asked.until), chart: true });
    const isGlance = ["", this.openingFilter].includes(asked.filter.trim()) && !asked.from && !asked.until && !asked.undecided;
    this.app.kept = { id: Math.random(), scan, unfolded: this.unfolded };
    history.replaceState({ search: this.app.kept.id }, "");
    scan.read(() => {
      this.countAndSort();
      return isGlance && scan.rows.length && (scan.counts.events >= GLANCE.events || Date.now() - scan.began > GLANCE.ms);
    });
  }
  orderOf(/** @type {Scan} */ scan) {
    return this.sort || (this.asked.described && scan.isWhole && scan.total <= SORTED_MAX ? "newest" : "appended");
  }
  /** Counts and sorts among the same entries, and in the same period, as the table. */
  countAndSort() {
    if (!this.scan?.first) return;
    this.naming ??= findUndescribed(this.scan);
    const order = this.orderOf(this.scan);
    if (order !== "appended" && !this.sorted) {
      this.sorted = new TimeOrder(this.scan, order, this.mark);
      this.sorted.read().then(() => setTimeout(() => document.querySelector(".results [aria-current]")?.scrollIntoView({ block: "center" })));
      if (this.kept) this.kept.sorted = this.sorted;
    }
    if (!this.counted || this.tally || this.asked.undecided) return;
    this.tally = new Scan(this.app, { ...this.scan.fixed, count_by: this.counted }, 0);
    this.tally.read();
  }
  get isBusy() {
    return this.scan?.busy || this.scan?.older.busy || this.tally?.busy || this.naming?.busy || this.sorted?.busy;
  }
  stop = () => {
    this.scan?.halt();
    this.tally?.halt();
    this.naming?.halt();
    this.sorted?.halt();
  };
  end() {
    this.stop();
    this.signed.clear();
    this.csv.clear();
    Object.assign(this, { scan: null, tally: null, naming: null, sorted: null, unfolded: new Set() });
  }
  close() {
    if (this.kept?.scan === this.scan) this.kept.scrolled = scrollY;
    this.visits += 1;
    this.end();
    super.close();
  }
  /** @param {Partial<Asked & {count_by: string, sort: string, mark: number | null, wantsAppended: boolean}>} changes */
  address(changes = {}) {
    // A mark belongs to one period of one search.
    const keepsMark = Object.keys(this.asked).every((name) => !(name in changes));
    const { prefix, wantsAppended, mark, ...rest } =
      { ...this.asked, count_by: this.counted, sort: this.sort, mark: keepsMark ? this.mark : null, wantsAppended: this.wantsAppended, ...changes };
    const time = rest.time || (wantsAppended && !rest.described ? [""] : "");
    // An empty `column` says that the user has chosen none.
    const choice = prefix === this.asked.prefix && this.choice && { ...this.choice, ...!this.choice.column.length && { column: [""] } };
    return pageLink("search", { prefix: [prefix], ...rest, time, zone: rest.time && rest.zone, mark: mark === null ? "" : String(mark), ...choice });
  }
  /** The address with absolute times, so that it means the same period later. */
  link(/** @type {Scan} */ { fixed: { from, until }, began }) {
    return new URL(`ui/${this.address({ from, until: until || (isAge(this.asked.from) ? written(began) : ""), mark: this.mark, wantsAppended: true })}`, BASE).href;
  }
  /** @param {Record<string, string>} fields of the form */
  async ask({ person, prefix: typedPrefix, filter: typedFilter, time, zone = "", from = this.asked.from, until = this.asked.until }) {
    const { asked, boxes } = this, isDescribed = time === DESCRIBED, name = person.trim();
    // A prefix can have characters that its box cannot hold.
    const prefix = typedPrefix === visible(asked.prefix) ? asked.prefix : typedPrefix, isSameKeys = prefix === asked.prefix;
    const changes = { prefix, filter: withWholeAddresses(withQuotedWords(typedFilter.trim())), time: isDescribed ? "" : time,
      zone: isSameKeys || zone.trim() !== asked.zone ? zone.trim() : "", described: isDescribed ? "true" : "", from: forNode(from), until: forNode(until), undecided: "" };
    const isSameTime = changes.time === asked.time && changes.described === asked.described;
    const needsRoles = name && !changes.described && (name !== boxes.person || !isSameKeys);
    // The time belongs to the keys, and an actor needs descriptions, unless the user has just chosen the time too.
    if (isSameTime && (!isSameKeys || needsRoles) && mayQuery(prefix)) {
      const visit = this.visits += 1, { choice, hasRoles } = await this.survey(prefix);
      if (visit !== this.visits) return;
      Object.assign(changes, !isSameKeys && choice, name && (hasRoles ? { time: "", zone: "", described: "true" } : { described: "" }));
    }
    const keepsOpening = isSameKeys && !name && !changes.filter && !withoutOpening(asked.filter);
    changes.filter = keepsOpening ? asked.filter : withPerson(changes.filter, name, Boolean(changes.described));
    if (JSON.stringify(changes) === JSON.stringify(asked) && mayQuery(prefix) && !periodError(asked)) return this.begin();
    if (!isSameKeys) this.openingFilter = "";
    this.app.go(this.address({ ...changes, ...!isSameKeys && { count_by: "" }, wantsAppended: !isSameTime || (isSameKeys && this.wantsAppended) }));
  }
  /** @returns {import("../lib/columns.js").Actions} */
  get actions() {
    return {
      counted: this.counted, unfolded: this.unfolded, mark: this.mark, refresh: this.app.refresh,
      words: wholeWords(this.asked.filter), isLine: ({ key }) => isTextLog(this.scan?.first?.streams ?? [], key),
      around: ({ event_ms: ms = 0, index }) => this.address({ filter: "", from: written(Math.max(0, ms - AROUND_MS)), until: written(ms + AROUND_MS),
        undecided: "", count_by: "", sort: "oldest", mark: index }),
      add: (term, { detail }) => {
        this.app.go(this.address({ filter: withTerm(this.asked.filter, term) }));
        // The button will be gone. A phone would open its keyboard, so only the keyboard moves the focus.
        if (!detail) focus("[name=filter]");
        scrollTo(0, 0);
      },
      count: (name) => {
        this.app.go(this.address({ count_by: name === this.counted ? "" : name, undecided: "" }));
        setTimeout(() => document.querySelector(".values")?.scrollIntoView({ block: "nearest" }), 100);
      },
    };
  }
  /** Columns and times follow the first rows of a search, and then stay. */
  learn() {
    const { rows = [], counts, wanted } = this.scan ?? {}, { prefix } = this.asked;
    if (!rows.length || rows === this.seen.rows || (!wanted && this.seen.rows)) return;
    const varies = (/** @type {"key" | "author"} */ fact) => rows.some((row) => row[fact] !== rows[0][fact]);
    const named = [this.counted, ...counts?.fields.map(({ name }) => name) ?? []];
    // A timeline has its roles, and then only the fields of its filter.
    const column = this.asked.described ? [...new Set(named)].filter((name) => name && !name.startsWith("@") && !repeatsRole(rows, name)) : firstColumns(rows, named);
    const show = [(varies("key") || (!column.length && prefix !== rows[0].key)) && "key", !this.asked.described && varies("author") && "author"].filter((fact) => fact !== false);
    this.seen = { rows, times: timesOf(rows), choice: { show, column } };
    for (const { key = "" } of rows) for (const place of [key.slice(0, key.indexOf("/") + 1), key.slice(0, key.lastIndexOf("/") + 1), key]) this.places.add(place);
  }

  form() {
    const { asked, boxes, seen, scan, isOwnPeriod } = this;
    const fieldsOf = (/** @type {Event} */ { target }) => /** @type {any} */ (Object.fromEntries(new FormData(/** @type {any} */ (target).form)));
    const send = (/** @type {Event} */ event) => this.ask(fieldsOf(event));
    const places = new Set([...me.rights.read ?? [], ...this.places]);
    const isWrong = Boolean(scan?.error?.filterAt), time = asked.described ? DESCRIBED : asked.time;
    return html`<form class="ask" role="search" @submit=${submitted((fields) => this.ask(fields))}>
      <div class="box"><label>Person <input name="person" autocomplete="off" enterkeyhint="search" value=${boxes.person}
          placeholder="Name, email or ID"></label>
        <label>Filter <input name="filter" autocomplete="off" enterkeyhint="search" value=${boxes.filter}
          placeholder="A word, or field:value" aria-invalid=${isWrong || nothing} aria-describedby=${isWrong ? "mistake" : nothing}></label>
        <button class="main">Search</button>
        ${scan?.rows.length ? button("Skip to the results", () => focus(".results tbody button"), "skip") : nothing}</div>
      <div class="scope"><label>Keys <input name="prefix" list="places" autocomplete="off" value=${visible(asked.prefix)}
          placeholder=${me.rights.read_all ? "all keys" : ""} @change=${send}></label>
        <datalist id="places">${[...places].filter((place) => place && place === visible(place) && mayQuery(place)).slice(0, 50)
          .map((place) => html`<option value=${place}></option>`)}</datalist>
        <label>Time <select name="time" @change=${send}>${[...new Set(["", DESCRIBED, ...seen.times, asked.time])].map((name) =>
          html`<option value=${name} ?selected=${name === time} .selected=${name === time}>${
            name === DESCRIBED ? "Each log’s own time" : visible(name) || "When appended"}</option>`)}</select></label>
        ${asked.time && this.needsZone ? html`<label title="The zone of times that are written without one">Zone <input name="zone" list="zones" autocomplete="off"
            value=${visible(asked.zone)} placeholder="as written" @change=${send}></label>
          <datalist id="zones">${ZONES.map((zone) => html`<option value=${zone}></option>`)}</datalist>` : nothing}
        <div class="tabs" role="group" aria-label="Period">${periods().map(([label, from, until]) => html`<button type="button"
            aria-pressed=${!isOwnPeriod && from === asked.from && until === asked.until} @click=${(/** @type {Event} */ event) => {
              this.set({ isOwnPeriod: false });
              this.ask({ ...fieldsOf(event), from, until });
            }}>${label}</button>`)}
          <button type="button" aria-pressed=${isOwnPeriod} @click=${() => this.set({ isOwnPeriod: true })}>Custom</button></div>
        ${isOwnPeriod ? html`<div class="own">${periodInputs(asked)}</div>` : nothing}
        <details class="chooser help" @keydown=${closeOnEscape}><summary>Syntax</summary><div><dl>${EXAMPLES.map(([example, meaning]) => html`<dt class="code">${example}</dt><dd>${meaning}</dd>`)}</dl>
          <p class="soft">All terms must be true. A value with spaces or symbols needs "quotes".</p></div></details></div>
      ${this.isBusy ? html`<progress aria-label="Search" max=${scan?.progress.total || 1}
        value=${(scan?.busy ? scan : this.tally)?.progress.done || nothing}></progress>` : nothing}</form>`;
  }

  /** @param {Scan} scan */
  results(scan) {
    const { asked, tally, seen } = this, { rows, first, error, isWhole, busy, progress } = scan;
    if (error?.filterAt) return mistake(asked.filter, error);
    if (error?.code === "not_found" && asked.described) {
      return note("wait", "No log has a description yet.", "A description says where a log’s events have their time, actor, action and object.",
        describing(this.found?.keys[0] ?? (asked.prefix || "STREAM")));
    }
    const control = this.isBusy ? button("Stop", this.stop, "") : isWhole ? nothing : button("Continue", () => scan.read(() => this.countAndSort()), "");
    if (!first) return error ? problem(error) : html`<div class="title found"><h2 role="status">${busy ? "Searching…" : "Stopped before the first result"}</h2>${control}</div>`;
    if (first.empty) return this.nothingWritten();
    const bars = !asked.undecided && barsOf(scan.bars, scan.step, first.from_ms, first.until_ms ?? (first.from_ms && scan.began));
    const suggested = !asked.time && !asked.described && seen.times[0];
    const address = (/** @type {Partial<Asked>} */ changes) => this.address(changes), hasPeriod = Boolean(asked.from || asked.until);
    this.basis.update(scan, address);
    return html`<div class="title found"><div role="status" aria-live=${busy ? "off" : "polite"}>${headline(scan, asked)}</div>
        <div class="row">${isWhole ? nothing : html`<span class="soft">${busy ? "Searched" : "The counts cover the newest"}
          ${Math.floor(100 * progress.done / (progress.total || 1))} % of the ledger</span>`}${control}
          ${copy("Copy link", this.link(scan))}
          ${button("Download signed result", () => this.signed.start(scan, signedResult(null)), "sign")}
          ${asked.undecided ? nothing : html`<button type="button" class="quiet" title="Download a signed result without its events"
            @click=${() => this.signed.start(scan, signedResult(0))}>Counts only</button>`}</div></div>
      ${problem(error)}${inconclusiveNote(scan, address)}${noEventsNote(this.basis.empty, hasPeriod)}
      ${undescribedNote(scan, this.naming, this.found, this.address({ described: "true" }))}${insideLongerWords(scan, address)}${leftOpen(scan, asked, address)}
      ${unseenTerms(asked, address)}
      ${suggested ? html`<p class="soft facts">Times are those of appending.
        <a href=${this.address({ time: suggested })} @click=${() => focus("[name=time]")}>Use the field <bdi class="code">${visible(suggested)}</bdi></a></p>` : nothing}
      ${this.signed.view()}
      <div class="panels">${bars ? this.chart.view(bars, first.from_ms, first.until_ms, !isWhole) : nothing}${tally ? valueCounts(tally, this.actions) : nothing}</div>
      ${this.basis.view({ Coverage: hasPeriod && this.mark === null && matchMedia("(width > 48rem)").matches })}
      ${rows.length ? this.table(scan) : this.noRows(scan)}`;
  }
  /** @param {Scan} scan */
  table(scan) {
    const { asked, sorted } = this;
    const choice = this.choice ?? this.seen.choice;
    const rows = sorted?.rows.length ? sorted.rows : scan.rows;
    // An order by the event's time needs its field. The suggested one serves, unless it would change what a period means.
    const time = asked.time || (asked.described || asked.from || asked.until ? "" : this.seen.times[0]), order = this.orderOf(scan);
    const reorder = (/** @type {any} */ { target }) => this.app.go(this.address({ sort: target.value, time, mark: this.mark }));
    return html`<div class="above"><span class="soft">Unverified.
        <span class="wide">Click a value to search for it, or a column’s head to count.</span></span>
      ${!time && !asked.described && !this.sort ? nothing : html`<label>Sort by <select name="sort" @change=${reorder}>${ORDERS.map(([name, label]) =>
        html`<option value=${name} .selected=${name === order}>${label}</option>`)}</select></label>`}
      ${button("Download CSV", () => this.csv.start(scan, csvTable(choice.column)))}
      ${chooser(rows, choice, (chosen) => {
        this.set({ choice: chosen });
        history.replaceState(history.state, "", this.address());
      })}</div>${this.csv.view()}${sorted?.warning()}${resultTable(rows, choice, asked.time, this.actions)}
      ${sorted ? sorted.pager() : this.pager(scan)}`;
  }
  /** @param {Scan} scan */
  pager(scan) {
    const { rows, isWhole, busy, older, total } = scan;
    if (scan.nextRows === null || (isWhole && rows.length >= total)) return nothing;
    return html`${problem(older.error)}<div class="row pager"><span class="soft">The ${count(rows.length)} that were appended last</span>
      ${button("Show more", () => older.busy || scan.readRows(), "", busy && rows.length < scan.wanted)}</div>`;
  }
  /** @param {Scan} scan */
  noRows({ isWhole, counts }) {
    const { from, until, undecided } = this.asked;
    if (!isWhole || undecided) return nothing;
    return html`<p class="empty">${counts.events ? `Unverified: the node has searched ${many(counts.events, "event")}.` : "The node has no event to search."}
      ${from || until ? html`<a href=${this.address({ from: "", until: "" })}>Search at any time</a>` : nothing}</p>`;
  }
  nothingWritten() {
    const { prefix } = this.asked, isKey = prefix && !prefix.endsWith("/");
    return html`<div class="empty"><h2>Nothing was written ${prefix ? where(prefix) : "yet"}</h2>
      ${isKey && mayQuery(`${prefix}/`) ? html`<p>A name without a / at its end is one key.
        <a href=${this.address({ prefix: `${prefix}/` })}>Search ${where(`${prefix}/`)}</a></p>` : nothing}
      ${!prefix && me.rights.write_all ? html`<a class="button main" href="#/start">Take the first steps</a>` : nothing}</div>`;
  }
  noRight() {
    const { read = [], write = [], write_all: writesAll, audit } = me.rights;
    if (read.length) {
      return note("wait", html`This token may not read <bdi>${visible(this.asked.prefix)}</bdi>.`, "It may search",
        read.slice(0, 20).map((prefix, at) => html`${at ? "," : ""} <a href=${this.address({ prefix })}>${where(prefix)}</a>`));
    }
    return html`<div class="empty"><h2>${me.id < 0 ? "A search needs a token" : "This token may read no events"}</h2>
      <p>A search shows values, so it needs read permission. An operator can grant it.</p><p class="row">
        ${audit ? html`<a class="button" href="#/entries">See who wrote what</a>` : nothing}
        ${writesAll || write.length ? html`<a class="button" href=${appendLink(write[0] ?? "")}>Append an entry</a>` : nothing}
        <a class="button" href="#/ledger">Verify a receipt</a> <a class="button" href="#/access">${me.id < 0 ? "Sign in, or use a token" : "Use another token"}</a></p></div>`;
  }

  view() {
    this.learn();
    this.needsZone ||= Boolean(this.scan?.counts.zoneless);
    this.chart.restoreFocus();
    const error = periodError(this.asked);
    return html`<h1 class="unseen">Search</h1>${me.rights.read_all || me.rights.read?.length ? this.form() : nothing}
      ${this.scan ? this.results(this.scan) : !mayQuery(this.asked.prefix) ? this.noRight() : error ? problem(error)
        : html`<div class="title found"><h2 role="status">Searching…</h2></div>`}`;
  }
}
