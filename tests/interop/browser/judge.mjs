#!/usr/bin/env node
// A judge of evidence files for tests/interop/differ, with the verifier of a built page: judge.mjs PAGE
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

const TRUST = 1, PIECE = 3, PIECE_BYTES = 4096;
const [, encoded] = /id="verifier"[^>]*>([^<]*)/.exec(readFileSync(process.argv[2], "utf8")) ?? [];
const { exports } = (await WebAssembly.instantiate(Buffer.from(encoded ?? "", "base64"), {})).instance;
const functions = /** @type {Record<string, (...numbers: number[]) => number>} */ (exports);
const memory = /** @type {WebAssembly.Memory} */ (exports.memory);

/** @param {number} input @param {Uint8Array} bytes */
function put(input, bytes) {
  const place = functions.reserve(input, bytes.length) >>> 0;
  new Uint8Array(memory.buffer, place, bytes.length).set(bytes);
}

/** @param {string} name */
function call(name) {
  functions[name](0);
  return JSON.parse(Buffer.from(memory.buffer, functions.answer() >>> 0, functions.answer_length()).toString());
}

let trusted = "";
for await (const line of createInterface({ input: process.stdin })) {
  const { evidence, trust } = JSON.parse(line), file = Buffer.from(evidence, "base64");
  if (trust !== trusted) {
    put(TRUST, Buffer.from(trusted = trust, "base64"));
    call("read_trust");
  }
  let found = call("evidence_begin");
  for (let place = 0; found.ok && place < file.length; place += PIECE_BYTES) {
    put(PIECE, file.subarray(place, place + PIECE_BYTES));
    found = call("evidence_piece");
  }
  const { ok, step, at, reach, search, rows = [] } = found.ok ? call("evidence_end") : found;
  const inFileOrder = /** @type {{number: string, index: string}[]} */ (rows).toSorted((a, b) => Number(a.number) - Number(b.number));
  const indexes = inFileOrder.map((row) => row.index).join() || "-";
  console.log(ok ? `valid ${at} ${reach} ${search?.unreadable ?? 0} ${search?.erased ?? 0} ${indexes}` : step);
}
