// Errors, by what a program does next. `VerificationFailed` is in verify.js, which imports nothing.
import { VerificationError, visible } from './verify.js';

export { NeedsNewerVersion, VerificationError as VerificationFailed } from './verify.js';

/** Text from a server, safe to show: without control characters, without a token, and not endless. */
export const show = (text) => visible(String(text).replace(/(scribe_)\w{38}|(eyJ)[\w-]*\.[\w-]*\.[\w-]*/g, '$1$2…')).slice(0, 1000);

/** As `show`, for an argument that must be no string: without quotes, `"25"` would look like the number. */
export const showTyped = (/** @type {unknown} */ value) => (typeof value === 'string' ? `"${show(value)}"` : show(value));

/** Matches every error of this package with `instanceof`. */
export class ScribeError extends Error {
  // `VerificationFailed` cannot extend this class, because verify.js imports nothing.
  static [Symbol.hasInstance](error) {
    return super[Symbol.hasInstance](error) || (this === ScribeError && error instanceof VerificationError);
  }

  /** Whether the same call may succeed later, as after an outage. Repeat a write with `idempotencyKey`. */
  retryable = false;

  constructor(message, fields) {
    super(message);
    Object.assign(this, { name: new.target.name }, fields);
  }
}

/** No node could be reached. Nothing was done. */
export class Unreachable extends ScribeError {
  retryable = true;
}

/** The node refused. `code` is stable: branch on it. `currentIndex` is the key's newest version, if the node told it. */
export class Refused extends ScribeError {
  retryable = [408, 429].includes(this.status) || this.status > 501;
}

/** The value of `entry` is gone for good, by the order `erasure`: both are proved. After a write, all of it is appended. */
export class Erased extends ScribeError {}

/** `forget` has found nothing, or values stay that no hold keeps. `reason` says which. */
export class NotForgotten extends ScribeError {}

/** The write may be in the ledger. Sent again with the same `idempotencyKey`, it is appended at most once. */
export class OutcomeUnknown extends ScribeError {
  retryable = true;
}

/** An argument cannot be used. Nothing was sent. */
export class InvalidArgument extends ScribeError {
  outcome = 'not_written';
}

/** The answer is not of this API, or of a newer version. */
export class UnexpectedAnswer extends ScribeError {}

/** An index or size from an answer, which must be exact: JavaScript's numbers are up to 2^53 - 1. */
export function exact(number) {
  if (Number.isSafeInteger(number) && number >= 0) return number;
  throw new UnexpectedAnswer(`an index must be a number from 0 to 2^53 - 1, found ${show(number)}`);
}

/** Parses an object in an answer. */
export function parse(text) {
  let json;
  try {
    json = JSON.parse(text);
  } catch {
    // The same error as for other JSON.
  }
  if (json && typeof json === 'object') return json;
  throw new UnexpectedAnswer(`an answer is no JSON object: ${show(text)}`);
}

/** A list that an answer must have. */
export function listOf(json, name) {
  if (Array.isArray(json?.[name])) return json[name];
  throw new UnexpectedAnswer(`an answer has no list "${name}": is this a ledger node?`);
}
