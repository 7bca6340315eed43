// Puts what the verifier says of erasure orders into words. crates/scribe-web/src/check/erasures.rs has the fields.
import { make } from "../../scribe-http/ui/lib/coverage-view.js";
import { counted, grouped } from "./evidence.js";

/**
 * @typedef {{reference: string, values: string, has_further_values: boolean, is_done: boolean, leaves_values: boolean,
 *   by_key: {key: string, values: string}[], sentences: string[]}} Order
 * @typedef {{name: string, order?: Order, problem?: string}} GivenOrder a file that was given with a signed result
 */

/** @param {Order} order */
function orderClaim({ reference, values, has_further_values: hasFurther, is_done: isDone }) {
  if (!isDone) return `order ${reference} is not proved to have erased anything`;
  return `order ${reference} erased ${!hasFurther ? counted(values, "value") : values === "0" ? "values" : `at least ${counted(values, "value")}`}`;
}

/** The verdict's kind and title. It is green only if the file names nothing that remains. @param {Order} order */
export function orderHeadline(order) {
  if (!order.is_done) return ["open", `Valid, but ${orderClaim(order)}`];
  return order.leaves_values ? ["open", `Valid, but values may remain: ${orderClaim(order)}`] : ["valid", `Valid: ${orderClaim(order)}`];
}

/**
 * Shows what the orders account for, and offers to accept the erased versions without them.
 * @param {HTMLElement} section @param {import("./signed.js").SignedResult} signed @param {GivenOrder[]} orders
 */
export function showErasures(section, { acceptable_erasures: count, erased_on_request: total, accounted }, orders) {
  const part = (/** @type {string} */ name) => /** @type {HTMLInputElement} */ (section.querySelector(`#erasures-${name}`));
  const box = part("box"), isAccounted = accounted === total, versions = `${counted(total, "version")} erased on request`;
  section.hidden = !count && !orders.length;
  part("state").textContent = total === "0" ? "This result has no versions that were erased on request, so it needs no order."
    : !orders.length ? `The searched logs have ${versions}. An erased version might have matched. Add the files of the erasure orders, and this page accounts for each.`
    : isAccounted ? `These orders account for ${total === "1" ? "the" : "all"} ${versions}.`
    : `These orders account for only ${grouped(accounted)} of the ${versions}. Ask for the files of the other orders, including earlier ones. `
      + "If the question selects by author or by the time of appending, an order may be unable to show that its versions are among them.";
  part("orders").replaceChildren(...orders.map(({ name, order, problem }) =>
    make("li", { className: order ? "" : "rejected" }, make("bdi", {}, name), `: ${order ? `valid; ${orderClaim(order)}` : problem}.`)));
  part("remove").hidden = !orders.length;
  part("accept").hidden = !count || isAccounted;
  box.checked &&= box.value === count && !isAccounted;
  box.value = count ?? "";
  part("label").textContent = count && `Accept ${counted(count, "erased version")} without that proof`;
}
