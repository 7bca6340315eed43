// Reads a ledger that lies beside this page as files (`scribe export --tiles`), and proves entries from its tiles.
import { BASE } from "./api.js";
import { concat, encode, node, parseLeaf, sha256, toBase64, toHex } from "../verify.js";

export const WIDTH = 256;
const place = (number) => {
  const digits = String(number).padStart(Math.ceil(String(number).length / 3) * 3, "0").match(/.../g);
  return digits.map((group, at) => (at < digits.length - 1 ? `x${group}` : group)).join("/");
};
/** File `number` of a kind whose list has `length` items: the last one is narrower, and named after its width. */
function pathOf(kind, number, length) {
  const width = Math.min(WIDTH, length - number * WIDTH);
  return `${kind}/${place(number)}${width < WIDTH ? `.p/${width}` : ""}`;
}
export const bundlePath = (number, size) => pathOf("tile/entries", number, size);
export function recordsOf(bytes, lengthBytes) {
  const view = new DataView(bytes.buffer);
  const found = [];
  for (let at = 0; at < bytes.length;) {
    const length = lengthBytes === 2 ? view.getUint16(at) : view.getUint32(at);
    found.push(bytes.subarray(at + lengthBytes, at += lengthBytes + length));
  }
  return found;
}
async function file(path) {
  const response = await fetch(new URL(path, BASE));
  if (!response.ok) throw new Error(`${path} is not there (status ${response.status})`);
  return response;
}
export const readCheckpoint = async () => (await file("checkpoint")).text();

/** The largest power of two below `length`. */
const half = (length) => (length > 2 ? 2 * half(Math.ceil(length / 2)) : 1);

/** The ledger's verifier key, as its own second entry announces it. */
export function announcedKey(origin, leaves) {
  const leaf = leaves.map((bytes) => parseLeaf(bytes)).find((found) => found?.kind === "system" && found.subtype === 2);
  if (!leaf || leaf.body.length !== 33) return null;
  const id = sha256(concat(encode(`${origin}\n`), leaf.body)).subarray(0, 4);
  return `${origin}+${toHex(id)}+${toBase64(leaf.body)}`;
}

export class Tiles {
  constructor(size) {
    this.size = size;
    this.files = new Map();
  }
  read(kind, number, length) {
    const path = pathOf(kind, number, length);
    if (!this.files.has(path)) this.files.set(path, file(path).then(async (response) => new Uint8Array(await response.arrayBuffer())));
    return this.files.get(path);
  }
  async records(kind, number, lengthBytes) {
    return recordsOf(await this.read(kind, number, this.size), lengthBytes);
  }
  leaves(number) {
    return this.records("tile/entries", number, 2);
  }
  /** What opens an entry's commitment, if it was exported. */
  async opening(index) {
    const record = (await this.records("openings", Math.floor(index / WIDTH), 4))[index % WIDTH];
    if (!record?.length) return null;
    const end = 18 + (record[16] << 8 | record[17]);
    return { salt: record.slice(0, 16), metadata: record.slice(18, end), value: record.slice(end) };
  }

  async hash(begin, end) {
    const length = end - begin;
    const height = Math.round(Math.log2(length));
    if (2 ** height === length && begin % length === 0) {
      const [level, inside] = [Math.floor(height / 8), height % 8];
      const first = (begin / length) * 2 ** inside;
      const tile = await this.read(`tile/${level}`, Math.floor(first / WIDTH), Math.floor(this.size / WIDTH ** level));
      let row = Array.from({ length: 2 ** inside }, (_, at) => tile.subarray((first % WIDTH + at) * 32, (first % WIDTH + at + 1) * 32));
      while (row.length > 1) row = row.filter((_, at) => at % 2 === 0).map((left, at) => node(left, row[2 * at + 1]));
      return row[0];
    }
    const middle = begin + half(length);
    return node(await this.hash(begin, middle), await this.hash(middle, end));
  }
  /** The hashes that lead from one leaf to the root, nearest first. */
  async proof(index, begin = 0, end = this.size) {
    if (end - begin === 1) return [];
    const middle = begin + half(end - begin);
    return index < middle ? [...await this.proof(index, begin, middle), await this.hash(middle, end)]
      : [...await this.proof(index, middle, end), await this.hash(begin, middle)];
  }
}
