// Verifies the evidence file of one key's history, by the rules of docs/format-search.md.
import { compareBytes, HISTORY, verifyAnswer } from "../answer.js";
import { provedErasure } from "../erasure.js";
import { Scanner, textOf } from "../field.js";
import { during, encode, fromBase64, need, parseReceipt, VerificationError, verifyCheckpoint, verifyConsistency, verifyReceipt } from "../verify.js";

/**
 * @typedef {ReturnType<typeof import("../verify.js").parseTrust>} Trust
 * @typedef {Awaited<ReturnType<typeof verifyCheckpoint>>} Checkpoint
 */

/** Stands at one line of a file, and verifies the checkpoints that it passes. */
class HistoryReader {
  number = 0;
  /** The JSON of each field that was not taken yet. @type {Map<string, string>} */
  fields = new Map();
  /** @type {Checkpoint | undefined} */
  current;
  /** @type {Checkpoint | undefined} */
  largest;

  /**
   * @param {Uint8Array} bytes
   * @param {Trust} trust
   */
  constructor(bytes, trust) {
    this.rest = compareBytes(bytes.subarray(0, 3), encode("\ufeff")) ? bytes : bytes.subarray(3);
    this.trust = trust;
  }
  readLine() {
    need(!this.fields.size, "evidence", "the line has an unknown field");
    this.number += 1;
    need(this.rest.length, "evidence", "the file is cut off");
    const end = this.rest.indexOf(10) + 1 || this.rest.length;
    during("evidence", () => {
      const scanner = new Scanner(this.rest.subarray(0, end));
      scanner.value(0, (name) => {
        need(!this.fields.has(name), "evidence", "it has a field twice");
        this.fields.set(name, scanner.value(1, () => need(false, "evidence", "it has a nested field")));
      });
      scanner.end();
    }, "the line");
    this.rest = this.rest.subarray(end);
  }
  /** @param {string} name */
  take(name, form = /^"/) {
    const json = this.fields.get(name) ?? "";
    need(form.test(json), "evidence", `here belongs a line with the field ${name}`);
    this.fields.delete(name);
    return textOf(json);
  }
  base64 = (/** @type {string} */ name) => during("evidence", () => fromBase64(this.take(name)), `the field ${name}`);
  bytes = (/** @type {string} */ name) => (this.fields.has(`${name}_base64`) ? this.base64(`${name}_base64`) : encode(this.take(name)));
  /** @param {string} name */
  proof(name) {
    const text = this.take(name);
    need(this.current && text.indexOf("\n\n") === text.length - 2, "evidence", "a proof follows a checkpoint, and ends with its empty line");
    return text + this.current.note;
  }
  /** Moves to the next line that is no checkpoint. */
  async next() {
    this.readLine();
    if (!this.fields.has("checkpoint")) return;
    const hashes = this.base64("consistency");
    const found = await verifyCheckpoint(this.take("checkpoint"), this.trust);
    const [old, newer] = [this.largest ?? found, found].sort((a, b) => a.size - b.size);
    need(hashes.length % 32 === 0 && found.size !== this.current?.size && old.origin === newer.origin, "evidence", "the checkpoint does not fit the one before it");
    verifyConsistency(old.size, old.rootHash, newer.size, newer.rootHash, Array.from({ length: hashes.length / 32 }, (_, at) => hashes.subarray(32 * at, 32 * at + 32)));
    Object.assign(this, { current: found, largest: newer });
    this.readLine();
    need(!this.fields.has("end"), "evidence", "a checkpoint has no proof");
  }
}

/**
 * Verifies the line of a version that a page names. True if its value is erased or lost.
 * @param {HistoryReader} file
 * @param {{key: Uint8Array, index: number, kind: string}} version
 */
async function verifyVersion(file, { key, index, kind }) {
  const isErased = file.fields.has("erased");
  const receipt = file.proof(isErased ? "erased" : "entry");
  const value = isErased ? undefined : file.bytes("value");
  const found = await verifyReceipt(receipt, file.trust, { value: kind === "delete" && !value?.length ? undefined : value });
  need(found.index === index && found.kind === kind && !compareBytes(found.key, key), "evidence", "a line is missing, repeated or moved");
  if (!isErased) return false;
  need(kind === "put" && !parseReceipt(receipt).opening, "evidence", "an erased version must be a redacted put");
  await provedErasure(file.proof("erasure"), file.trust, found, "evidence");
  return true;
}

/**
 * An error has the number of its `line`.
 * @param {Uint8Array} bytes
 * @param {Trust} trust
 */
export async function verifyHistory(bytes, trust) {
  const file = new HistoryReader(bytes, trust);
  try {
    file.readLine();
    file.take("scribe_evidence", /^1$/);
    file.take("proves", /^"history"$/);
    const proved = { key: file.bytes("key"), hasValues: file.take("values", /^(true|false)$/) === "true", at: 0, versions: 0, erased: 0 };
    await file.next();
    // Each page ends where the one before it began.
    for (let at, reach = 0; at !== 0;) {
      /** @type {Awaited<ReturnType<typeof verifyAnswer>>} */
      const page = await verifyAnswer(file.proof("answer"), trust, { claim: HISTORY, key: proved.key }, { at, mayEndEarly: true });
      proved.at ||= page.at;
      proved.versions += page.versions.length;
      at = page.since;
      reach ||= page.at;
      if (page.treeSize - 1 === reach) reach += 1;
      for (const version of proved.hasValues ? page.versions.toReversed() : []) {
        await file.next();
        if (await verifyVersion(file, version)) proved.erased += 1;
      }
      for (await file.next(); file.fields.has("state"); await file.next()) {
        const receipt = file.proof("state");
        const { index } = await verifyReceipt(receipt, trust);
        need([4, 9].includes(parseReceipt(receipt).leaf.subtype) && index === reach, "evidence", "it is not the state entry that follows directly");
        reach += 1;
      }
    }
    file.take("end", /^true$/);
    need(file.largest && !file.fields.size && file.rest.every((byte) => byte === 10 || byte === 13), "evidence", "something follows the end");
    return { ...proved, checkpoint: file.largest };
  } catch (error) {
    throw error instanceof VerificationError ? Object.assign(error, { line: file.number }) : error;
  }
}
