// Forgets a person: a plan, its order, and the order's file. The node decides what goes.
import { toKey } from './bytes.js';
import { checkDone, waitDone } from './erasing.js';
import {
  exact, InvalidArgument, listOf, NeedsNewerVersion, NotForgotten, OutcomeUnknown, parse, show, UnexpectedAnswer, Unreachable, VerificationFailed,
} from './errors.js';
import { isRecord } from './options.js';
import { newProgress, withOutcome } from './outcome.js';
import { toMoment } from './query.js';
import { Failure, refusal } from './requests.js';
import { toBase64 } from './verify.js';

/**
 * @typedef {import('../index.js').Erasure} Erasure
 * @typedef {Record<string, any>} Json
 * @typedef {object} Client What one call needs of a `Ledger`.
 * @property {import('./requests.js').Requests} requests
 * @property {() => Promise<void>} meet compares the ledger's key with the trusted one
 * @property {(index: number) => Promise<Erasure>} prove
 * @property {(receipt: string, known: number) => Promise<Erasure>} verify
 * @property {() => number} known
 * @property {(size: number) => unknown} acknowledge
 */

/**
 * @param {unknown} holds
 * @param {string} rule
 * @param {unknown} found
 */
function demand(holds, rule, found) {
  if (!holds) throw new InvalidArgument(`${rule}, found ${show(found)}`);
}

/**
 * Any name that is not known is refused: without it, more might be erased.
 * @param {any} given
 * @param {string} what
 * @param {string[]} taken
 * @returns {Json}
 */
function only(given, what, taken) {
  demand(isRecord(given), `${what} takes an object with ${taken.join(', ')}`, given);
  for (const name of Object.keys(given)) demand(taken.includes(name), `${what} takes ${taken.join(', ')}`, name);
  return given;
}

/**
 * @param {unknown} text
 * @param {string} name
 */
function toText(text, name) {
  demand(typeof text === 'string' && text !== '' && text.isWellFormed(), `${name} is text that is not empty`, text);
  return text;
}

/** @param {unknown} text */
function toReference(text) {
  demand(typeof text === 'string' && /^[A-Za-z0-9][\w.-]{0,63}$/.test(text), 'a reference has 1 to 64 of A-Z a-z 0-9 - _ . and begins with a letter or digit', text);
  return String(text);
}

/** @param {unknown} given */
function toSearch(given) {
  const search = only(given, 'a search', ['prefix', 'filter', 'time', 'zone', 'fromTime', 'until']);
  // An end that is undefined by mistake must not widen the search.
  const [from, until] = ['fromTime', 'until'].map((name) => {
    try {
      return name in search ? Number(toMoment(search[name] ?? '', name, false)) : undefined;
    } catch {
      throw new InvalidArgument(`${name} is a Date from 1970 on, or text such as 2026-03-01, found ${show(search[name])}`);
    }
  });
  const [time, zone] = ['time', 'zone'].map((name) => name in search ? toText(search[name], name) : undefined);
  return { prefix: toText(search.prefix, 'a prefix'), filter: toText(search.filter, 'a filter'), time, zone, from_ms: from, until_ms: until };
}

/**
 * @param {any} json
 * @returns {any}
 */
function camelCase(json) {
  if (Array.isArray(json)) return json.map(camelCase);
  if (!json || typeof json !== 'object') return json;
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [name.replace(/_(.)/g, (_, first) => first.toUpperCase()), camelCase(value)]));
}

/** @param {Json} told */
const toStatus = (told) => camelCase({ ...told, tree_size: exact(told.tree_size), values: exact(told.values), waiting: listOf(told, 'waiting') });

/**
 * @param {string} reference
 * @param {any} cause
 */
const unknown = (reference, cause) => new OutcomeUnknown(`order ${reference} may be written, and the same call finishes it: ${cause.message}`, { idempotencyKey: reference, cause });

/**
 * A slow call sends its progress each second, and last its result or an error.
 * @param {Client} client
 * @param {string} path
 * @param {Json | undefined} json
 * @param {(told: Json) => Json} convert
 * @param {string} [reference] of a write
 * @returns {Promise<Json>}
 */
