// A service that writes for its clients and follows the ledger. At SIGTERM it finishes its requests, and closes its
// clients. It never calls process.exit(), so it ends only if the clients leave nothing behind.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect } from '../../../../clients/js/src/index.js';

const trust = { vkey: readFileSync('ledger.vkey', 'utf8'), token: readFileSync('token', 'utf8') };
const ledgers = {};
for (const [mode, url] of Object.entries(JSON.parse(process.env.BALANCERS))) ledgers[mode] = await connect(url, trust);

const stopping = new AbortController();
const server = createServer(async (request, response) => {
  const { mode, key, value } = Object.fromEntries(new URL(request.url, 'http://service').searchParams);
  const began = performance.now();
  const result = await ledgers[mode].put(key, value, { idempotencyKey: value }).then(
    (entry) => ({ index: entry.index, value: entry.text() }),
    (error) => ({ error: error.name, message: error.message }),
  );
  response.end(JSON.stringify({ ...result, pid: process.pid, seconds: (performance.now() - began) / 1000 }));
}).listen(Number(process.argv[2]), '127.0.0.1');

process.once('SIGTERM', () => {
  stopping.abort();
  server.close(() => Object.values(ledgers).forEach((ledger) => ledger.close()));
});

try {
  for await (const entry of ledgers.tcp.watch({ prefix: 'orders/', fromIndex: 0, signal: stopping.signal })) console.log(entry.index);
} catch (error) {
  if (!stopping.signal.aborted) throw error;
}
