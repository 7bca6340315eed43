// Requests to a ledger's nodes: what an answer means, and when a request is sent again (RETRY-1 to RETRY-4).
import { checkedToken } from './credential.js';
import { onAbort } from './ending.js';
import { InvalidArgument, OutcomeUnknown, parse, Refused, show, UnexpectedAnswer, Unreachable } from './errors.js';
import { concat } from './verify.js';

const MIB = 1024 * 1024;
const PROBLEM = 'urn:scribe-ledger:problem:';
const ENDS_UPLOAD = ['disk_full', 'internal', 'malformed_line', 'not_leader', 'rate_limited', 'unauthorized', 'unavailable',
  'unknown_outcome'];

/** What a refusal means. A code that this version does not know is judged by its status. */
export function judge({ status, code, fromNode }) {
  const harmless = fromNode ? status < 500 || status === 503 || ['disk_full', 'not_supported'].includes(code)
    // A proxy that finds a request too large does not pass it on. For another reason it may have done so.
    : [411, 413, 414, 431].includes(status);
  return {
    retryable: [408, 429, 502, 503, 504].includes(status),
    elsewhere: [502, 503, 504].includes(status) && code !== 'not_published' && code !== 'overloaded',
    // No attempt under this idempotency key will be appended, not even one that is still on its way.
    forGood: code === 'condition_failed' || code === 'erased' || code === 'idempotency_mismatch',
    effect: code === 'not_published' ? 'appended' : harmless ? 'none' : 'unknown',
    endsUpload: ENDS_UPLOAD.includes(code),
  };
}

/** A failed attempt: the error, and what it means. */
export class Failure extends Error {
  constructor(error, meaning) {
    super(error.message);
    Object.assign(this, { retryable: false, elsewhere: false, forGood: false, effect: 'unknown', afterMs: 0 }, meaning, { error });
  }
}

/** The failure that a problem (RFC 9457) of a node describes, or any other answer with this status. */
export function refusal(problem, status = problem.status, retryAfter = null) {
  const fromNode = typeof problem?.type === 'string' && problem.type.startsWith(PROBLEM);
  const code = fromNode ? show(problem.code) : `status_${status}`;
  const text = typeof problem === 'string' ? problem : JSON.stringify(problem);
  const detail = show(fromNode ? problem.detail ?? problem.title : text || 'an answer without text');
  const hint = fromNode ? problem.hint && show(problem.hint) : 'no ledger node says this: check the address, and any proxy';
  const fields = { code, status, detail, hint, currentIndex: fromNode ? problem.current_index : undefined };
  if (fromNode && typeof problem.request_id === "string") fields.requestId = problem.request_id;
  if (fromNode && Number.isSafeInteger(problem.operation)) fields.operation = problem.operation;
  if (fromNode && Array.isArray(problem.filter_at)) fields.filterAt = problem.filter_at;
  if (code === 'erased') Object.assign(fields, { index: problem.index, erasedBy: problem.erased_by, lost: problem.lost === true });
  const afterMs = problem?.retry_after_ms ?? (Number(retryAfter) * 1000 || 0);
  const error = new Refused(`${code}: ${detail}${hint ? `; hint: ${hint}` : ''}`, fields);
  return new Failure(error, { ...judge({ status, code, fromNode }), afterMs });
}

export const isMissing = (error) => error instanceof Refused && ['not_found', 'deleted'].includes(error.code);

/** A program takes `not_found` for "no such key". Where a proof was asked for, the node's word must not say that. */
export const notMissing = (error) => isMissing(error) ? new UnexpectedAnswer(`the node does not have what it must have: ${error.message}`) : error;

/** Refusals that a node also gives because it is behind. The other nodes are asked, too. */
export const DOUBTED = ['unauthorized', 'forbidden'];

/** The errors of reads whose attempts only the deadline has ended. */
export const PASSING = new WeakSet();

