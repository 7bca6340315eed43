// Checks the options of a call. Types do not help plain JavaScript, and a dropped condition replaces a value.
import { InvalidArgument, show, showTyped } from './errors.js';

/**
 * The options of each type, the rule, and its test.
 * @type {[string[], string, (value: any) => boolean][]}
 */
const TYPES = [
  [['ifAbsent', 'delete', 'sendAhead', 'dryRun', 'tombstones', 'secondAuthor', 'exact'], 'true or false', (value) => [true, false, 0, 1].includes(value)],
  [['below', 'ageMs', 'principal', 'basis'], 'a whole number from 0 to 2^53 - 1', (value) => Number.isSafeInteger(value) && value >= 0],
  [['contentType', 'wait', 'reference', 'ground'], 'text without lone surrogates', (value) => typeof value === 'string' && value.isWellFormed()],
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

/**
 * Returns a copy of the options, because the caller may change its object while the call runs. Rejects an option that
 * the call does not take. Undefined stands for one that is left out.
 * @template {object} T
 * @param {T | undefined} options
 * @param {string} call
 * @param {string[]} taken
 * @returns {Partial<T>}
 */
export function checkOptions(options, call, taken) {
  if (options === undefined) return {};
  if (!isRecord(options)) throw wrong(`the options of ${call} are an object`, options, `it takes ${taken.join(', ')}`);
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && !taken.includes(name)) throw new InvalidArgument(`${call} has no option "${show(name)}"; hint: it takes ${taken.join(', ')}`);
  }
  /** @type {any} */
  const checked = {};
  for (const name of taken) {
    const value = Reflect.get(options, name);
    if (value === undefined) continue;
    // `connect` takes a principal's name, and an order its id.
    if (call !== 'connect' || name !== 'principal') checkType(name, value ?? undefined);
    checked[name] = value;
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
