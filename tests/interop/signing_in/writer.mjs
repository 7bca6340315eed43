// Writes numbers until the file `stop` exists, and watches them. Prints how many.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { connect } from '../../../clients/js/src/index.js';

const KEY = 't/js';
const ledger = await connect(process.argv[2], { vkey: 'ledger.vkey', tokenFile: 'token', principal: 'shop' });
const watched = (async () => {
  let seen = 0;
  for await (const entry of ledger.watch({ key: KEY, fromIndex: 0 })) {
    if (entry.text() === 'end') return seen;
    seen += 1;
  }
})();
let count = 0;
for (; !existsSync('stop'); count += 3) {
  await ledger.put(KEY, String(count));
  await ledger.append(KEY, [String(count + 1), String(count + 2)]);
}
await ledger.put(KEY, 'end');
assert.equal(await watched, count);
console.log(count);