const NOTHING_SENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|EHOSTUNREACH|ENETUNREACH|UND_ERR_CONNECT_TIMEOUT)$/;
const CERTIFICATE = /CERT|SELF_SIGNED|SIGNATURE/;
const HINTS = [
  [/SELF_SIGNED|UNABLE_TO/, '; hint: the address that `scribe access add NAME --url` prints names the CA. Node also takes a CA from the file '
    + 'in NODE_EXTRA_CA_CERTS'],
  [/WRONG_VERSION_NUMBER/, '; hint: use http:// in the address, this port does not speak TLS'],
];

function broken(error, timedOut) {
  const cause = error.cause?.errors?.[0] ?? error.cause ?? error, code = String(cause.code);
  const certificate = CERTIFICATE.test(code);
  const [, hint = ''] = HINTS.find(([codes]) => codes.test(code)) ?? [];
  const text = timedOut ? 'the node did not answer in time' : `the node cannot be reached: ${show(cause.message || code)}${hint}`;
  const effect = !timedOut && (certificate || NOTHING_SENT.test(code)) ? 'none' : 'unknown';
  return new Failure(new Unreachable(text), { retryable: true, elsewhere: true, effect, timedOut, certificate });
}

/** Whether a token may go there: encrypted, or to this machine. */
export const keepsSecrets = (url) => url.startsWith('https:') || /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(new URL(url).hostname);

