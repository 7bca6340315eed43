// Keys and values on their way into requests, and out of answers.
import { InvalidArgument } from './errors.js';
import { decoder, encode, fromBase64, toBase64, toBytes as convert } from './verify.js';

export function toBytes(data, what) {
  try {
    return convert(data, what);
  } catch (error) {
    throw new InvalidArgument(error.message);
  }
}

export function toKey(key) {
  // A copy: the caller may use its buffer again while the call runs.
  const bytes = toBytes(key, 'a key').slice();
  if (bytes.length >= 1 && bytes.length <= 1024) return bytes;
  throw new InvalidArgument(`a key has 1 to 1,024 bytes, this one has ${bytes.length}`);
}

/** Bytes as text if they are text, else as they are. */
export function readable(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return bytes;
  }
}

/** Bytes as a member of a request's JSON. */
export function toMember(name, bytes) {
  const text = readable(bytes);
  return typeof text === 'string' ? { [name]: text } : { [`${name}_base64`]: toBase64(bytes) };
}

/** Key, value and metadata, as uploads and transactions take them. Without a value it is the key alone. */
export function toFields(key, value, contentType, metadata) {
  if (!value) return toMember('key', key);
  // Escaped text can be six times as long as the value, and then too long for a line.
  const content = value.length > 1024 * 1024 ? { value_base64: toBase64(value) } : toMember('value', value);
  return { ...toMember('key', key), ...content, content_type: contentType, metadata };
}

/** Bytes from a member of an answer's JSON; null if it has none. */
export function fromMember(json, name) {
  const text = json[name], base64 = json[`${name}_base64`];
  return typeof text === 'string' ? encode(text) : typeof base64 === 'string' ? fromBase64(base64) : null;
}

// HTTP headers carry bytes: each character of their text is one.
export const toHeader = (text) => String.fromCharCode(...encode(text));
export const fromHeader = (text) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(Uint8Array.from(text, (character) => character.charCodeAt(0)));

function percent(bytes) {
  const escape = (byte) => `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
  return Array.from(bytes, (byte) => /[\w.~-]/.test(String.fromCharCode(byte)) ? String.fromCharCode(byte) : escape(byte)).join('');
}

/** A path with a query. Parameters without a value are left out. */
export function target(path, parameters = {}) {
  const pairs = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null);
  const texts = pairs.map(([name, value]) => {
    if (typeof value === 'number' && !(Number.isSafeInteger(value) && value >= 0)) {
      throw new InvalidArgument(`${name} must be a whole number from 0 to 2^53 - 1`);
    }
    const text = value instanceof Date ? value.toISOString() : typeof value === 'number' ? String(value) : value;
    return `${name}=${percent(toBytes(text, name))}`;
  });
  return texts.length ? `${path}?${texts.join('&')}` : path;
}

/**
 * A path below a key. The key travels as base64url if `parameters` say so, and if it has an empty, `.` or `..` segment: URLs and
 * proxies remove these, even percent-encoded, and the request would reach another key.
 */
export function keyTarget(key, suffix, parameters) {
  const segments = String.fromCharCode(...key).split(/[/\\]/);
  if (parameters?.key_encoding === 'base64url' || segments.some((segment) => ['', '.', '..'].includes(segment))) {
    const name = toBase64(key).replace(/=+$/, '').replaceAll('+', '-').replaceAll('/', '_');
    return target(`/v1/keys/${name}${suffix}`, { ...parameters, key_encoding: 'base64url' });
  }
  return target(`/v1/keys/${percent(key)}${suffix}`, parameters);
}
