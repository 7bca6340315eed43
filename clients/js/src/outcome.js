// Says in each error of a write what became of that write (ERROR-5 of clients/SPEC.md).
import { OutcomeUnknown, VerificationFailed } from './errors.js';

/**
 * @typedef {object} WriteProgress How far a write has come.
 * @property {string} [idempotencyKey]
 * @property {boolean} [mayBeRepeat] the caller chose the idempotency key, so an earlier call may have written under it
 * @property {number} [known] set once a put or delete is sent: how many entries the client knew of before
 * @property {number} [index] set once the node has acknowledged the write
 * @property {boolean} [isPartial] a part may be written, and only the same call finishes the rest
 */

/**
 * The progress of a write that is not sent yet, with the caller's idempotency key or a random one.
 * @param {unknown} given
 * @returns {WriteProgress & { idempotencyKey: string }}
 */
export const newProgress = (given) => ({ idempotencyKey: String(given ?? crypto.randomUUID()), mayBeRepeat: given !== undefined && given !== null });

/**
 * @param {any} error
 * @param {WriteProgress} progress
 */
function outcomeOf(error, { mayBeRepeat, index, isPartial }) {
  const { code, currentIndex } = error;
  if (isPartial) return { outcome: 'unknown' };
  if (index !== undefined) return { outcome: error instanceof VerificationFailed ? 'unknown' : 'written', index };
  if (code === 'erased') return { outcome: 'written' };
  if (code === 'not_published') return { outcome: 'written', index: currentIndex };
  if (code === 'idempotency_mismatch') return { outcome: 'not_written', index: currentIndex };
  // A repeat that the ledger has not judged says nothing about the first call.
  return { outcome: error instanceof OutcomeUnknown || (error.retryable && mayBeRepeat) ? 'unknown' : 'not_written' };
}

/**
 * @param {any} error
 * @param {WriteProgress} progress
 */
export const label = (error, progress) => Object.assign(error, outcomeOf(error, progress), { idempotencyKey: progress.idempotencyKey });

/**
 * Labels the error that ends a write. The write keeps `progress` current.
 * @template T
 * @param {WriteProgress} progress
 * @param {Promise<T>} write
 */
export const withOutcome = (progress, write) => write.catch((error) => {
  throw label(error, progress);
});
