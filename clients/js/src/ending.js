// Ends waits when a caller aborts a signal, closes the client, or leaves a loop.

/**
 * Each signal has one listener, however many calls wait: Node warns of more than ten.
 * @type {WeakMap<AbortSignal, Set<() => void>>}
 */
const waiting = new WeakMap();

/**
 * Calls `end` when one of the signals is aborted, also at once. Returns a function that cancels this.
 * @param {AbortSignal[]} signals
 * @param {() => void} end
 */
export function onAbort(signals, end) {
  for (const signal of signals) {
    if (signal.aborted) end();
    const ends = waiting.get(signal) ?? new Set();
    if (!waiting.has(signal)) signal.addEventListener('abort', () => ends.forEach((each) => each()), { once: true });
    waiting.set(signal, ends.add(end));
  }
  return () => signals.forEach((signal) => waiting.get(signal)?.delete(end));
}

/**
 * A generator whose `return()` also ends a `next()` that waits. A plain one would queue it behind that call.
 * @template T
 * @param {(signal: AbortSignal) => AsyncGenerator<T, void, void>} begin
 * @returns {AsyncGenerator<T, void, void>}
 */
export function stoppable(begin, stop = new AbortController()) {
  const generator = (async function* () {
    try {
      yield* begin(stop.signal);
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    }
  })();
  const finish = generator.return.bind(generator);
  generator.return = (value) => {
    stop.abort();
    return finish(value);
  };
  return generator;
}
