// The token of each request: a fixed one, or the one in a file that a platform replaces (TRUST-7).
import { InvalidArgument } from './errors.js';
import { builtin } from './files.js';

const REFRESH_MS = 60_000;
const FILE_LENGTH_MAX = 64 * 1024;

/**
 * No error repeats the text.
 * @param {unknown} text
 */
export function checkedToken(text) {
  // A line from a file has an end.
  const token = String(text).trim();
  if (/^(scribe_[0-9A-Za-z]{38}|e[\w-]+\.[\w-]*\.[\w-]*)$/.test(token)) return token;
  throw new InvalidArgument('a token is scribe_ and 38 letters and digits, or a JWT; the text given is not');
}

/**
 * The file's bytes, but at most one more than the limit.
 * @param {string | URL} path
 */
function readStart(path) {
  return builtin('node:stream/consumers').buffer(builtin('node:fs').createReadStream(path, { end: FILE_LENGTH_MAX }));
}

export class TokenFile {
  #path; #token = ''; #readAt = 0;

  /** @param {string | URL} path */
  constructor(path) {
    this.#path = typeof path === 'string' ? builtin('node:path').resolve(path) : path;
  }

  get token() {
    return this.#token;
  }

  /** Also after the clock was set back. */
  get isDue() {
    return Math.abs(Date.now() - this.#readAt) >= REFRESH_MS;
  }

  async read() {
    this.#readAt = Date.now();
    const bytes = await readStart(this.#path).catch((/** @type {any} */ error) => {
      // The error does not repeat the path, which may be a token in the wrong place.
      throw new InvalidArgument(`tokenFile cannot be read (${error.code}); hint: pass a file's name`);
    });
    if (bytes.length > FILE_LENGTH_MAX) {
      throw new InvalidArgument(`tokenFile has at most ${FILE_LENGTH_MAX} bytes, found more; hint: name the file with the token`);
    }
    this.#token = checkedToken(bytes);
    return this;
  }

  /** The token stays while the file is missing or has none: a writer may be replacing it. */
  async readAgain() {
    await this.read().catch(() => {});
    return this.#token;
  }
}
