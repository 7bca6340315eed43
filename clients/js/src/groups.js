// The results of a query for each value of a field, added up over its pages.
import { Refused } from './errors.js';
import { countOf, textOf } from './page.js';
import { encode } from './verify.js';

/** Adding a page costs only that page's values. */
export class Groups {
  /** @type {Map<string, number>} */
  #counts = new Map();
  #length = 0; #sizeMax; #lengthMax;

  constructor(sizeMax = 5_000_000, lengthMax = 256 * 2 ** 20) {
    this.#sizeMax = sizeMax;
    this.#lengthMax = lengthMax;
  }

  /**
   * Takes all of a page's values, or none.
   * @param {unknown[]} values
   */
  add(values) {
    /** @type {Map<string, number>} */
    const sums = new Map();
    let size = this.#counts.size, length = this.#length;
    for (const one of values) {
      const value = textOf(one, 'value'), before = sums.get(value) ?? this.#counts.get(value);
      sums.set(value, (before ?? 0) + countOf(one, 'count'));
      if (before === undefined) [size, length] = [size + 1, length + encode(value).length];
    }
    if (size > this.#sizeMax || length > this.#lengthMax) {
      // A node refuses in the same way if one result has too many.
      const limits = `${this.#sizeMax} values or ${this.#lengthMax / 2 ** 20} MiB`;
      const detail = `countBy is limited to ${limits}, found ${size} with ${length} bytes`;
      const code = 'invalid_argument', hint = 'narrow the filter or the period, or count by another field';
      throw new Refused(`${code}: ${detail}; hint: ${hint}`, { code, status: 400, detail, hint });
    }
    for (const [value, sum] of sums) this.#counts.set(value, sum);
    this.#length = length;
  }

  /** The largest count first, then by value. */
  sorted() {
    return new Map([...this.#counts].sort(([a, ofA], [b, ofB]) => ofB - ofA || (a < b ? -1 : 1)));
  }
}