/** A node's address, which may hold a token and the fingerprint of its CA. No error repeats the text. */
export function parseAddress(text, token) {
  const form = 'an address is https://[TOKEN@]host[:port][/#ca=FINGERPRINT] or http://host[:port]';
  const refuse = (why) => new InvalidArgument(`${form}: ${why}`);
  if (!URL.canParse(text)) throw refuse('this text is none');
  const url = new URL(text), ca = url.hash.slice(4);
  if (!/^https?:$/.test(url.protocol) || url.search || url.password) throw refuse('it has another protocol, a query or a password');
  if (url.hash && !/^#ca=[0-9a-f]{64}$/.test(url.hash)) throw refuse('behind # stands ca= and 64 hexadecimal digits');
  if (ca && url.protocol === 'http:') throw refuse('a CA is for https only');
  if (url.username && !/^scribe_[0-9A-Za-z]{38}$/.test(url.username)) throw new InvalidArgument('a token is scribe_ and 38 letters and digits; the text given is not');
  token = url.username || token && String(token).trim() && checkedToken(token);
  if (token && !keepsSecrets(url.origin)) throw refuse('a token is sent over https only');
  return { url: url.origin + url.pathname.replace(/\/+$/, ''), token, ca };
}

/** How long to wait after this many failures in a row. Clients that were refused together do not return together. */
export const backoffMs = (failures) => 100 * 2 ** Math.min(failures - 1, 2) * (1 + Math.random() / 4);

/** An open answer: its head, and the pieces of its body. */
class Answer {
  constructor(response, abort, release) {
    Object.assign(this, { status: response.status, headers: response.headers, response, abort, release });
  }

  /** Fails if no piece comes for `idleMs`. Closes the connection if the reader stops early. */
  async *pieces(idleMs = 30_000) {
    const reader = this.response.body?.getReader();
    let timer, ended = !reader;
    try {
      while (!ended) {
        timer = setTimeout(() => this.abort.abort(), idleMs);
        const { done, value } = await reader.read();
        clearTimeout(timer);
        ended = done;
        if (!done) yield value;
      }
    } catch (error) {
      throw broken(error, this.abort.signal.aborted);
    } finally {
      clearTimeout(timer);
      this.release();
      if (!ended) this.abort.abort();
    }
  }

  async bytes(lengthMax = 48 * MIB) {
    const pieces = [];
    let length = 0;
    for await (const piece of this.pieces()) {
      length += piece.length;
      if (length > lengthMax) throw new UnexpectedAnswer(`an answer may have ${lengthMax} bytes, this one has more`);
      pieces.push(piece);
    }
    return concat(...pieces);
  }

  async text(lengthMax) {
    return new TextDecoder().decode(await this.bytes(lengthMax));
  }

  async json() {
    return parse(await this.text());
  }
}

export class Requests {
  #shared; #signals;

  constructor(nodes, deadlineMs, shared = { current: 0, archived: 0, first: new Set(), closing: new AbortController() }, signals = [shared.closing.signal]) {
    Object.assign(this, { nodes, deadlineMs });
    this.#shared = shared;
    this.#signals = signals;
  }

  /** The same nodes, for a call that also ends when one of these signals is aborted. */
  until(...signals) {
    const given = signals.filter((signal) => signal !== undefined && signal !== null);
    if (given.some((signal) => typeof signal.addEventListener !== 'function')) throw new InvalidArgument('signal must be an AbortSignal');
    return new Requests(this.nodes, this.deadlineMs, this.#shared, [...this.#signals, ...given]);
  }

  /** The entries that the ledger's archive holds, as the last response says. */
  get archived() {
    return this.#shared.archived;
  }

  /** Ends all calls, now and later. */
  close() {
    this.#shared.closing.abort(new Error('the client was closed'));
  }

  /** The error for a call that its caller has ended; undefined while it runs. */
  get ended() {
    const signal = this.#signals.find(({ aborted }) => aborted);
    return signal && new Unreachable(`ended by the caller: ${show(signal.reason?.message ?? signal.reason)}`, { cause: signal.reason });
  }

  /** Waits for a promise, unless the caller ends the call first. */
  wait(promise) {
    let release;
    return new Promise((done, fail) => {
      release = onAbort(this.#signals, () => fail(this.ended));
      promise.then(done, fail);
    }).finally(release);
  }

  /** Returns early if the caller ends the call. */
  async pause(ms) {
    let timer;
    await this.wait(new Promise((done) => timer = setTimeout(done, ms))).catch(() => clearTimeout(timer));
  }

  /** All nodes have the same one, or none. */
  get tokenFile() {
    return this.nodes[0].tokenFile;
  }

  get current() {
    return this.#shared.current;
  }

  /**
   * Moves on to the next node. Of several requests that failed here, only the first does. Until this address answers well
   * again, each request closes its connection: behind a balancer, a new one leads to another node.
   */
  leave(at) {
    this.nodes[at].failed = true;
    if (this.#shared.current === at) this.#shared.current = (at + 1) % this.nodes.length;
  }

  /**
   * Sends a request until it succeeds or must not be repeated, and returns what `read` makes of the answer. `body` may be
   * a function, which is called for each attempt. A write has an idempotency key, so it can be repeated at any node.
   * `missing` says what `not_found` means: a wrong answer, unless it is `possible`, or the node will have it `soon`.
   */
  async call(path, options = {}) {
    if (this.#shared.first.size) await this.wait(Promise.allSettled(this.#shared.first));
    return this.#retry(path, options);
  }

  /** As `call`, and later calls wait for it. One that overtook the beginning of a watch could read or write what the watch then misses. */
  callFirst(path, options) {
    const { first } = this.#shared, answer = this.#retry(path, options).finally(() => first.delete(answer));
    first.add(answer);
    return answer;
  }

  async #retry(path, { idempotencyKey, read = (answer) => answer.json(), missing, doubted = DOUBTED, ...request } = {}) {
    const end = Date.now() + this.deadlineMs, doubters = new Set();
    let rounds = 0, asked = 0, late = this.deadlineMs > 0, unknown = false, appended, mayRenew = true;
    const { tokenFile } = this;
    for (;;) {
      if (tokenFile?.isDue) await tokenFile.readAgain();
      const at = this.current, token = tokenFile?.token ?? this.nodes[at].token;
      let failure;
      try {
        if (this.ended) throw new Failure(this.ended, { effect: 'none' });
        return await this.#attempt(at, token, path, request, read);
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        failure = this.ended && error.error instanceof Unreachable ? new Failure(this.ended, { effect: error.effect }) : error;
      }
      if (tokenFile && mayRenew && failure.error.code === 'unauthorized' && await tokenFile.readAgain() !== token) {
        mayRenew = false;
        continue;
      }
      if (!idempotencyKey && missing !== 'possible' && isMissing(failure.error)) {
        failure = new Failure(notMissing(failure.error), { retryable: missing === 'soon', elsewhere: missing === 'soon' });
      }
      if (failure.elsewhere) this.leave(at);
      unknown ||= failure.effect === 'unknown';
      if (failure.effect === 'appended') appended = failure.error;
      if (doubted.includes(failure.error.code)) {
        const isFirst = !doubters.has(at), areOthers = doubters.add(at).size < this.nodes.length;
        if (isFirst && areOthers && this.deadlineMs > 0) {
          this.leave(at);
          continue;
        }
        if (failure.error.code === 'future' && areOthers) {
          const behind = new Unreachable(`one node is behind what this client has verified, and no other answers: ${failure.message}`);
          PASSING.add(behind);
          throw behind;
        }
      }
      if (failure.retryable && !(failure.certificate && this.nodes.length === 1)) {
        PASSING.add(failure.error);
        if (failure.elsewhere && ++asked < this.nodes.length) {
          if (Date.now() < end) continue;
          // A node that never answered used up the time: one other node is still asked.
          if (failure.timedOut && late) {
            late = false;
            continue;
          }
        } else {
          asked = 0;
          const pause = Math.max(backoffMs(++rounds), failure.afterMs);
          if (Date.now() + pause <= end) {
            await this.pause(pause);
            continue;
          }
        }
      }
      if (!idempotencyKey) throw failure.error;
      if (appended) throw appended;
      if (!unknown || failure.forGood) throw failure.error;
      const message = `the write may be in the ledger, or not: ${failure.message}`;
      throw new OutcomeUnknown(message, { idempotencyKey, cause: failure.error });
    }
  }

  async #attempt(at, token, path, { method = 'GET', headers, body }, read) {
    const { url, principal, failed, witnessed, fetch = globalThis.fetch } = this.nodes[at];
    const bytes = typeof body === 'function' ? body() : body, abort = new AbortController();
    const timer = setTimeout(() => abort.abort(), 12_000 + 1000 * (bytes?.length ?? 0) / MIB);
    headers = { ...headers, ...token && { authorization: `Bearer ${token}` }, ...failed && { connection: 'close' } };
    if (principal) headers['scribe-principal'] = principal;
    if (witnessed) headers['scribe-witnessed'] = '1';
    const release = onAbort(this.#signals, () => abort.abort());
    try {
      let response;
      try {
        const { signal } = abort;
        response = await fetch(url + path, { method, headers, body: bytes, signal, redirect: 'manual', cache: 'no-store' });
      } catch (error) {
        throw broken(error, abort.signal.aborted);
      } finally {
        clearTimeout(timer);
      }
      const answer = new Answer(response, abort, release);
      if (response.ok) {
        this.nodes[at].failed = false;
        this.#shared.archived = Number(response.headers.get('scribe-archived'));
        return await read(answer);
      }
      if (response.status < 400) throw new UnexpectedAnswer(`the server answers with status ${response.status}`);
      let problem = '';
      try {
        problem = await answer.text(64 * 1024);
        problem = JSON.parse(problem);
      } catch {
        // Cut off, too long, or no JSON: the status counts, and the text is shown.
      }
      throw refusal(problem, response.status, response.headers.get('retry-after'));
    } catch (error) {
      release();
      throw error instanceof UnexpectedAnswer ? new Failure(error) : error;
    }
  }
}
