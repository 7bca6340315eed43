// Events on their way into `putMany` or a put, as versions of one key.
import { InvalidArgument, OutcomeUnknown, Refused, VerificationFailed } from './errors.js';
import { checkItems, encodeEvent } from './values.js';

/** Marks a write that is never appended a second time. Its value says whether the client made its idempotency key. */
export const EVENT = Symbol('event');

/** Marks an event whose put has an unknown outcome. Its value is the number of entries that the client knew of before that put. */
export const KNOWN_AT_PUT = Symbol('known at put');

/**
 * The parameter that puts an event's key into a path as base64url, which no proxy decodes or normalizes.
 * @param {{ isEvent?: boolean } | undefined} sent
 */
export const keyEncodingOf = (sent) => sent?.isEvent ? { key_encoding: 'base64url' } : {};

/**
 * Reads all events, so that a wrong one is found before any is sent.
 * @param {any} events
 * @param {string | undefined} contentType
 * @param {number} lengthMax
 */
export async function toValues(events, contentType, lengthMax) {
  checkItems(events, 'append takes a list of events');
  /** @type {{ value: Uint8Array, contentType: string | undefined }[]} */
  const values = [];
  for await (const event of events) {
    const name = `event ${values.length}`, encoded = encodeEvent(event, contentType, name), { value } = encoded;
    if (value.length > lengthMax) throw new InvalidArgument(`${name} has ${value.length} bytes, a ledger takes ${lengthMax} at most`);
    values.push(encoded);
  }
  return values;
}

/**
 * Whether a put was rejected for a reason that need not apply to an upload. A put carries metadata in headers, which a proxy may drop
 * or limit. A gateway may also reject its method, path or content type: the code is then made from the status.
 * @param {any} error
 */
export function needsUpload(error) {
  const { code, status } = error instanceof OutcomeUnknown ? /** @type {any} */ (error.cause) : error;
  return code === 'metadata_invalid' || status === 431 || (code === `status_${status}` && status >= 400 && status < 500);
}

/**
 * The error of the call, after `done` events were verified. It must not say that nothing was written.
 * @param {any} error
 * @param {number} done
 * @param {string} idempotencyKey
 * @param {boolean} isPartial an event is appended, or may be
 */
export function endedAt(error, done, idempotencyKey, isPartial) {
  if (error instanceof Refused) {
    const message = `event ${done} was refused${done ? '; those before it are appended' : ''}: ${error.message}`;
    return new Refused(message, { ...error, operation: done });
  }
  const isUnknown = error instanceof OutcomeUnknown;
  if (error instanceof VerificationFailed || !(isPartial || isUnknown)) return error;
  const message = `${done} events are appended, and more may be; send all again with this idempotencyKey: ${error.message}`;
  return new OutcomeUnknown(message, { idempotencyKey, cause: isUnknown ? error.cause : error });
}
