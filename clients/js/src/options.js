// Checks the options of a call. Types do not help plain JavaScript, and a dropped condition replaces a value.
import { InvalidArgument, show } from './errors.js';

/** For each group of calls, the options that change a result. */
const DECISIVE = {
  connect: ['vkey', 'policy', 'firstUse', 'pin', 'token', 'ca', 'deadline', 'deadlineMs'],
  read: ['index', 'at', 'asOf', 'from', 'fromIndex', 'untilNow', 'prefix', 'start', 'end', 'limit', 'key', 'value', 'signal'],
  find: ['all', 'from', 'since', 'start', 'after', 'until', 'to', 'end', 'before', 'complete', 'proved', 'at', 'asOf', 'limit', 'signal'],
  query: ['filter', 'time', 'timeField', 'from', 'fromTime', 'fromIndex', 'since', 'appendedSince', 'start', 'after', 'until', 'to', 'end', 'before', 'at', 'asOf',
    'limit', 'oldestFirst', 'newestFirst', 'order', 'reverse', 'undecided', 'countBy', 'groupBy', 'all', 'complete', 'proved', 'signal'],
  write: ['wait', 'contentType', 'metadata', 'idempotencyKey', 'delete', 'signal'],
};
/** @type {Set<string>} */
const warned = new Set();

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
  if (typeof options !== 'object' || options === null || options instanceof Date) {
    throw new InvalidArgument(`the options of ${call} are an object, found ${show(options)}`);
  }
  for (const [name, value] of Object.entries(options)) {
    if (taken.includes(name) || value === undefined) continue;
    const text = `${call} has no option "${show(name)}"; it takes ${taken.join(', ')}`;
    const isCondition = group === 'write' && /^(if|unless|expect|condition)/.test(plain(name));
    if (isCondition || DECISIVE[group].some((known) => resembles(plain(name), plain(known)))) throw new InvalidArgument(text);
    if (warned.has(text) || warned.size >= 100) continue;
    warned.add(text);
    console.warn(`scribe-ledger: ${text}`);
  }
  return options;
}

/**
 * Checks the condition of a write.
 * @param {{ ifAbsent?: unknown, ifIndex?: unknown }} options
 */
export function checkCondition({ ifAbsent, ifIndex }) {
  if (ifIndex === undefined) return;
  if (typeof ifIndex !== 'number' || !Number.isSafeInteger(ifIndex) || ifIndex < 0) {
    throw new InvalidArgument(`ifIndex must be a whole number from 0 to 2^53 - 1, found ${show(ifIndex)}`);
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
