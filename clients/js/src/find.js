// The question of a search, and the requests that answer it.
import { target } from './bytes.js';
import { InvalidArgument, listOf, parse, show, showTyped, UnexpectedAnswer } from './errors.js';
import { finerNs, parsePath, parseTime, TIME_END } from './field.js';

/**
 * @typedef {import('./evidence.js').Question} Question
 * @typedef {{ call: (path: string, options: any) => Promise<any> }} Requests
 */

/** A part ends after 8 MiB of values and one more, and escaped text is longer. */
export const PART_LENGTH_MAX = 128 * 1024 * 1024;

/**
 * @param {unknown} text
 * @param {number} lengthMax
 * @returns {text is string}
 */
function isText(text, lengthMax) {
  return typeof text === 'string' && text.isWellFormed() && new TextEncoder().encode(text).length <= lengthMax;
}

/**
 * @param {unknown} time
 * @param {string} name
 */
function toMs(time, name) {
  if (time === undefined || time === null) return undefined;
  const text = time instanceof Date ? time.toJSON() : time;
  const ms = typeof text === 'string' ? parseTime(text.length === 10 ? `${text}T00:00:00Z` : text) : null;
  if (ms !== null) return ms;
  throw new InvalidArgument(`${name} is a Date from 1970 on, a time with its zone such as 2026-03-01T08:00:00+01:00, or a day in UTC; found ${show(time)}`);
}

/**
 * @param {unknown} prefix
 * @param {unknown} field
 * @param {unknown} given
 * @param {{ all?: unknown, fromTime?: unknown, until?: unknown }} options
 * @returns {Question}
 */
export function toQuestion(prefix, field, given, { all = false, fromTime, until }) {
  // A fraction has many spellings, and only one of them would be found.
  const value = Number.isSafeInteger(given) || ['boolean', 'bigint'].includes(typeof given) ? String(given) : given;
  if (!isText(prefix, 1024) || !prefix) throw new InvalidArgument(`the prefix of a search is text of 1 to 1,024 bytes, found ${show(prefix)}`);
  if (!isText(field, 255) || !parsePath(field)) throw new InvalidArgument(`a field is a path of 1 to 255 bytes, such as a.b or /a/b; found ${show(field)}`);
  if (!isText(value, 4096)) throw new InvalidArgument(`the value of a search is text of up to 4,096 bytes, a whole number, true or false; found ${show(given)}`);
  if (typeof all !== 'boolean') throw new InvalidArgument(`all is true or false, found ${showTyped(all)}`);
  const fromMs = toMs(fromTime, 'fromTime') ?? 0, untilMs = toMs(until, 'until') ?? TIME_END;
  if (fromMs >= untilMs) throw new InvalidArgument(`a period ends after it begins, found from ${show(fromTime ?? 1970)} until ${show(until)}`);
  return { prefix, field, value, all, fromMs, untilMs };
}

/** @param {Question} question */
function queryOf({ prefix, field, value, all, fromMs, untilMs }) {
  return { prefix, field, value, all: String(all), from: fromMs ? new Date(fromMs) : null, until: untilMs < TIME_END ? new Date(untilMs) : null };
}

/**
 * The node's word, page by page.
 * @param {Requests} requests
 * @param {Question} question
 * @returns {AsyncGenerator<{ entries: any[], timeField: string | null, matches: number, unreadable: number, erased: number, lost: number | null }, void, void>}
 */
export async function* findPages(requests, question) {
  const read = async (/** @type {any} */ answer) => parse(await answer.text(PART_LENGTH_MAX));
  for (let cursor = null; ;) {
    const page = await requests.call(target('/v1/find', { ...queryOf(question), limit: 1000, cursor }), { read }), timeField = page.time_field ?? null;
    if (timeField !== null && (typeof timeField !== 'string' || !parsePath(timeField))) throw new UnexpectedAnswer(`the time field is no path: ${show(timeField)}`);
    const { matches, unreadable, erased, lost = null } = page;
    if (![matches, unreadable, erased, lost ?? 0].every(Number.isSafeInteger)) throw new UnexpectedAnswer('a count of a search is no number');
    yield { entries: listOf(page, 'entries'), timeField, matches, unreadable, erased, lost };
    if (!page.next) return;
    if (typeof page.next !== 'string' || page.next === cursor) throw new UnexpectedAnswer('a page does not lead to a next one');
    cursor = page.next;
  }
}

/**
 * The evidence file, part by part. Each is also added to `kept`.
 * @param {Requests} requests
 * @param {Question} question
 * @param {number} known
 * @param {Uint8Array[]} kept
 */
export async function* evidenceParts(requests, question, known, kept) {
  const read = async (/** @type {any} */ answer) => [await answer.bytes(PART_LENGTH_MAX), answer.headers.get('scribe-next')];
  for (let cursor = null; ;) {
    /** @type {[Uint8Array, string | null]} */
    const [part, next] = await requests.call(target('/v1/evidence', { proves: 'find', ...queryOf(question), known, cursor }), { read });
    kept.push(part);
    yield part;
    if (!next) return;
    if (next === cursor || !part.includes(123)) throw new UnexpectedAnswer('a part of the evidence does not lead to a next one');
    cursor = next;
  }
}

/**
 * Sorts the results of one millisecond: an index has them in random order.
 * @param {{ eventTime: Date, index: number, value: Uint8Array }[]} results
 * @param {string | null} timeField
 */
export function sortResults(results, timeField) {
  const finer = new Map(results.map((result) => [result, finerNs(result.value, timeField)]));
  results.sort((a, b) => a.eventTime.getTime() - b.eventTime.getTime() || (finer.get(a) ?? 0) - (finer.get(b) ?? 0) || a.index - b.index);
}
