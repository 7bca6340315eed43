// Answers that arrive piece by piece: lines, server-sent events, and a watch that outlives its connections.
import { target } from './bytes.js';
import { exact, parse, UnexpectedAnswer } from './errors.js';
import { backoffMs, Failure, refusal } from './requests.js';
import { concat } from './verify.js';

const decoder = new TextDecoder();
const AHEAD_LENGTH_MAX = 1024 * 1024, AHEAD_PIECES_MAX = 1000;

/** Cuts pieces into lines. Yields the whole lines of each piece together; an unfinished last line is left out. */
export async function* lines(pieces, lengthMax = 48 * 1024 * 1024) {
  let held = [], length = 0;
  for await (const piece of pieces) {
    const found = [];
    let from = 0;
    for (let end = piece.indexOf(10); end >= 0; end = piece.indexOf(10, from)) {
      const rest = piece.subarray(from, end);
      found.push(decoder.decode(held.length ? concat(...held, rest) : rest));
      held = [];
      length = 0;
      from = end + 1;
    }
    held.push(piece.subarray(from));
    length += piece.length - from;
    if (length > lengthMax) throw new UnexpectedAnswer(`a line of an answer is longer than ${lengthMax} bytes`);
    if (found.length) yield found;
  }
}

/**
 * The pieces of an answer. Those that arrive while the caller works are yielded as one, and none waits for another. A watch
 * that is behind therefore asks for the receipts of many entries at once.
 */
export async function* gathered(answer, idleMs) {
  const pieces = answer.pieces(idleMs);
  let held = [], length = 0, isReading = false, isOver = false, failure, wake;
  const read = async () => {
    isReading = true;
    try {
      while (!isOver && length < AHEAD_LENGTH_MAX && held.length < AHEAD_PIECES_MAX) {
        const { done, value } = await pieces.next();
        isOver ||= done;
        if (!done) held.push(value);
        length += value?.length ?? 0;
        wake?.();
      }
    } catch (error) {
      [isOver, failure] = [true, error];
      wake?.();
    }
    isReading = false;
  };
  try {
    while (held.length || !isOver) {
      const ready = held;
      [held, length] = [[], 0];
      if (!isReading && !isOver) read();
      if (ready.length) yield concat(...ready);
      else await new Promise((done) => wake = done);
    }
    if (failure) throw failure;
  } finally {
    // `return` would wait for a pending read.
    if (!isOver) answer.abort.abort();
    isOver = true;
    await pieces.return();
  }
}

/** Server-sent events, as far as a watch needs them. Yields the events of each piece together. */
export async function* events(pieces) {
  let event = {};
  for await (const found of lines(pieces)) {
    const ready = [];
    for (const whole of found) {
      const line = whole.replace(/\r$/, ''), [, name, value] = /^([^:]*):? ?(.*)$/s.exec(line);
      if (name) {
        event[name] = name === 'data' && event.data !== undefined ? `${event.data}\n${value}` : value;
      } else if (!line.startsWith(':')) {
        if (event.data !== undefined) ready.push(event);
        event = {};
      }
    }
    if (ready.length) yield ready;
  }
}

/**
 * The entries of a watch as the node tells them, in order. Yields those that came together. After a lost connection it
 * continues after the last entry, at the next node.
 */
export async function* follow(watch, piecesOf = (answer, idleMs) => answer.pieces(idleMs)) {
  const { requests, end } = watch;
  let next = watch.nextIndex, lastId, failures = 0;
  while (next < end) {
    const headers = { accept: 'text/event-stream', ...lastId && { 'last-event-id': lastId } };
    const answer = await watch.retrying(() => requests.call(target('/v1/watch', { from: next, ...watch.filter }), { headers, read: (answer) => answer }));
    watch.hasAnswer = true;
    const at = requests.current;
    try {
      // A node breaks its silence every 15 s.
      for await (const batch of events(piecesOf(answer, 35_000))) {
        const entries = [];
        let ended;
        for (const { event, data, id } of batch) {
          if (event === 'error') {
            ended = refusal(parse(data));
          } else if (['entry', 'erased', 'erasure', 'progress'].includes(event)) {
            const entry = parse(data);
            // After a reconnect a node may repeat events.
            if (exact(entry.index) < next) continue;
            next = entry.index + 1;
            lastId = id;
            failures = 0;
            if ((event === 'entry' || event === 'erased') && entry.index < end) entries.push(entry);
          }
        }
        if (entries.length) yield entries;
        if (next >= end) return;
        if (ended) throw ended;
      }
    } catch (failure) {
      if (!(failure instanceof Failure)) throw failure;
      // The next connection has a newer token, or is refused.
      const mayRenew = requests.tokenFile && failure.error.code === 'unauthorized';
      if (!failure.retryable && !mayRenew) throw failure.error;
    }
    if (requests.ended) throw requests.ended;
    requests.leave(at);
    await requests.pause(backoffMs(++failures));
  }
}
