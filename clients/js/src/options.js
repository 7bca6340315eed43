// Checks the options of a call. Types do not help plain JavaScript, and a dropped condition replaces a value.
import { InvalidArgument, show, showTyped } from './errors.js';

/** For each group of calls, the options that change a result. */
const DECISIVE = {
  connect: ['vkey', 'policy', 'firstUse', 'pin', 'token', 'tokenFile', 'principal', 'ca', 'deadline', 'deadlineMs'],
  read: ['index', 'at', 'asOf', 'from', 'fromIndex', 'fromTime', 'untilNow', 'prefix', 'start', 'end', 'limit', 'key', 'value', 'signal'],
  find: ['all', 'from', 'fromTime', 'fromIndex', 'since', 'start', 'after', 'until', 'to', 'end', 'before', 'complete', 'proved', 'at', 'asOf', 'limit', 'signal'],
  query: ['filter', 'time', 'timeField', 'from', 'fromTime', 'fromIndex', 'since', 'appendedSince', 'start', 'after', 'until', 'to', 'end', 'before', 'at', 'asOf',
    'limit', 'oldestFirst', 'newestFirst', 'order', 'reverse', 'undecided', 'described', 'countBy', 'groupBy', 'all', 'complete', 'proved', 'signal'],
  write: ['wait', 'contentType', 'metadata', 'idempotencyKey', 'delete', 'signal', 'meta', 'mimeType', 'headers', 'encoding', 'dryRun', 'ttl', 'overwrite', 'nx'],
};
/**
 * For each group, the names that all clients share, and the older name of each, which the code reads.
 * @type {Record<string, Record<string, string>>}
 */
const OLDER_NAMES = { read: { fromIndex: 'from' }, find: { fromTime: 'from' }, query: { fromTime: 'from', fromIndex: 'since' } };

/**
 * The options of each type, the rule, and its test.
 * @type {[string[], string, (value: any) => boolean][]}
 */
const TYPES = [
  [['ifAbsent', 'delete', 'sendAhead', 'dryRun', 'tombstones', 'secondAuthor'], 'true or false', (value) => [true, false, 0, 1].includes(value)],
  [['below', 'ageMs', 'principal', 'basis'], 'a whole number from 0 to 2^53 - 1', (value) => Number.isSafeInteger(value) && value >= 0],
  [['contentType', 'wait', 'reference', 'ground'], 'text without lone surrogates', (value) => typeof value === 'string' && !/\p{Cs}/u.test(value)],
  [['idempotencyKey'], '1 to 255 visible ASCII characters',
    (value) => (['string', 'bigint'].includes(typeof value) || Number.isSafeInteger(value)) && /^[!-~]{1,255}$/.test(value)],
  [['progress', 'onErased'], 'a function', (value) => typeof value === 'function'],
];

const typeOf = (/** @type {unknown} */ value) => Object.prototype.toString.call(value).slice(8, -1);

/** Whether its content is in its fields. That of an array, a Map or a Promise is not. */
export const isRecord = (/** @type {unknown} */ value) => ['Object', 'Module'].includes(typeOf(value));

/**
 * Shows only the type of what may be a person's data.
 * @param {string} rule
 * @param {unknown} found
 * @param {string} hint
 */
export const wrong = (rule, found, hint) => new InvalidArgument(`${rule}, found ${typeof found === 'number' ? found : show(typeOf(found))}; hint: ${hint}`);

/**
 * Refuses an option of the wrong type. Undefined stands for one that is left out.
 * @param {string} name
 * @param {unknown} value
 */
export function checkType(name, value) {
  for (const [names, rule, fits] of TYPES) {
    if (value !== undefined && names.includes(name) && !fits(value)) throw wrong(`${name} is ${rule}`, value, 'convert it, or leave it out');
  }
}

/** @type {Set<string>} */
const warned = new Set();

/** @param {string} text */
export function warnOnce(text) {
  if (warned.has(text) || warned.size >= 100) return;
  warned.add(text);
  console.warn(`scribe-ledger: ${text}`);
}

/** @param {string} name */
const plain = (name) => name.toLowerCase().replace(/[-_]/g, '');

/**
 * Whether two names are the same, but for one slip of the finger in a long one.
 * @param {string} given
 * @param {string} name
 */
function resembles(given, name) {
  if (name.length < 5) return given === name;
  let at = 0;
  while (at < name.length && given[at] === name[at]) at++;
  const [a, b] = [given.slice(at), name.slice(at)];
  return a.slice(1) === b.slice(1) || a.slice(1) === b || a === b.slice(1) || a === b[1] + b[0] + b.slice(2);
}

/**
 * Refuses an option that this call does not take if it could change the result. Warns of any other, once.
 * @template {object} T
 * @param {T | undefined} options
 * @param {keyof typeof DECISIVE} group
 * @param {string} call
 * @param {string[]} taken
 * @returns {Partial<T>}
 */
export function checkOptions(options, group, call, taken) {
  if (options === undefined) return {};
  if (!isRecord(options)) throw wrong(`the options of ${call} are an object`, options, `it takes ${taken.join(', ')}`);
  // A copy: the caller may change its object while the call runs.
  /** @type {any} */
  const checked = {};
  for (const name of taken) {
    const value = Reflect.get(options, name), own = OLDER_NAMES[group]?.[name] ?? name;
    if (value === undefined) continue;
    if (own in checked) throw new InvalidArgument(`${call} got the option ${own} under two names; hint: leave ${own} out`);
    // `connect` takes a principal's name, and an order its id.
    if (group !== 'connect' || name !== 'principal') checkType(name, value ?? undefined);
    checked[own] = value;
  }
  for (const [name, value] of Object.entries(options)) {
    if (taken.includes(name) || value === undefined) continue;
    const text = `${call} has no option "${show(name)}"; it takes ${taken.join(', ')}`;
    const isCondition = group === 'write' && /^(if|onlyif|unless|expect|condition)/.test(plain(name));
    if (isCondition || DECISIVE[group].some((known) => resembles(plain(name), plain(known)))) throw new InvalidArgument(text);
    warnOnce(text);
  }
  return checked;
}

/**
 * Checks the condition of a write.
 * @param {{ ifAbsent?: unknown, ifIndex?: unknown }} options
 */
export function checkCondition({ ifAbsent, ifIndex }) {
  if (ifIndex === undefined) return;
  if (typeof ifIndex !== 'number' || !Number.isSafeInteger(ifIndex) || ifIndex < 0) {
    throw new InvalidArgument(`ifIndex must be a whole number from 0 to 2^53 - 1, found ${showTyped(ifIndex)}`);
  }
  if (ifAbsent) throw new InvalidArgument('a write has one condition: ifAbsent or ifIndex');
}

/**
 * @param {unknown} wait
 * @param {string[]} allowed
 */
export function checkWait(wait, allowed) {
  if (wait === undefined || wait === null || allowed.includes(String(wait))) return;
  throw new InvalidArgument(`wait is one of ${allowed.join(', ')}, found ${show(wait)}`);
}
