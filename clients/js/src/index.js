// A client for Scribe Ledger: https://github.com/scribe-ledger/scribe-ledger
import { toBytes } from './bytes.js';
import { keysOfLedger, Ledger } from './client.js';
import { TokenFile } from './credential.js';
import { exact, InvalidArgument, VerificationFailed } from './errors.js';
import { builtin, fileStore } from './files.js';
import { checkOptions } from './options.js';
import { keepsSecrets, parseAddress, Requests } from './requests.js';
import { pinnedFetch } from './tls.js';
import { parseCheckpoint, parseTrust, showKey as showBytes } from './verify.js';

export { Appended, Included, Ledger } from './client.js';
export { verifyErasure } from './erasing.js';
export { Erased, InvalidArgument, NeedsNewerVersion, NotForgotten, OutcomeUnknown, Refused, ScribeError, UnexpectedAnswer, Unreachable, VerificationFailed } from './errors.js';
export { Transaction } from './transaction.js';

/** A key as `scribe` shows it to people. */
export const showKey = (key) => showBytes(toBytes(key, 'a key'));

const toStore = (store) => typeof store === 'string' ? fileStore(store) : store;

/** A verifier key, or the one in this file. Text in the form of a key is never taken for a file's name. */
async function readVkey(given) {
  const isFile = typeof given === 'string' && !/\+[0-9a-f]{8}\+/.test(given);
  if (!isFile) return given;
  try {
    return (await builtin('node:fs/promises').readFile(given, 'utf8')).trim();
  } catch (error) {
    // The error does not repeat the text, which may be a token in the wrong place.
    throw new VerificationFailed('trust', 'vkey is a verifier key, <name>+<key id>+<base64>, or the name of a file with one, '
      + `found neither (${error.code ?? 'there are no files here'}); hint: the ledger's operator has the key`);
  }
}

/** Takes the key that the ledger shows at the first use, and the same one from then on. */
async function keyOfFirstUse(requests, store) {
  const known = await store.load();
  if (known) return known;
  const key = String((await keysOfLedger(requests))[0]);
  parseTrust(key);
  await store.store(`${key}\n`);
  return key;
}

async function loadPin(store, trust) {
  const text = await store?.load();
  if (!text) return null;
  let pinned;
  try {
    // The caller's own memory. Its signatures are not checked again: by now the trusted keys may be newer ones.
    pinned = parseCheckpoint(text);
  } catch (error) {
    throw new InvalidArgument(`the pin holds no checkpoint: ${error.message}`);
  }
  if (!trust.origins.includes(pinned.origin)) {
    throw new VerificationFailed('origin', 'the remembered checkpoint is of another ledger than the trusted one', text);
  }
  return { ...pinned, size: exact(Number(pinned.size)) };
}

/** Connects to a ledger by one address, or those of several nodes. See README.md for the options. */
export async function connect(addresses, options) {
  const { vkey, policy, firstUse, pin, deadlineMs = 10_000, token, tokenFile, principal, signal }
    = checkOptions(options, 'connect', ['vkey', 'policy', 'firstUse', 'pin', 'deadlineMs', 'token', 'tokenFile', 'principal', 'signal']);
  if ([vkey, policy, firstUse].filter((given) => given !== undefined).length !== 1) {
    throw new InvalidArgument('say whom to trust: exactly one of `vkey`, `policy` and `firstUse`. '
      + 'The ledger\'s operator has the key: `scribe checkpoint --print vkey` prints it, and so does a node when it starts');
  }
  if (!globalThis.crypto?.subtle) {
    throw new InvalidArgument('nothing can be verified here: browsers have WebCrypto only in pages from https:// or localhost');
  }
  if (token && tokenFile) throw new InvalidArgument('pass `token` or `tokenFile`, found both');
  if (principal !== undefined && !(typeof principal === 'string' && /^[!-~]+$/.test(principal))) {
    throw new InvalidArgument('principal is the name of one principal, found something else');
  }
  const file = tokenFile === undefined ? undefined : await new TokenFile(tokenFile).read();
  const nodes = [addresses].flat().map((address) => parseAddress(address, file?.token ?? token));
  if (!nodes.length) throw new InvalidArgument('an address is needed');
  const shared = nodes.find((node) => node.token)?.token;
  for (const node of nodes) {
    if (keepsSecrets(node.url)) node.token ||= shared;
    Object.assign(node, { tokenFile: file, principal });
    if (node.ca) node.fetch = pinnedFetch(node.ca);
  }
  const requests = new Requests(nodes, deadlineMs);
  const trust = parseTrust(await readVkey(vkey) ?? policy ?? await keyOfFirstUse(requests.until(signal), toStore(firstUse)));
  for (const node of nodes) Object.assign(node, { witnessed: trust.hasOutsideWitness });
  const store = toStore(pin);
  return new Ledger(requests, trust, store, await loadPin(store, trust));
}
