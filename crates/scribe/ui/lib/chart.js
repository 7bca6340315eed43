// Events over time. A click, a drag or the keyboard chooses a shorter period.
import { html } from "../vendor/lit-html.js";
import { count, duration, many, typed } from "./format.js";

export class Chart {
  /** The bar under the pointer or the keyboard, and the one at which a drag began. -1 for none. */
  at = -1;
  anchor = -1;

  /**
   * @param {{refresh(): void}} app
   * @param {{from_ms: number, step_ms: number, counts: number[]}} data
   * @param {(fromMs: number, untilMs: number) => void} narrow
   */
  constructor(app, data, narrow) {
    this.app = app;
    this.data = data;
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
    if (first >= 0) this.narrow(this.timeOf(first), this.timeOf(last + 1));
  }
  press = (/** @type {KeyboardEvent} */ event) => {
    const step = { ArrowLeft: -1, ArrowRight: 1, Home: -Infinity, End: Infinity }[event.key];
    if (event.key === "Enter") this.choose();
    if (!step) return;
    event.preventDefault();
    this.move(this.within(this.at + step), !event.shiftKey ? -1 : this.anchor < 0 ? this.at : this.anchor);
  };

  view() {
    const { counts, step_ms: step } = this.data;
    const [[first, last], highest] = [this.chosen, Math.max(1, ...counts)];
    const sum = counts.slice(first, last + 1).reduce((a, b) => a + b, 0);
    return html`<figure class="chart"><span class="top soft">${count(highest)}</span>
      <div class="bars" tabindex="0" role="application" aria-label="Versions over time. Arrow keys choose a bar, and Enter narrows the period"
        @keydown=${this.press} @pointermove=${(/** @type {MouseEvent} */ event) => this.move(this.barAt(event))}
        @pointerdown=${(/** @type {MouseEvent} */ event) => this.move(this.barAt(event), this.barAt(event))}
        @pointerleave=${(/** @type {PointerEvent} */ event) => event.pointerType === "mouse" && this.move(-1, -1)}
        @click=${(/** @type {MouseEvent} */ event) => {
          this.at = this.barAt(event);
          this.choose();
        }}>${counts.map((number, at) => html`<div class=${at >= first && at <= last ? "chosen" : ""}>
          <i .style=${`height: ${number && Math.max(2, 100 * number / highest)}%`}></i></div>`)}</div>
      <figcaption class="soft"><time>${typed(this.timeOf(0))} UTC</time>
        <span aria-live="polite">${first < 0 ? `A bar is ${duration(step)}. Click or drag to narrow the period.`
          : html`<b>${many(sum, "version")}</b> from ${typed(this.timeOf(first))} until ${typed(this.timeOf(last + 1))} UTC`}</span>
        <time>${typed(this.timeOf(counts.length))} UTC</time></figcaption></figure>`;
  }
}
