// Reads the members of a query's page. The first line of a signed result has the same rules and zone.
import { show, UnexpectedAnswer } from './errors.js';
import { encode } from './verify.js';

/** Under older rules the same filter finds fewer events, so no file with them is accepted. */
export const RULES = 3;

/**
 * The node corrects the case of a zone's name. Its offsets are not verified.
 * @param {any} found
 * @param {string | undefined} asked
 */
export const isZone = (found, asked) => asked === undefined ? found == null : typeof found?.name === 'string' && found.name.toLowerCase() === asked.toLowerCase();

/**
 * @param {any} source
 * @param {string} name
 * @returns {number}
 */
export function countOf(source, name) {
  if (Number.isSafeInteger(source?.[name]) && source[name] >= 0) return source[name];
  throw new UnexpectedAnswer(`${name} of a page is a count, found ${show(source?.[name])}`);
}

/**
 * @param {any} source
 * @param {string} name
 * @returns {string}
 */
export function textOf(source, name) {
  if (typeof source?.[name] === 'string') return source[name];
  throw new UnexpectedAnswer(`${name} of a page is text, found ${show(source?.[name])}`);
}

/**
 * Compares texts by their UTF-8, as the node does. `<` compares UTF-16, which has another order.
 * @param {string} one
 * @param {string} other
 */
export function byBytes(one, other) {
  const [a, b] = [encode(one), encode(other)], at = a.findIndex((byte, index) => byte !== b[index]);
  return at < 0 ? a.length - b.length : a[at] - (b[at] ?? -1);
}