async function call(client, path, json, convert, reference) {
  const read = async (/** @type {{ text(lengthMax: number): Promise<string> }} */ answer) => {
    const text = (await answer.text(64 * 1024 * 1024)).trimEnd(), last = parse(text.slice(text.lastIndexOf('\n') + 1));
    if (last.error) throw refusal(last.error);
    if (last.progress) throw new Failure(new Unreachable('the answer ends before its result'), { retryable: true, elsewhere: true });
    return convert(last);
  };
  const headers = { accept: 'application/x-ndjson', 'content-type': 'application/json' }, body = json && new TextEncoder().encode(JSON.stringify(json));
  await client.meet();
  const request = { method: json ? 'POST' : 'GET', headers, body, read, idempotencyKey: reference };
  return client.requests.call(`/v1/erasures/${path}`, /** @type {any} */ (request)).catch((error) => {
    throw reference && error instanceof OutcomeUnknown ? unknown(reference, error.cause) : error;
  });
}

/**
 * @param {Client} client
 * @param {Json} order
 */
async function sendOrder(client, order) {
  const status = await call(client, 'orders', order, toStatus, toReference(order.reference));
  client.acknowledge(status.treeSize);
  return status;
}

/**
 * @param {Client} client
 * @param {unknown} reference
 * @param {Json} places
 */
export function planForget(client, reference, places) {
  only(places, 'planForget', ['keys', 'prefixes', 'searches', 'mayLack', 'signal']);
  const [keys, prefixes, searches, mayLack] = ['keys', 'prefixes', 'searches', 'mayLack'].map((name) => {
    demand(!(name in places) || Array.isArray(places[name]), `${name} is an array`, places[name]);
    return [...places[name] ?? []];
  });
  const request = {
    reference: toReference(reference),
    keys_base64: keys.map((key) => toBase64(toKey(key))),
    prefixes: prefixes.map((prefix) => toText(prefix, 'a prefix')),
    searches: searches.map(toSearch),
    may_lack: mayLack.map((name) => toText(name, 'a field')),
  };
  return call(client, 'plans', request, ({ parts, since, ...shown }) => {
    const value = { request, parts: listOf({ parts }, 'parts'), since: exact(since) };
    // Not enumerable: the request names the person, and must stay out of logs.
    return Object.defineProperty(camelCase({ ...shown, notes: listOf(shown, 'notes') }), 'order', { value });
  });
}

/**
 * @param {Client} client
 * @param {unknown} reference
 */
export function orderStatus(client, reference, options = {}) {
  only(options, 'orderStatus', ['signal']);
  return call(client, `orders/${toReference(reference)}`, undefined, toStatus);
}

/**
 * @param {Client} client
 * @param {'confirm' | 'cancel'} action
 * @param {unknown} reference
 * @param {number} below
 */
export function decideOrder(client, action, reference, below, options = {}) {
  only(options, `${action}Order`, ['signal']);
  demand(Number.isSafeInteger(below) && below > 0, "below is the treeSize of the order's status", below);
  return withOutcome(newProgress(toReference(reference)), sendOrder(client, { action, reference, below }));
}

/**
 * @param {Client} client
 * @param {any} given a reference or a plan
 */
export async function forget(client, given, options = {}) {
  demand(typeof given === 'string' || given?.order?.parts, 'forget takes a reference, or the object that planForget has returned', given);
  const progress = newProgress(given.order?.request.reference ?? given);
  return withOutcome(progress, carryOut(client, given, options, progress));
}

/**
 * @param {Client} client
 * @param {any} given
 * @param {Json} options
 * @param {import('./outcome.js').WriteProgress} progress
 */
