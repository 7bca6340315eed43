// Orders erasures and their rules, and follows them until they are done.
import { compareBytes, endOf } from './answer.js';
import { readable, toBytes, toKey, toMember } from './bytes.js';
import { GROUNDS, provedErasure } from './erasure.js';
import { exact, InvalidArgument, listOf, OutcomeUnknown, show, showTyped, Unreachable, VerificationFailed } from './errors.js';
import { checkType } from './options.js';
import { newProgress, withOutcome } from './outcome.js';
import { concat, restore, verifyReceipt } from './verify.js';

/**
 * @typedef {import('../index.js').Erasure} Erasure
 * @typedef {import('./requests.js').Requests} Requests
 * @typedef {(index: number) => Promise<Erasure>} Prove
 */

const SHARED = ['key', 'prefix', 'reference', 'dryRun', 'tombstones', 'idempotencyKey', 'signal'];
const OF_ERASE = [...SHARED, 'index', 'indexes', 'ground', 'below'], OF_RULES = [...SHARED, 'ageMs', 'exact', 'secondAuthor', 'principal', 'basis'];
const ACTIONS = ['', 'erase', 'hold', 'retain', 'guard', 'end', 'done', 'allow'];
const IN_ARCHIVE = ['none', 'replaced', 'may_keep_versions'];
const INDEXES_MAX = 1024;
const POLL_MS = 250;
const SLASH = 0x2f;

/**
 * The name of an entry's action. Undefined if it has a field that this action does not allow.
 * @param {NonNullable<ReturnType<typeof import('./erasure.js').readErasure>>} entry
 */
export function actionOf({ action, detail, requested, from, below, basis, ageMs, start, end }) {
  const hasKeys = start.length || end.length, isAsked = requested || basis, fits = {
    erase: true,
    hold: !(isAsked || detail || from || below),
    retain: start.length && ageMs && !(detail || from || below),
    guard: detail < 2 && !(hasKeys || from || below),
    end: !(hasKeys || detail || below || ageMs),
    done: detail < IN_ARCHIVE.length && !(isAsked || hasKeys || from || ageMs),
    allow: !(isAsked || detail || below || ageMs),
  }[ACTIONS[action]];
  return fits ? ACTIONS[action] : undefined;
}

/**
 * A verified erasure entry, as programs get it.
 * @param {Awaited<ReturnType<typeof provedErasure>>} found
 * @param {string | Uint8Array} receipt
 * @returns {Erasure}
 */
export function toErasure(found, receipt) {
  const { index, timeMs, author, detail, requested, from, below, basis, ageMs, start, end, reference, covers } = found, action = actionOf(found);
  if (!action) throw new VerificationFailed('erasure', `entry ${index} is no erasure entry`, receipt);
  const own = {
    erase: { ground: GROUNDS[detail], below, ...from && { onlyIndex: from } },
    hold: { ageMs }, retain: { ageMs }, guard: { ageMs, secondAuthor: detail === 1 }, end: { ends: from },
    done: { below, inArchive: IN_ARCHIVE[detail] }, allow: { principal: from },
  }[action];
  const erasure = {
    index, time: new Date(timeMs), author, action, requested: requested === 1, start: readable(start), end: end.length ? readable(end) : null,
    reference, ...basis && { basis }, ...own, receipt: restore(receipt),
  };
  const value = (/** @type {unknown} */ key, /** @type {number} */ at) => covers({ kind: 'put', key: toKey(key), index: at });
  return /** @type {Erasure} */ (Object.defineProperty(erasure, 'covers', { value }));
}

/**
 * @param {Erasure} done
 * @param {Erasure} erasure
 */
export function checkDone(done, erasure) {
  if (done.action === 'done' && Number(done.below) > erasure.index) return done;
  throw new VerificationFailed('erasure', `entry ${done.index} does not report erasure ${erasure.index} as done`, done.receipt);
}

/**
 * Verifies offline that the entry of `receipt` was erased by that of `erasure`, and that `done` reports it carried out.
 * @param {string | Uint8Array} receipt
 * @param {string | Uint8Array} erasure
 * @param {unknown} trust from `parseTrust`
 * @param {string | Uint8Array} [done]
 */
