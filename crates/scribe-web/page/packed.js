// Undoes what happens to a file on its way: gzip, and the text forms of Windows. Other forms are only recognised.

const PACKED = { gzip: /^1f8b/, zip: /^504b(0304|0506)/, zstd: /^28b52ffd/, xz: /^fd377a585a/, bzip2: /^425a683.3141/,
  "7z": /^377abcaf271c/, rar: /^526172211a07/, tar: /^.{514}7573746172(00|202000)/ };
// A browser unpacks a step at once, to up to 1,000 times its size.
const GZIP_STEP_BYTES = 32 * 1024;

export class UnpackError extends Error {}

/** Whether the bytes begin with the byte order mark of UTF-16. */
const isWide = (/** @type {Uint8Array} */ bytes) => bytes[0] + bytes[1] === 0xff + 0xfe;
const wideEncoding = (/** @type {Uint8Array} */ bytes) => (bytes[0] === 0xff ? "utf-16le" : "utf-16be");

/**
 * The name of the file's packed form, if it has one.
 * @param {Blob} file
 */
export async function packing(file) {
  const start = new Uint8Array(await file.slice(0, 265).arrayBuffer());
  const hex = Array.from(start, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return Object.entries(PACKED).find(([, mark]) => mark.test(hex))?.[0];
}

/**
 * Yields the content in pieces of at most `longest` bytes, each with the share of the file that is read.
 * @param {Blob} file
 * @param {number} longest
 * @returns {AsyncGenerator<[Uint8Array, number]>}
 */
export async function* unpackedPieces(file, longest) {
  const isGzip = await packing(file) === "gzip", mark = new Uint8Array(await file.slice(0, 2).arrayBuffer());
  let place = 0;
  const stored = new ReadableStream({
    async pull(stream) {
      if (place === file.size) return stream.close();
      const step = file.slice(place, place + (isGzip ? GZIP_STEP_BYTES : longest));
      place += step.size;
      return stream.enqueue(new Uint8Array(await step.arrayBuffer()));
    },
  }, { highWaterMark: 0 });
  try {
    const text = isWide(mark) ? stored.pipeThrough(new TextDecoderStream(wideEncoding(mark))).pipeThrough(new TextEncoderStream()) : stored;
    const reader = (isGzip ? stored.pipeThrough(new DecompressionStream("gzip")) : text).getReader();
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      for (let from = 0; from < next.value.length; from += longest) yield [next.value.subarray(from, from + longest), place / file.size];
    }
  } catch (error) {
    // A file that cannot be read is not thereby damaged.
    throw isGzip && !(error instanceof DOMException) ? new UnpackError(String(error)) : error;
  }
}

/**
 * The start of the content as text: about `length` bytes, or as many as can be unpacked.
 * @param {Blob} file
 * @param {number} length
 */
export async function unpackedStart(file, length) {
  let text = "";
  try {
    for await (const [piece] of unpackedPieces(file, length)) {
      text += new TextDecoder().decode(piece);
      if (text.length >= length) break;
    }
  } catch (error) {
    if (!(error instanceof UnpackError)) throw error;
  }
  return text;
}

/**
 * A key, policy or receipt without what Windows and mail add: UTF-16, a byte order mark and CRLF.
 * @param {Uint8Array | null} bytes
 */
export function plainText(bytes) {
  if (!bytes) return null;
  const encoding = isWide(bytes) ? wideEncoding(bytes) : "utf-8";
  try {
    return new TextEncoder().encode(new TextDecoder(encoding, { fatal: true }).decode(bytes).replaceAll("\r\n", "\n"));
  } catch {
    // The verifier says which byte is no text.
    return bytes;
  }
}
