// The proof that comes along with a write or a read. It is verified as any other. A node that could not generate it
// sends none.
import { parse, UnexpectedAnswer } from './errors.js';

/**
 * The proof at the beginning of a read's body, and the value behind it.
 * @param {Uint8Array} body
 * @param {string | null} length the header Scribe-Proof-Length
 * @returns {{proof?: unknown, value: Uint8Array}}
 */
export function splitValue(body, length) {
  if (length === null) return { value: body };
  if (!/^\d{1,9}$/.test(length) || Number(length) > body.length) throw new UnexpectedAnswer('the proof before the value cannot be read');
  // A copy, so that the value has its buffer for itself.
  return { proof: parse(new TextDecoder().decode(body.subarray(0, Number(length)))), value: body.slice(Number(length)) };
}

/**
 * The consistency proof between these sizes, if it came along. Another call may have moved the remembered checkpoint since
 * the request.
 * @param {{consistency?: {old_size?: number, new_size?: number}} | null | undefined} proof
 * @param {number} oldSize
 * @param {number} newSize
 */
export function linkOf(proof, oldSize, newSize) {
  const link = proof?.consistency;
  return link?.old_size === oldSize && link.new_size === newSize ? link : undefined;
}
