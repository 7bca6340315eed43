// Notices erasures, so that the console drops the values that it has read, and names the order that erased a version.
import { html } from "../vendor/lit-html.js";
import { get } from "./api.js";
import { count, visible } from "./format.js";
import { me, pace } from "./who.js";

/** @typedef {{index: number, state: string, key?: string, prefix?: string, ground?: string, reference?: string}} Erasure */

/** @type {(from: number) => Promise<{erasures: Erasure[], tree_size: number, next: number | null, partial?: boolean}>} */
const erasuresFrom = (from) => get("v1/erasures", { query: { from, action: "erase", limit: 100, consistency: "stale" } });

/** The erasures among so many entries are known. */
let checked = Infinity;
/** Advances only past an erasure. A node that records reads would record each new request, which would prompt the next one. */
let start = Infinity;

/**
 * The beginnings of the keys whose values were erased since the last call. If the node does not say which, that is any key.
 * @param {number} size of the ledger
 */
export async function newlyErased(size) {
  [checked, start] = [Math.min(checked, size), Math.min(start, size)];
  if (size === checked || !(me.rights.read_all || me.rights.read?.length)) return [];
  // A customer's list is partial if it omits an erasure, which may be that of a retention rule for all customers.
  const { erasures, next, partial, tree_size: listed } = await erasuresFrom(start);
  checked = listed;
  if (next || partial || erasures.length) start = listed;
  return next || partial ? [""] : erasures.filter(({ state }) => state !== "requested").map(({ key, prefix }) => key ?? prefix ?? "");
}

/** @type {Map<number, Erasure | null>} */
const known = new Map();
let queue = Promise.resolve();

/** Null until it has arrived, and if the token may not list it. An order has an entry for each event, so one request gets many. */
function erasureAt(/** @type {number} */ index) {
  if (!known.has(index)) {
    known.set(index, null);
    queue = queue.then(async () => {
      if (known.get(index)) return;
      await pace();
      // Tables begin with the newest event, whose erasure is the last of its order.
      for (const from of [Math.max(0, index - 99), index]) {
        if (!known.get(index)) for (const erasure of (await erasuresFrom(from)).erasures) known.set(erasure.index, erasure);
      }
      me.learned += 1;
      me.changed();
    }).catch(() => {});
  }
  return known.get(index);
}

/** What a table shows instead of an erased value. */
export function erasedBy(/** @type {number} */ index) {
  const erasure = erasureAt(index), name = erasure?.reference ? `order ${visible(erasure.reference)}` : `entry ${count(index)}`;
  return html`erased by ${erasure ? html`<a href="#/erasures/${index}">${name}</a>` : name}`;
}
