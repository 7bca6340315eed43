// What a watch follows, where it is, and how it outlasts an outage.
import { compareBytes } from './answer.js';
import { target, toBytes, toKey } from './bytes.js';
import { stoppable } from './ending.js';
import { exact, InvalidArgument, Unreachable } from './errors.js';
import { checkOptions } from './options.js';
import { Failure, PASSING } from './requests.js';

/**
 * @typedef {import('./requests.js').Requests} Requests
 * @typedef {import('../index.js').WatchOptions & { onErased?: (erased: any) => unknown }} Options
 */

export const WATCH_OPTIONS = ['prefix', 'key', 'fromIndex', 'untilNow', 'signal'];
const OUTAGE_PAUSE_MS = 400;

/** The arguments of one watch, and its position. */
class WatchState {
  /** The index before which it ends. */
  end = Infinity;
  /** Before the first answer, silence may be a wrong address. */
  hasAnswer = false;

  /**
   * @param {Requests} requests
   * @param {Options} options
   */
  constructor(requests, { prefix, key, fromIndex, untilNow, onErased }) {
    this.requests = requests;
    this.prefix = toBytes(prefix ?? '', 'a prefix');
    this.key = key === undefined ? undefined : toKey(key);
    if (this.key && this.prefix.length) throw new InvalidArgument('a watch takes a prefix or a key, found both; hint: open one watch for each');
    this.filter = this.key ? { key: this.key } : this.prefix.length ? { prefix: this.prefix } : undefined;
    this.untilNow = untilNow;
    this.onErased = onErased;
    /** The caller has all entries before this index. */
    this.nextIndex = fromIndex === undefined || fromIndex === null ? undefined : Number(fromIndex);
    // Refuses a wrong index before anything is sent.
    for (const index of [fromIndex, this.nextIndex]) target('', { fromIndex: index });
  }

  /** @param {Uint8Array} key */
  covers(key) {
    return !(this.key ? compareBytes(key, this.key) : compareBytes(key.subarray(0, this.prefix.length), this.prefix));
  }

  /**
   * Asks where the watch begins or ends, unless the caller has said so.
   * @param {number} known the ledger has so many entries, or more
   */
  async locate(known) {
    if (!this.untilNow && this.nextIndex !== undefined) return;
    const read = async (/** @type {any} */ answer) => {
      const size = exact((await answer.json()).tree_size);
      if (size >= known) return size;
      const behind = new Unreachable(`the node is behind: it has ${size} entries, and the ledger has ${known} or more`);
      throw new Failure(behind, { retryable: true, elsewhere: true });
    };
    // A list is linearizable, and needs the same right as the watch. The size in `/v1/ledger` may lag.
    const range = this.key ? { start: this.key, end: this.key } : this.filter;
    const size = await this.requests.callFirst(target('/v1/keys', { ...range, limit: 1 }), { read });
    this.hasAnswer = true;
    this.nextIndex ??= this.untilNow ? 0 : size;
    if (this.untilNow) this.end = size;
  }

  /**
   * Repeats a read for as long as an outage lasts. A watch with an end keeps its deadline.
   * @template T
   * @param {() => Promise<T>} read
   */
  async retrying(read) {
    const outlasts = this.hasAnswer && !this.untilNow && /** @type {any} */ (this.requests).deadlineMs > 0;
    for (;;) {
      try {
        return await read();
      } catch (error) {
        if (!outlasts || !PASSING.has(/** @type {Error} */ (error))) throw error;
      }
      await this.requests.pause(OUTAGE_PAUSE_MS);
    }
  }
}

/**
 * Begins a watch at once. Its errors wait for the first read, or for `ready`.
 * @template T
 * @param {Requests} requests
 * @param {Options | undefined} given
 * @param {string[]} taken
 * @param {number} known
 * @param {(watch: WatchState) => AsyncGenerator<T, void, void>} entries
 */
export function openWatch(requests, given, taken, known, entries) {
  const stop = new AbortController();
  /** @type {WatchState} */
  let watch;
  const ready = (async () => {
    const options = checkOptions(given, 'watch', taken);
    watch = new WatchState(requests.until(options.signal, stop.signal), options);
    await watch.locate(known);
  })();
  ready.catch(() => {});
  const generator = stoppable(async function* () {
    try {
      await ready;
      yield* entries(watch);
    } catch (error) {
      throw error instanceof Error ? Object.assign(error, { nextIndex: watch?.nextIndex }) : error;
    }
  }, stop);
  return Object.assign(generator, { ready });
}
