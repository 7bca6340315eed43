// What a write stores. JavaScript converts much without a word, and an entry stays for ever.
import { toBytes } from './bytes.js';
import { InvalidArgument, show } from './errors.js';
import { isRecord, wrong } from './options.js';

export const isBytes = (/** @type {unknown} */ data) => ArrayBuffer.isView(data) || data instanceof ArrayBuffer;

/**
 * Refuses what JSON.stringify would turn into null or {} without a word.
 * @this {Record<string, unknown>}
 * @param {string} name
 * @param {unknown} value
 */
function whole(name, value) {
  // Built-in types such as Map and Headers keep their content outside their fields. So does a class with private fields.
  const isOpaque = value instanceof Object && !Object.keys(value).length && Object.getPrototypeOf(value) !== Object.prototype
    && !/ (\w*Array|\w*Function|Number|String|Boolean)]/.test(Object.prototype.toString.call(value));
  const isLost = typeof value === 'number' ? !Number.isFinite(value) : [Map, Set, Blob, Promise, Error].some((type) => value instanceof type);
  const isGap = Array.isArray(this) && ['undefined', 'function', 'symbol'].includes(typeof value);
  if (isLost || isOpaque || isGap || (value === null && this[name] instanceof Date)) throw new TypeError(`JSON has no ${show(this[name])}`);
  return value;
}

/**
 * The bytes of an event, and its content type. What is neither text nor bytes becomes JSON.
 * @param {unknown} given
 * @param {string | undefined} contentType
 * @param {string} name
 */
export function encodeEvent(given, contentType, name) {
  const isJson = typeof given !== 'string' && !isBytes(given);
  try {
    // A copy: the caller may use its buffer again before the write is sent and verified.
    const value = toBytes(isJson ? JSON.stringify(given, whole) : given, name).slice();
    return { value, contentType: contentType ?? (isJson ? 'application/json' : undefined) };
  } catch (error) {
    const hint = 'pass plain objects, arrays, finite numbers, and text without lone surrogates';
    throw new InvalidArgument(`${name} is not text, bytes or what JSON can hold: ${show(/** @type {Error} */ (error).message)}; hint: ${hint}`);
  }
}

/**
 * As `encodeEvent`. Null is refused: it is more often a missing value than a meant one.
 * @param {unknown} given
 * @param {string} [contentType]
 */
export function encodeValue(given, contentType) {
  if (given === null || given === undefined) throw wrong('a value is text, bytes or what JSON can hold', given, 'delete removes a value');
  return encodeEvent(given, contentType, 'a value');
}

/**
 * A checked copy.
 * @param {unknown} given
 * @returns {Record<string, string>}
 */
export function toMetadata(given) {
  if (given === undefined || given === null) return {};
  if (!isRecord(given)) throw wrong('metadata is a plain object', given, 'convert a Map with Object.fromEntries');
  const pairs = Object.entries(given);
  for (const [name, text] of pairs) {
    if (!name.isWellFormed() || typeof text !== 'string' || !text.isWellFormed()) {
      throw wrong(`metadata "${show(name)}" is text without lone surrogates`, text, 'convert it with String(), or leave it out');
    }
  }
  return Object.fromEntries(pairs);
}

/**
 * Refuses one item in place of a list. Text, a Map and a form can be iterated, but give their parts.
 * @param {any} items
 * @param {string} rule
 */
export function checkItems(items, rule) {
  const isOne = Object(items) instanceof String || isBytes(items) || [Map, Headers, FormData, URLSearchParams].some((type) => items instanceof type);
  if (isOne || !(items?.[Symbol.iterator] || items?.[Symbol.asyncIterator])) throw wrong(rule, items, 'put a single one into [ ]');
}