export async function verifyErasure(receipt, erasure, trust, done) {
  const put = await verifyReceipt(receipt, trust), order = await provedErasure(erasure, trust, put), found = toErasure(order, erasure);
  const report = done === undefined ? order : await provedErasure(done, trust);
  if (order.origin !== put.origin || report.origin !== put.origin) throw new VerificationFailed('origin', 'the receipts are of different ledgers', undefined);
  if (done !== undefined) checkDone(toErasure(report, done), found);
  return { ...put, erasure: found };
}

/**
 * The request's body and its range. Any option that is not known is refused: without it, more might be erased.
 * @param {string} action
 * @param {Record<string, any>} options
 */
function toOrder(action, options) {
  const taken = action === 'erase' ? OF_ERASE : OF_RULES, unknown = Object.keys(options).find((name) => !taken.includes(name));
  if (unknown !== undefined) throw new InvalidArgument(`${show(action)} has no option "${show(unknown)}"; it takes ${taken.join(', ')}`);
  // JSON writes NaN as null. The node would take null for an option that was left out, and might erase more.
  for (const name of taken) checkType(name, ['idempotencyKey', 'reference'].includes(name) ? options[name] ?? undefined : options[name]);
  const { key, prefix, reference, dryRun, tombstones, ground, below, ageMs, secondAuthor, principal, basis } = options;
  if ([key, prefix].filter((given) => given !== undefined).length !== Number(['erase', 'hold', 'retain', 'allow'].includes(action))) {
    throw new InvalidArgument('erase, hold, retain and allow take a key or a prefix; the other actions take neither');
  }
  if (!/^[\w.-]{0,64}$/.test(reference ?? '')) throw new InvalidArgument(`a reference has at most 64 of A-Z a-z 0-9 - _ . found ${show(reference)}`);
  // An index that is undefined by mistake must not erase all versions.
  const lists = [...'index' in options ? [[options.index]] : [], ...'indexes' in options ? [Array.from(options.indexes ?? [])] : []], [indexes] = lists;
  if (indexes && (lists.length > 1 || !indexes.length || indexes.length > INDEXES_MAX || !indexes.every((index) => Number.isSafeInteger(index) && index >= 0))) {
    throw new InvalidArgument(`pass one index, or 1 to ${INDEXES_MAX} indexes; leave both out to erase all versions`);
  }
  const start = key === undefined ? toBytes(prefix === undefined ? '' : prefix, 'a prefix') : toKey(key);
  if (!start.length && ['erase', 'retain'].includes(action)) throw new InvalidArgument('an empty prefix would erase the whole ledger');
  const end = key === undefined ? endOf(Uint8Array.from(start)) : concat(start, [0]);
  const name = key === undefined ? prefix !== undefined && toMember('prefix', start) : toMember('key', start);
  // The node checks a name, but not a range.
  const keys = options.exact && (key !== undefined || start.at(-1) === SLASH) ? { ...toMember('start', start), ...toMember('end', end) } : name;
  const body = { action, ...keys, indexes, reference, ground, below, tombstones, principal, basis, dry_run: dryRun, age_ms: ageMs, second_author: secondAuthor };
  return { body, start, end };
}

/**
 * @param {Erasure} found
 * @param {ReturnType<typeof toOrder>} asked
 * @param {boolean} written
 */
function isOrdered(found, { body, start, end }, written) {
  const { action, indexes } = body, first = toBytes(found.start, 'a key'), behind = toBytes(found.end ?? '', 'a key');
  if (action === 'confirm') return found.basis !== undefined;
  // A new rule of retention runs at once.
  if (action === 'run' || found.ground === 'retention') return found.action === 'erase' && (['run', 'retain'].includes(action) || (action === 'erase' && !written));
  const overlaps = (!end.length || compareBytes(first, end) < 0) && (!behind.length || compareBytes(start, behind) < 0);
  if (!written) return found.action === action && overlaps;
  const fits = indexes ? overlaps && indexes.includes(found.onlyIndex) : !compareBytes(first, start) && !compareBytes(behind, end) && !found.onlyIndex;
  return fits && found.action === action && found.reference === (body.reference ?? '') && (action !== 'erase' || found.ground === (body.ground ?? 'request'))
    && (found.ageMs ?? 0) === (body.age_ms ?? 0) && !found.secondAuthor === !body.second_author && found.principal === body.principal;
}

