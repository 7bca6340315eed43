// The filter that asks for the names of `who` and `object`.
import { InvalidArgument, show, showTyped } from './errors.js';

const BYTE = String.raw`\+?0*(25[0-5]|2[0-4]\d|1?\d?\d)`;
const END = String.raw`(-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d{1,3})?|\d{4}-\d\d-\d\d)`;
// Without quotes, these would be a negation or a keyword, or look like a regular expression, a range or a network.
const AMBIGUOUS = new RegExp(String.raw`^(-.*|and|or|not|null|/.*\.\+.*/|${END}\.\.${END}|(${BYTE}\.){3}${BYTE}/${BYTE})$`, 'i');

/** Removes the white space that the node removes. */
export const trimFilter = (/** @type {string} */ filter) => filter.replace(/^[ \t\n\f\r]+|[ \t\n\f\r]+$/g, '');

/**
 * A name as a filter must have it (NAME-3 of clients/SPEC.md).
 * @param {unknown} name
 * @param {string} role
 */
function written(name, role) {
  if (typeof name !== 'string' || !name.isWellFormed() || /^[ \t-\r]*$/.test(name)) {
    throw new InvalidArgument(`a name in ${role} must be text that is not blank, found ${showTyped(name)}`);
  }
  if (name.includes('*')) {
    throw new InvalidArgument(`a name in ${role} cannot contain *, found ${showTyped(name)}; hint: put a pattern in the filter, as in @${role}:svc-*`);
  }
  if (/^[\w.@/+-]+$/.test(name) && !AMBIGUOUS.test(name)) return name;
  const escaped = Array.from(name.replace(/["\\]/g, '\\$&'), (one) => one < ' ' ? `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}` : one);
  return `"${escaped.join('')}"`;
}

/** @param {[string, unknown]} names */
function toTerm([role, given]) {
  const names = Array.from(Array.isArray(given) ? given : [given], (name) => written(name, role));
  if (!names.length) throw new InvalidArgument(`${role} has no names; hint: to select all events, leave it out`);
  return names.length > 1 ? `@${role}:(${names.join(' OR ')})` : `@${role}:${names[0]}`;
}

/**
 * The filter that `scribe query --who` builds from the names of each role and this filter.
 * @param {[string, unknown][]} names
 * @param {string} filter
 */
export function filterWith(names, filter) {
  const trimmed = trimFilter(filter);
  let depth = 0;
  for (const [token] of trimmed.matchAll(/"(?:\\.|[^"\\])*"|[()]/gs)) {
    depth += Number(token === '(') - Number(token === ')');
    if (depth < 0) throw new InvalidArgument(`the filter closes a parenthesis that it has not opened: ${show(trimmed)}`);
  }
  return [...names.map(toTerm), ...trimmed ? [`(${trimmed})`] : []].join(' ');
}
