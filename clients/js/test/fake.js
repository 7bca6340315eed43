// A small ledger of its own, with its own keys, that can be told to lie. It stands beside the real node, never for it.
import { createServer } from 'node:http';
import { webcrypto } from 'node:crypto';
import { commitment, concat, sha256, toBase64, toHex } from '../src/verify.js';

const encode = (text) => new TextEncoder().encode(text);
const number = (value, width) => Uint8Array.from(BigInt(value).toString(16).padStart(2 * width, '0').match(/../g), (byte) => parseInt(byte, 16));
const sized = (bytes, width) => concat(number(bytes.length, width), bytes);

// RFC 6962, 2.1, as it is written there.
const split = (count) => 2 ** Math.ceil(Math.log2(count) - 1);
export const root = (hashes) => hashes.length === 0 ? sha256([]) : hashes.length === 1 ? hashes[0]
  : sha256(concat([1], root(hashes.slice(0, split(hashes.length))), root(hashes.slice(split(hashes.length)))));
export function inclusion(at, hashes) {
  if (hashes.length === 1) return [];
  const k = split(hashes.length), [left, right] = [hashes.slice(0, k), hashes.slice(k)];
  return at < k ? [...inclusion(at, left), root(right)] : [...inclusion(at - k, right), root(left)];
}
function consistency(old, hashes, whole = true) {
  if (old === hashes.length) return whole ? [] : [root(hashes)];
  const k = split(hashes.length), [left, right] = [hashes.slice(0, k), hashes.slice(k)];
  return old <= k ? [...consistency(old, left, whole), root(right)] : [...consistency(old - k, right, false), root(left)];
}

export class FakeLedger {
  entries = [];
  requests = [];
  /** Whether it sends the proof that `Scribe-Prove` asks for. */
  proves = false;
  /** Changes an answer `{status, headers, body}`, or takes the connection over if it returns null. */
  lie = (answer) => answer;

  static async start(origin = 'example.com/fake') {
    const ledger = new FakeLedger();
    ledger.keys = await webcrypto.subtle.generateKey('Ed25519', false, ['sign', 'verify']);
    const raw = concat([1], new Uint8Array(await webcrypto.subtle.exportKey('raw', ledger.keys.publicKey)));
    ledger.origin = origin;
    ledger.id = sha256(concat(encode(`${origin}\n`), raw)).subarray(0, 4);
    ledger.vkey = `${origin}+${toHex(ledger.id)}+${toBase64(raw)}`;
    ledger.server = createServer((request, response) => ledger.#serve(request, response));
    await new Promise((done) => ledger.server.listen(0, '127.0.0.1', done));
    ledger.url = `http://127.0.0.1:${ledger.server.address().port}`;
    return ledger;
  }

  stop() {
    this.server.closeAllConnections();
    return new Promise((done) => this.server.close(done));
  }

  append(key, value, contentType = '') {
    const salt = new Uint8Array(16).fill(7), metadata = concat(sized(encode(contentType), 1), [0]);
    const kind = value === null ? 2 : 1, time = 1_800_000_000_000 + this.entries.length;
    const leaf = concat([1, kind, 0, 0], number(time, 8), [0, 0, 0, 1], new Uint8Array(8).fill(255),
      commitment(salt, metadata, value ?? []), sized(key, 2), [0, 0, 0]);
    this.entries.push({ key, value, contentType, time, kind, leaf, salt, metadata, hash: sha256(concat([0], leaf)) });
    return this.entries.length - 1;
  }

  hashes(size = this.entries.length) {
    return this.entries.slice(0, size).map(({ hash }) => hash);
  }

  async sign(text) {
    const signature = new Uint8Array(await webcrypto.subtle.sign('Ed25519', this.keys.privateKey, encode(text)));
    return `${text}\n\u2014 ${this.origin} ${toBase64(concat(this.id, signature))}\n`;
  }

  checkpoint(size = this.entries.length) {
    return this.sign(`${this.origin}\n${size}\n${toBase64(root(this.hashes(size)))}\n`);
  }

  async receipt(index, size = this.entries.length) {
    const { leaf, salt, metadata } = this.entries[index];
    const extra = toBase64(concat([1], sized(leaf, 2), salt, sized(metadata, 2)));
    const proof = inclusion(index, this.hashes(size)).map((hash) => `${toBase64(hash)}\n`).join('');
    return `c2sp.org/tlog-proof@v1\nextra ${extra}\nindex ${index}\n${proof}\n${await this.checkpoint(size)}`;
  }

  event(index) {
    const { key, value, hash } = this.entries[index];
    const data = { index, kind: value ? 'put' : 'delete', key: new TextDecoder().decode(key), value: value ? new TextDecoder().decode(value) : undefined };
    return `id: ${index}-${toHex(hash).slice(0, 16)}\nevent: entry\ndata: ${JSON.stringify(data)}\n\n`;
  }

  async #proof(index, pinned) {
    if (!this.proves || pinned === undefined) return undefined;
    const [old, size] = [Number(pinned), this.entries.length];
    const link = old && old < size ? { old_size: old, new_size: size, hashes: consistency(old, this.hashes()).map(toHex) } : undefined;
    return { receipts: [await this.receipt(index)], consistency: link };
  }

