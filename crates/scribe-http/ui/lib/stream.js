// Entries as they come. Read with `fetch`: an EventSource cannot send a token.
import { Problem, send, sleep } from "./api.js";

export const LOST = "connection lost, trying again";

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    const blocks = (rest + value).split("\n\n");
    rest = blocks.pop();
    for (const block of blocks) {
      const event = {};
      for (const line of block.split("\n")) {
        const colon = line.indexOf(": ");
        if (colon > 0) event[line.slice(0, colon)] = line.slice(colon + 2);
      }
      if (event.event) yield event;
    }
  }
}

/**
 * Calls `take(entry)` for each entry from index `from` on, and `passed(index)` with how far the node has looked. After a lost
 * connection it goes on behind the last event.
 */
export async function follow({ from, prefix = "", key = "", signal, take, state, passed = (_index) => {} }) {
  let last = null;
  let failures = 0;
  while (!signal.aborted) {
    try {
      const response = await send("v1/watch", {
        signal, query: { from: last ? null : from, prefix, key }, headers: last ? { "Last-Event-ID": last } : {},
      });
      state("live");
      for await (const event of events(response)) {
        failures = 0;
        if (event.event === "error") {
          const problem = JSON.parse(event.data);
          throw new Problem(problem.status, problem);
        }
        if (event.id) last = event.id;
        if (["entry", "erased"].includes(event.event)) take(JSON.parse(event.data));
        if (event.id) passed(parseInt(event.id, 10));
        if (signal.aborted) return;
      }
      state(LOST);
    } catch (error) {
      if (signal.aborted) return;
      // Another ledger is here now, restored from an older copy: go on with what comes.
      if (error.code === "condition_failed") last = from = null;
      else if (error.status >= 400 && error.status < 500 && error.status !== 429) return state("refused", error);
      state(LOST);
    }
    await sleep(Math.min(4000, 500 * 2 ** failures));
    failures += 1;
  }
}