/**
 * @param {Requests} requests
 * @param {string} action
 * @param {Record<string, any>} options
 * @param {() => Promise<void>} meet compares the ledger's key with the trusted one
 * @param {Prove} prove
 */
export async function order(requests, action, options, meet, prove) {
  const asked = toOrder(action, options), progress = options.dryRun ? {} : newProgress(options.idempotencyKey);
  return withOutcome(progress, sendOrder(requests, asked, progress, meet, prove));
}

/**
 * @param {Requests} requests
 * @param {ReturnType<typeof toOrder>} asked
 * @param {import('./outcome.js').WriteProgress} progress
 * @param {() => Promise<void>} meet
 * @param {Prove} prove
 */
async function sendOrder(requests, asked, progress, meet, prove) {
  const { idempotencyKey } = progress, { action, basis } = asked.body;
  await meet();
  const headers = { 'content-type': 'application/json', ...idempotencyKey && { 'idempotency-key': idempotencyKey } };
  const body = new TextEncoder().encode(JSON.stringify(asked.body));
  const told = await requests.call('/v1/erasures', /** @type {any} */ ({ method: 'POST', headers, body, idempotencyKey }));
  progress.isPartial = idempotencyKey !== undefined;
  const requested = told.requested === true, written = told.written === true, erasures = [];
  try {
    const [values, keys, current, deleted, below] = ['values', 'keys', 'current', 'deleted', 'below'].map((name) => exact(told[name]));
    for (const index of listOf(told, 'entries')) erasures.push(await prove(index));
    const other = erasures.find((found) => !isOrdered(found, asked, written) || (written && found.requested !== requested));
    // The requests of one transaction end together.
    const isNamed = erasures.some(({ ends }) => action !== 'end' || ends === basis);
    if (other || (written && !isNamed)) throw new VerificationFailed('sent', 'the entries that the node names are not what was ordered', other?.receipt);
    const wouldDelete = exact(told.would_delete ?? 0), firstKeys = told.first_keys ? listOf(told, 'first_keys').map(String) : [];
    const openOrders = told.open_orders ? listOf(told, 'open_orders').map(String) : [], archived = 'archived' in told && { archived: told.archived === true };
    return { values, keys, current, deleted, below, requested, written, erasures, wouldDelete, firstKeys, openOrders, ...archived };
  } catch (error) {
    if (error instanceof VerificationFailed || !idempotencyKey) throw error;
    throw new OutcomeUnknown(`the order may be in force, but could not be verified: ${/** @type {Error} */ (error).message}`, { idempotencyKey, cause: error });
  }
}

/**
 * @param {Requests} requests
 * @param {number} index
 */
export const statusOf = (requests, index) => requests.call(`/v1/erasures/${toIndex(index)}`, /** @type {any} */ ({ missing: 'possible' }));

/** @param {number} index */
export function toIndex(index) {
  if (Number.isSafeInteger(index) && index >= 0) return index;
  throw new InvalidArgument(`an index is a whole number from 0 to 2^53 - 1, found ${showTyped(index)}`);
}

/**
 * @param {Requests} requests
 * @param {number} index
 * @param {number} timeoutMs
 * @param {Prove} prove
 */
export async function waitDone(requests, index, timeoutMs, prove) {
  const end = Date.now() + timeoutMs, erasure = await prove(toIndex(index));
  if (erasure.action !== 'erase' || erasure.requested) {
    throw new InvalidArgument(`entry ${index} erases nothing, so it is never done; hint: a request must be confirmed first`);
  }
  for (;;) {
    const { state, closed_by: by, nodes, archive } = await statusOf(requests, index);
    if (state === 'done') return checkDone(await prove(by), erasure);
    if (Date.now() >= end) throw new Unreachable(`erasure ${index} is not done after ${timeoutMs} ms, and goes on: ${show(JSON.stringify({ nodes, archive }))}`);
    await requests.pause(POLL_MS);
  }
}
