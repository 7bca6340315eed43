// Downloads a signed result (docs/format-results.md). No signature, receipt or value is verified here.
import { target } from './bytes.js';
import { exact, InvalidArgument, parse, show, UnexpectedAnswer, VerificationFailed } from './errors.js';
import { builtin, replaceFile } from './files.js';
import { PART_LENGTH_MAX } from './find.js';
import { trimFilter } from './names.js';
import { checkOptions } from './options.js';
import { isZone } from './pages.js';
import { OPTIONS, toParameters, toWhole } from './query.js';

/**
 * @typedef {import('./requests.js').Requests} Requests
 * @typedef {import('../index.js').DownloadOptions} DownloadOptions
 * @typedef {ReturnType<typeof toParameters> & { limit?: number }} Question
 */

/** Under older rules the same filter finds fewer events, so no file with them is accepted. */
const RULES = 3;

const PAGE_RANGE = /(?:^|\n)\{"result":"[^\n]*?\\nrange (\d+) (\d+)\\n/g;

/**
 * The node puts a field's name in quotes only if a filter would need them.
 * @param {any} name
 */
function unquoted(name) {
  try {
    const inner = JSON.parse(name);
    return typeof inner === 'string' ? inner : name;
  } catch {
    return name;
  }
}

/**
 * Any time fits an age: only the node's clock says what that means.
 * @param {unknown} foundMs
 * @param {Date | string | undefined} asked
 */
const isMoment = (foundMs, asked) => typeof asked === 'string' ? Number.isSafeInteger(foundMs) : foundMs === (asked?.getTime() ?? null);

/**
 * Compares the first line with the request. Returns how many leaves the file must cover.
 * @param {string} part
 * @param {Question} asked
 */
function checkQuestion(part, asked) {
  const found = parse(part.split('\n', 1)[0]);
  if (found.scribe_evidence !== 2 || found.proves !== 'query') throw new UnexpectedAnswer('the answer does not begin as a signed result');
  const fitting = {
    rules: found.rules === RULES,
    streams: asked.described ? Array.isArray(found.streams) : found.streams === undefined,
    sessions: asked.described ? Array.isArray(found.sessions) : found.sessions === undefined,
    zone: 'zone' in found === !asked.described && isZone(found.zone, asked.zone),
    prefix: found.prefix === (asked.prefix ?? ''),
    filter: found.filter === trimFilter(asked.filter ?? ''),
    time: asked.described ? found.time === '@time' : unquoted(found.time) === unquoted(asked.time ?? null),
    from_ms: isMoment(found.from_ms, asked.from),
    until_ms: isMoment(found.until_ms, asked.until),
    since: found.since === (asked.since ?? null),
    appended_since_ms: isMoment(found.appended_since_ms, asked.appended_since),
    // A node rounds a size down to the end of a transaction.
    at: typeof asked.at !== 'number' || found.at <= asked.at,
    limit: found.limit === (asked.limit ?? null),
    oldest_first: found.oldest_first === Boolean(asked.oldest_first),
    undecided: found.undecided === Boolean(asked.undecided),
  };
  for (const [name, fits] of Object.entries(fitting)) {
    if (!fits) throw new VerificationFailed('question', `the node's file answers another question: its ${name} is ${show(JSON.stringify(found[name]))}`);
  }
  return Math.max(0, exact(found.at) - (asked.since ?? 0));
}

/**
 * @param {Requests} requests
 * @param {Question} asked
 * @param {string | null} cursor
 * @returns {Promise<{ bytes: Uint8Array, next: string | null }>}
 */
function fetchPart(requests, asked, cursor) {
  const read = async (/** @type {any} */ answer) => ({ bytes: await answer.bytes(PART_LENGTH_MAX), next: answer.headers.get('scribe-next') });
  const path = target('/v1/evidence', { proves: 'query', ...asked, cursor });
  // `not_found` says that the ledger has no descriptions.
  const missing = asked.described && 'possible';
  return requests.call(path, { read, missing });
}

/**
 * The file, part by part. It ends without an error only if the file is whole.
 * @param {Requests} requests
 * @param {Question} asked
 * @param {DownloadOptions['progress']} progress
 */
async function* parts(requests, asked, progress) {
  let total;
  let done = 0;
  let cursor = null;
  do {
    const { bytes, next } = await fetchPart(requests, asked, cursor);
    const text = new TextDecoder().decode(bytes);
    total ??= checkQuestion(text, asked);
    const leaves = [...text.matchAll(PAGE_RANGE)].reduce((sum, [, start, end]) => sum + Number(end) - Number(start), 0);
    done += leaves;
    if (next && !(leaves > 0 && done < total && text.endsWith('\n'))) throw new UnexpectedAnswer('a part of the signed result does not lead to a next one');
    const isCovered = asked.limit ? done <= total : done === total;
    if (!next && !(isCovered && text.endsWith('\n{"end":true}\n'))) throw new UnexpectedAnswer('the signed result is not whole, so no file was written');
    yield bytes;
    progress?.(done, total);
    cursor = next;
  } while (cursor);
}

/**
 * @param {Requests} requests
 * @param {unknown} path
 * @param {unknown} prefix
 * @param {unknown} filter
 * @param {DownloadOptions | undefined} given
 */
export async function download(requests, path, prefix, filter, given) {
  const options = checkOptions(given, 'downloadSignedResult', OPTIONS.filter((name) => !['countBy', 'onWarning'].includes(name)));
  const asked = { ...toParameters(prefix, filter, options), limit: toWhole(options.limit, 'limit') };
  if (typeof path !== 'string' || !path) throw new InvalidArgument(`the path of a file is text that is not empty, found ${show(path)}`);
  const old = builtin('node:fs').lstatSync(path, { throwIfNoEntry: false });
  if (old && !old.isFile()) throw new InvalidArgument(`only a regular file can be replaced, and ${show(path)} is none`);
  await replaceFile(path, parts(requests.until(options.signal), asked, options.progress), old && old.mode & 0o777);
}