  async #serve(request, response) {
    const pieces = [];
    for await (const piece of request) pieces.push(piece);
    const url = new URL(request.url, this.url), body = Buffer.concat(pieces);
    const call = { method: request.method, path: url.pathname, query: url.searchParams, headers: request.headers, body, response };
    this.requests.push(call);
    const answer = await this.lie(await this.#answer(call), call);
    if (answer) response.writeHead(answer.status ?? 200, answer.headers).end(typeof answer.body === 'object' && !Buffer.isBuffer(answer.body) ? JSON.stringify(answer.body) : answer.body);
  }

  async #answer({ method, path, query, headers, body }) {
    if (path === '/v1/ledger' || path === '/v1/keys') return { body: { verifier_keys: [this.vkey], tree_size: this.entries.length } };
    if (path === '/checkpoint') return { body: await this.checkpoint() };
    if (path === '/v1/watch') return { body: this.entries.map((_, index) => this.event(index)).slice(Number(query.get('from'))).join('') };
    if (path === '/v1/proofs/consistency') {
      const [old, size] = [Number(query.get('old')), Number(query.get('new'))];
      return { body: { hashes: consistency(old, this.hashes(size)).map(toHex) } };
    }
    if (path === '/v1/entries' && this.upload) {
      const results = this.upload(String(body).trim().split('\n').map((line) => JSON.parse(line)));
      return { body: [...results, { done: true }].map((result) => `${JSON.stringify(result)}\n`).join('') };
    }
    if (path === '/v1/receipts') {
      const { entries } = JSON.parse(body);
      return { body: { receipts: await Promise.all(entries.map(async ({ index }) => ({ receipt: await this.receipt(index) }))) } };
    }
    const key = encode(decodeURIComponent(path.slice('/v1/keys/'.length)));
    if (method === 'PUT' || method === 'DELETE') {
      const index = this.append(key, method === 'PUT' ? new Uint8Array(body) : null, headers['content-type']);
      const proof = await this.#proof(index, headers['scribe-prove']);
      return { status: 201, body: { index, proof, timestamp_ms: this.entries[index].time, leaf_hash: toHex(this.entries[index].hash) } };
    }
    const index = query.has('index') ? Number(query.get('index')) : this.entries.findLastIndex((entry) => toHex(entry.key) === toHex(key));
    const entry = this.entries[index];
    if (!entry?.value) return problem(404, 'not_found');
    const proof = Buffer.from(JSON.stringify(await this.#proof(index, headers['scribe-prove'])) ?? '');
    const length = proof.length ? { 'scribe-proof-length': proof.length } : {};
    return { headers: { 'scribe-index': index, 'scribe-timestamp': entry.time, ...length }, body: Buffer.concat([proof, entry.value]) };
  }
}

export const problem = (status, code, more = {}) => ({
  status, headers: { 'content-type': 'application/problem+json' },
  body: { type: `urn:scribe-ledger:problem:${code}`, title: code, status, code, ...more },
});
