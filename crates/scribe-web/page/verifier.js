// Calls the verifier: the WebAssembly module that is built from crates/scribe-web/src.
import { unpackedPieces } from "./packed.js";

/** crates/scribe-web/src/check.rs, `Input` */
export const RECEIPT = 0, TRUST = 1, KEY = 2, PIECE = 3, MAY_LACK = 4, ERASURES = 5, SEARCH = 6, COLUMNS = 7;
export const PIECE_BYTES = 1024 * 1024;

/** @typedef {{ok: boolean, results?: string, csv?: string | null, sha256?: string}} Answer the members that this file reads */

export const encode = (/** @type {string} */ text) => new TextEncoder().encode(text);

/** A file is no longer what it was when the page first read it. */
export class ChangedFileError extends Error {}
/** The reader has changed an input, so the work in progress is about something else. */
export class OutdatedError extends Error {}

/** The SHA-256 hash of each file, from its first reading. @type {WeakMap<Blob, string>} */
const digests = new WeakMap();

/** One instance of the module. It reads one file at a time, and shares nothing with another instance. */
export class Verifier {
  /** @param {WebAssembly.Instance} instance */
  constructor({ exports }) {
    this.functions = /** @type {Record<string, (...numbers: number[]) => number>} */ (exports);
    this.memory = /** @type {WebAssembly.Memory} */ (exports.memory);
  }

  /** False if the input is too long. @param {number} input @param {Uint8Array} bytes */
  put(input, bytes) {
    const place = this.functions.reserve(input, bytes.length) >>> 0;
    if (place !== 0) new Uint8Array(this.memory.buffer, place, bytes.length).set(bytes);
    return place !== 0;
  }
  /** @param {string} name @param {number[]} numbers @returns {Answer} */
  call(name, ...numbers) {
    this.functions[name](...numbers);
    const place = this.functions.answer() >>> 0;
    return JSON.parse(new TextDecoder().decode(new Uint8Array(this.memory.buffer, place, this.functions.answer_length())));
  }

  /**
   * Passes the stored bytes of a file to the function `name`. `onPiece` receives the share that is read, and may throw.
   * @param {Blob} file @param {string} name @param {(share: number) => void} onPiece
   */
  async feed(file, name, onPiece) {
    let found;
    for (let place = 0; place < file.size; place += PIECE_BYTES) {
      const piece = new Uint8Array(await file.slice(place, place + PIECE_BYTES).arrayBuffer());
      onPiece(place / file.size);
      this.put(PIECE, piece);
      found = this.call(name);
    }
    return found;
  }

  /**
   * The hash that `sha256sum` prints. A browser reads a file from disk each time, so this also detects a change since the first time.
   * @param {Blob} file @param {(share: number) => void} onPiece
   */
  async digest(file, onPiece) {
    const empty = this.call("digest_begin"), { sha256 = "" } = await this.feed(file, "digest_piece", onPiece) ?? empty;
    if ((digests.get(file) ?? sha256) !== sha256) throw new ChangedFileError();
    digests.set(file, sha256);
    return sha256;
  }

  /**
   * Verifies an evidence file or a file of erasures, and returns the last answer. `table` receives the parts of the CSV file.
   * @param {Blob} file @param {boolean} hasKey @param {(share: number) => void} onPiece @param {Blob[]} [table]
   */
  async readEvidence(file, hasKey, onPiece, table) {
    const step = (/** @type {string} */ name, flag = false) => {
      const found = this.call(name, Number(flag));
      if (found.csv) table?.push(new Blob([found.csv]));
      return found;
    };
    let found = step("evidence_begin", Boolean(table));
    if (!found.ok) return found;
    for await (const [piece, share] of unpackedPieces(file, PIECE_BYTES)) {
      onPiece(share);
      this.put(PIECE, piece);
      found = step("evidence_piece");
      if (!found.ok) return found;
    }
    onPiece(1);
    return step("evidence_end", hasKey);
  }
}

/** Whether a browser could not read a file again, or read other bytes. @param {unknown} error */
export const isChangedOnDisk = (error) => error instanceof ChangedFileError
  || error instanceof DOMException && ["NotReadableError", "NotFoundError", "AbortError"].includes(error.name);
