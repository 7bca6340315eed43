// Events over time. A click, a drag or the keyboard chooses a shorter period.
import { html } from "../vendor/lit-html.js";
import { count, duration, many, typed, written } from "./format.js";

/** @typedef {{from_ms: number, step_ms: number, counts: number[]}} Bars */

const DAY = 86400;
/** Lengths of a bar, in seconds. */
const STEPS = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 10800, 21600, DAY, 2 * DAY, 7 * DAY, 30 * DAY, 365 * DAY, 36500 * DAY];
const MOST = 100;

/**
 * The bars of a period. An open end is that of the results. Null if no result has a time.
 * @param {Map<number, number>} found the results in each step that has some
 * @param {number} step
 * @param {number | undefined} fromMs
 * @param {number | undefined} untilMs
 * @returns {Bars | null}
 */
export function barsOf(found, step, fromMs, untilMs) {
  if (!found.size) return null;
  const times = [...found.keys()];
  const first = times.reduce((a, b) => Math.min(a, b), fromMs ?? Infinity), last = times.reduce((a, b) => Math.max(a, b), (untilMs ?? 0) - 1);
  const length = STEPS.map((seconds) => 1000 * seconds).find((ms) => ms % step === 0 && last - first < MOST * ms) ?? last - first;
  const start = first - first % length, barOf = (/** @type {number} */ ms) => Math.floor((ms - start) / length);
  const counts = Array(barOf(last) + 1).fill(0);
  for (const [ms, number] of found) counts[barOf(ms)] += number;
  return { from_ms: start, step_ms: length, counts };
}

export class Chart {
  /** What was drawn last. @type {Bars} */
  data = { from_ms: 0, step_ms: 1, counts: [] };
  /** The bar under the pointer or the keyboard, and the one at which a drag began. -1 for none. */
  at = -1;
  anchor = -1;
  /** The element in which Enter was pressed. The next search replaces it. @type {Element | null} */
  lastFocus = null;

  /**
   * @param {{refresh(): void}} app
   * @param {(from: string, until: string) => void} narrow
   */
  constructor(app, narrow) {
    this.app = app;
    this.narrow = narrow;
  }
  get chosen() {
    return [this.at, this.anchor < 0 ? this.at : this.anchor].sort((a, b) => a - b);
  }
  /** @param {number} bar */
  timeOf(bar) {
    return this.data.from_ms + bar * this.data.step_ms;
  }
  /** @param {number} at */
  move(at, anchor = this.anchor) {
    Object.assign(this, { at, anchor });
    this.app.refresh();
  }
  /** @param {number} at */
  within(at) {
    return Math.max(0, Math.min(this.data.counts.length - 1, at));
  }
  /** @param {MouseEvent} event */
  barAt({ currentTarget, clientX }) {
    const { left, width } = /** @type {Element} */ (currentTarget).getBoundingClientRect();
    return this.within(Math.floor((clientX - left) / width * this.data.counts.length));
  }
  choose() {
    const [first, last] = this.chosen;
    this.move(this.at, -1);
    if (first >= 0) this.narrow(written(Math.max(this.timeOf(first), this.fromMs ?? 0)), written(Math.min(this.timeOf(last + 1), this.untilMs ?? Infinity)));
  }
  /** After the page is drawn, gives a lost focus to the new chart, or to the link that stands for it. */
  restoreFocus() {
    if (!this.lastFocus) return;
    setTimeout(() => {
      const next = /** @type {HTMLElement | null} */ (document.querySelector(".bars, .empty a"));
      if (!next || this.lastFocus?.isConnected !== false) return;
      this.lastFocus = null;
      if (document.activeElement === document.body) next.focus();
    });
  }
  press = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1, Home: -Infinity, End: Infinity }[event.key];
    if (event.key === "Enter" && this.at >= 0) {
      this.lastFocus = document.activeElement;
      this.choose();
    }
    if (!step) return;
    event.preventDefault();
    this.move(this.within(this.at + step), !event.shiftKey ? -1 : this.anchor < 0 ? this.at : this.anchor);
  };

  /**
   * @param {Bars} data
   * @param {number | null} [fromMs] the outer bars may reach beyond the period
   * @param {number | null} [untilMs]
   */
  view(data, fromMs, untilMs, isPartial = false) {
    const { counts, step_ms: step, from_ms: from } = data;
    if (from !== this.data.from_ms || step !== this.data.step_ms || counts.length !== this.data.counts.length) this.at = this.anchor = -1;
    this.data = data;
    this.fromMs = fromMs;
    this.untilMs = untilMs;
    const [[first, last], highest] = [this.chosen, Math.max(1, ...counts)];
    const sum = counts.slice(first, last + 1).reduce((a, b) => a + b, 0);
    return html`<figure class="chart"><span class="top soft">${count(highest)}</span>${isPartial ? html`<span class="tag">partial</span>` : ""}
      <div class="bars" tabindex="0" role="application" aria-label="Results over time. Arrow keys choose a bar, and Enter narrows the period"
        @keydown=${this.press} @pointermove=${(/** @type {MouseEvent} */ event) => this.move(this.barAt(event))}
        @pointerdown=${(/** @type {MouseEvent} */ event) => this.move(this.barAt(event), this.barAt(event))}
        @pointerleave=${(/** @type {PointerEvent} */ event) => event.pointerType === "mouse" && this.move(-1, -1)}
        @click=${(/** @type {MouseEvent} */ event) => {
          this.at = this.barAt(event);
          this.choose();
        }}>${counts.map((number, at) => html`<div class=${at >= first && at <= last ? "chosen" : ""}>
          <i .style=${`height: ${number && Math.max(2, 100 * number / highest)}%`}></i></div>`)}</div>
      <figcaption class="soft"><time>${typed(this.timeOf(0))} UTC</time>
        <span aria-live="polite">${first < 0 ? `A bar is ${duration(step)}. Click or drag to narrow.`
          : html`<b>${many(sum, "event")}</b> from ${typed(this.timeOf(first))} until ${typed(this.timeOf(last + 1))} UTC`}</span>
        <time>${typed(this.timeOf(counts.length))} UTC</time></figcaption></figure>`;
  }
}
