// The names of `who` and `object`: the filter that asks for them, and how the results match them.
import { InvalidArgument, listOf, show, showTyped, UnexpectedAnswer } from './errors.js';
import { byBytes, countOf, textOf } from './page.js';
import { encode } from './verify.js';

/** @typedef {import('../index.js').NameCounts} NameCounts */

// One more than 100, so that a full list shows that it was cut.
const LISTED_MAX = 101;
const TEXT_BYTES_MAX = 256;
const SESSIONS_MAX = 10_000;
const SESSION_BYTES_MAX = 128;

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

/**
 * @param {any} source
 * @param {string} name
 * @param {number} lengthMax
 * @returns {unknown[]}
 */
function itemsOf(source, name, lengthMax) {
  const items = source[name] === undefined ? [] : listOf(source, name);
  if (items.length > lengthMax) throw new UnexpectedAnswer(`a page is limited to ${lengthMax} ${name}, found ${items.length}`);
  return items;
}

/**
 * @param {unknown} source
 * @param {string} name
 */
function shortTextOf(source, name, bytesMax = TEXT_BYTES_MAX, bytesMin = 0) {
  const text = textOf(source, name), { length } = encode(text);
  if (length < bytesMin || length > bytesMax) throw new UnexpectedAnswer(`a ${name} in a page must have ${bytesMin} to ${bytesMax} bytes, found ${length}`);
  return text;
}

/**
 * @param {any} page
 * @returns {import('../index.js').Session[]}
 */
export const sessionsOf = (page) =>
  itemsOf(page, 'sessions', SESSIONS_MAX).map((one) => ({ name: shortTextOf(one, 'name', SESSION_BYTES_MAX, 1), openedBy: countOf(one, 'index') }));

/**
 * Adds up the counts of equal items, and keeps the first ones.
 * @template {{ count: number }} T
 * @param {T[]} items
 * @param {(a: T, b: T) => number} compare
 */
function first(items, compare) {
  /** @type {T[]} */
  const united = [];
  for (const item of items.sort(compare)) {
    const last = united.at(-1);
    if (last && !compare(last, item)) united[united.length - 1] = { ...last, count: last.count + item.count };
    else united.push(item);
  }
  return united.slice(0, LISTED_MAX);
}

/**
 * @param {NameCounts | null} before
 * @param {any} page
 * @returns {NameCounts | null}
 */
export function addNames(before, { names }) {
  if (names == null) return before;
  const actors = itemsOf(names, 'actors', LISTED_MAX).map((one) => ({ value: shortTextOf(one, 'value'), count: countOf(one, 'count') }));
  const mentions = itemsOf(names, 'mentions', LISTED_MAX)
    .map((one) => ({ keys: textOf(one, 'keys'), field: shortTextOf(one, 'field'), count: countOf(one, 'count') }));
  return {
    whole: (before?.whole ?? 0) + countOf(names, 'whole'),
    lastPart: (before?.lastPart ?? 0) + countOf(names, 'last_part'),
    session: (before?.session ?? 0) + countOf(names, 'session'),
    text: (before?.text ?? 0) + countOf(names, 'text'),
    unlistedSessions: (before?.unlistedSessions ?? 0) + countOf(names, 'unlisted_sessions'),
    actors: first([...before?.actors ?? [], ...actors], (a, b) => byBytes(a.value, b.value)),
    mentions: first([...before?.mentions ?? [], ...mentions], (a, b) => byBytes(a.keys, b.keys) || byBytes(a.field, b.field)),
  };
}