async function carryOut(client, given, options, progress) {
  const taken = [...given.order ? [] : ['keys', 'prefixes', 'searches', 'mayLack'], 'timeoutMs', 'keepUndecided', 'signal'];
  const { timeoutMs = 7_200_000, keepUndecided = false, ...places } = only(options, given.order ? 'forget with a plan' : 'forget', taken);
  demand(typeof timeoutMs === 'number' && timeoutMs >= 0, 'timeoutMs is a number from 0 on', timeoutMs);
  demand(typeof keepUndecided === 'boolean', 'keepUndecided is true or false', keepUndecided);
  const { notes, order: { request, parts, since } } = given.order ? given : await planForget(client, given, places), { reference } = request;
  // A caller who passes a plan has seen its notes.
  for (const note of given.order ? [] : notes) if (String(note).startsWith('warning: ')) console.warn(`scribe-ledger: order ${reference}: ${show(note)}`);
  const status = await sendOrder(client, { action: 'erase', reference, parts });
  progress.isPartial = status.state !== 'none';
  const stopped = (/** @type {string} */ reason, /** @type {string} */ why, file = '') =>
    Object.defineProperty(new NotForgotten(`order ${reference} ${show(why)}`, { reason, status }), 'file', { value: file });
  if (status.waiting.length) throw stopped('waiting', 'has requests that wait; hint: repeat the call after their confirmation');
  const { file, left, undecided, held, otherPlaces, mayKeepVersions } = await awaitFile(client, { request, since }, status.newest, timeoutMs).catch((error) => {
    throw !error.witnessMayBeAway && error instanceof VerificationFailed ? error : unknown(reference, error);
  });
  if (left) throw stopped('left', `leaves values that are newer, left a hold, or are in paused retention: ${left}; hint: repeat the call, with a new plan`, file);
  if (undecided && !keepUndecided) {
    throw stopped('undecided', `leaves versions that the filter cannot rule out: ${undecided}; hint: erase them, or pass keepUndecided`, file);
  }
  if (!file) throw stopped('nothing_found', ['has found nothing', ...notes].join('; '));
  return { file, values: status.values, held, undecided, notes, partial: status.partial === true, otherPlaces, mayKeepVersions };
}

/**
 * @param {unknown} holds
 * @param {string} otherwise
 * @param {string} [receipt]
 */
function expect(holds, otherwise, receipt) {
  if (!holds) throw new VerificationFailed('erasure', `the order's file ${otherwise}`, receipt);
}

/**
 * The verified file, and what the node says is still there. docs/format-erasure.md has the format.
 * @param {Client} client
 * @param {Json} asked
 * @param {number | undefined} awaited the order's newest erase entry
 * @param {number} timeoutMs
 */
async function awaitFile(client, asked, awaited, timeoutMs) {
  if (awaited) await waitDone(client.requests, awaited, timeoutMs, client.prove);
  const { reference } = asked.request, holds = /** @type {number[]} */ ([]);
  let file = '', count = 0, hasAwaited = !awaited, page = /** @type {Json} */ ({}), newest, done, end;
  do {
    let known = client.known();
    page = await call(client, 'files', { ...asked, cursor: page.next }, (told) => told);
    if (typeof page.text !== 'string') throw new UnexpectedAnswer("a page of the order's file has no text");
    const lines = page.text.split('\n');
    expect(!lines.pop() && (lines.length || !page.next), 'has a page without whole lines');
    for (const { erasure, order: note } of lines.map(parse)) {
      if (note?.format > 1) throw new NeedsNewerVersion('erasure', "the order's file is of a later format", undefined);
      const entry = await client.verify(String(erasure), known);
      known = 0; // the first receipt shows whether the page is outdated
      let fits = note?.format === 1 && note.reference === reference && !end && !done;
      if (entry.action === 'hold') {
        fits &&= (holds.at(-1) ?? 0) < entry.index;
        holds.push(entry.index);
      } else if (entry.action === 'done' && newest) {
        done = checkDone(entry, newest);
      } else {
        fits &&= ['request', 'again'].includes(entry.ground ?? '') && entry.reference === reference && !entry.requested && (newest?.index ?? 0) < entry.index;
        hasAwaited ||= entry.index === awaited;
        newest = entry;
      }
      expect(fits, `has entry ${entry.index}, which is of another order or out of place`, entry.receipt);
      ({ end } = note);
    }
    count += lines.length;
    file += page.text;
  } while (page.next);
  const held = listOf(page.remains, 'held').map(camelCase), left = exact(page.remains.left), undecided = exact(page.remains.undecided);
  expect(hasAwaited && !done === !newest && (end?.lines ?? 0) === count, 'lacks a line');
  const otherPlaces = page.remains.other_places === true;
  const agrees = !count || (end.left === left && end.undecided === undecided && Boolean(end.other_places) === otherPlaces);
  expect(agrees && String(holds) === String(held.map((/** @type {Json} */ part) => part.hold)), 'and the node disagree on what stays');
  return { file, left, undecided, held, otherPlaces, mayKeepVersions: done?.inArchive === 'may_keep_versions' };
}
