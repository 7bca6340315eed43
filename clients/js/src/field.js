// Reads a field and a time out of a JSON value, as the nodes do for a field index. No imports.
// Written from docs/format-search.md. JSON.parse cannot do it: it hides repeated names, and rounds numbers.

/** Times are milliseconds since 1970, below this. */
export const TIME_END = 2 ** 48;
const DEPTH_MAX = 128;

const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const SPACE = /[ \t\n\r]*/y;
const WORD = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** What stands for itself in a string: all but the quote, the backslash and control characters. */
const PLAIN = /[ !#-[\]-\uffff]*/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;
const TIME = /^(\d{4})-(\d\d)-(\d\d)[Tt ](\d\d):(\d\d):(\d\d)(?:\.(\d+))?(?:[Zz]|([+-])(\d\d)(?::?(\d\d))?)$/;

/** Goes through one JSON text (RFC 8259), and throws a SyntaxError at anything else. */
export class Scanner {
  #text; #at = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    try {
      this.#text = decoder.decode(bytes);
    } catch {
      throw new SyntaxError('it is not UTF-8');
    }
  }

  /** @param {RegExp} pattern */
  #skip(pattern) {
    pattern.lastIndex = this.#at;
    if (!pattern.test(this.#text)) throw new SyntaxError(`it is no JSON at character ${this.#at}`);
    this.#at = pattern.lastIndex;
  }

  /** @param {string} mark */
  #takes(mark) {
    this.#skip(SPACE);
    return this.#text[this.#at] === mark && ++this.#at > 0;
  }

  /** @param {string} mark */
  #need(mark) {
    if (!this.#takes(mark)) throw new SyntaxError(`it has no ${mark} at character ${this.#at}`);
  }

  /** A string as it is written. Its first quote is taken already. */
  #string() {
    const start = this.#at - 1;
    for (this.#skip(PLAIN); this.#text[this.#at] !== '"'; this.#skip(PLAIN)) this.#skip(ESCAPE);
    return this.#text.slice(start, ++this.#at);
  }

  /**
   * Reads a value inside `depth` arrays and objects. Returns it as it is written; of an array or object only its first character.
   * @param {number} depth
   * @param {(name: string) => void} each reads the value of a member, or of an element, whose name is its number
   * @returns {string}
   */
  value(depth, each) {
    if (this.#takes('"')) return this.#string();
    const start = this.#at, isObject = this.#takes('{');
    if (!isObject && !this.#takes('[')) {
      this.#skip(WORD);
      return this.#text.slice(start, this.#at);
    }
    if (depth >= DEPTH_MAX) throw new SyntaxError(`it is nested more than ${DEPTH_MAX} deep`);
    for (let count = 0; !this.#takes(isObject ? '}' : ']'); count++) {
      if (count) this.#need(',');
      let name = String(count);
      if (isObject) {
        this.#need('"');
        name = textOf(this.#string());
        this.#need(':');
      }
      each(name);
    }
    return this.#text[start];
  }

  end() {
    this.#skip(SPACE);
    if (this.#at < this.#text.length) throw new SyntaxError('something follows its end');
  }
}

/**
 * The text of a string, number or word that the scanner returned.
 * @param {string} written
 * @returns {string}
 */
export function textOf(written) {
  if (written[0] !== '"') return written;
  return written.includes('\\') ? JSON.parse(written).toWellFormed() : written.slice(1, -1);
}

/**
 * The names on a path such as `a.b` or `/a/b`; null if the text is no path.
 * @param {string} path
 */
export function parsePath(path) {
  if (!path.isWellFormed() || new TextEncoder().encode(path).length > 255) return null;
  if (!path.startsWith('/')) return path.split('.').every(Boolean) ? path.split('.') : null;
  return /~(?![01])/.test(path) ? null : path.slice(1).split('/').map((part) => part.replaceAll('~1', '/').replaceAll('~0', '~'));
}

/**
 * Milliseconds since 1970; null if the text has no time.
 * @param {string} text
 */
export function parseTime(text) {
  const found = TIME.exec(text);
  if (!found) return null;
  const [year, month, day, hour, minute, second, , , hours, minutes] = found.slice(1).map((digits) => Number(digits ?? 0));
  const date = new Date(Date.UTC(year, month - 1, day));
  if (year < 1970 || date.getUTCMonth() !== month - 1 || hour > 23 || minute > 59 || second > 60 || hours > 23 || minutes > 59) return null;
  const offset = (found[8] === '-' ? -1 : 1) * (hours * 60 + minutes), fraction = Number((found[7] ?? '').slice(0, 3).padEnd(3, '0'));
  const ms = date.getTime() + ((hour * 60 + minute - offset) * 60 + second) * 1000 + fraction;
  return ms < 0 ? null : ms;
}

/**
 * The field's text, and the time of the time field if it has one. Null if the value is not readable.
 * @param {Uint8Array} value
 * @param {string[]} field from `parsePath`
 * @param {string[] | null} [timeField]
 * @returns {{ text: string, timeMs: number | null } | null}
 */
export function readField(value, field, timeField) {
  /** @type {Map<string[] | null | undefined, string>} */
  const found = new Map();
  /** @type {(scanner: Scanner, depth: number, paths: string[][]) => void} */
  const follow = (scanner, depth, paths) => {
    /** @type {string[]} */
    const seen = [];
    const written = scanner.value(depth, (name) => {
      const onward = paths.filter((path) => path[depth] === name);
      if (seen.includes(name)) throw new SyntaxError('a name on the path is there twice');
      if (onward.length) seen.push(name);
      follow(scanner, depth + 1, onward);
    });
    for (const path of paths) if (path.length === depth) found.set(path, written);
  };
  try {
    const scanner = new Scanner(value);
    follow(scanner, 0, timeField ? [field, timeField] : [field]);
    scanner.end();
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
  const written = found.get(field) ?? 'null', time = found.get(timeField);
  if (['null', '{', '['].includes(written)) return null;
  return { text: textOf(written), timeMs: time?.[0] === '"' ? parseTime(textOf(time)) : null };
}

/**
 * The nanoseconds that an index cuts off an event's time; null if the time field has no readable time.
 * @param {Uint8Array} value
 * @param {string | null | undefined} timeField
 */
export function finerNs(value, timeField) {
  const path = timeField && parsePath(timeField);
  if (!path) return 0;
  const read = readField(value, path, path);
  return !read || read.timeMs === null ? null : Number((TIME.exec(read.text)?.[7] ?? '').padEnd(9, '0').slice(3, 9));
}
