// Compiled by types.test.js, never run: what users write must have these types.
import { connect, Included, OutcomeUnknown, Refused, showKey, VerificationFailed, type Write } from 'scribe-ledger';
import { parseTrust, verifyReceipt, VerificationError } from 'scribe-ledger/verify';

const ledger = await connect(['http://127.0.0.1:8001'], {
  policy: '', deadlineMs: 1, pin: { load: () => localStorage.getItem('pin'), store: (text) => localStorage.setItem('pin', text) },
});
const put: Included = await ledger.put('a', new Uint8Array(), { ifAbsent: true, metadata: { a: 'b' } });
const later: Included = await (await ledger.put('a', 'b', { wait: 'appended' })).verify();
const found = await ledger.get('a', { at: new Date() });
// @ts-expect-error: there may be no value
found.text();
const text: string | undefined = found?.text();
async function* writes(): AsyncGenerator<Write> {
  yield { key: 'a', value: 'b' };
  yield { key: 'a', delete: true };
}
for await (const result of ledger.putMany(writes(), { progress: (done, total) => done === total })) {
  if (result.error) `${showKey(result.key)} ${result.error.code}`;
  else result.receipt.length;
}
for await (const entry of ledger.watch({ prefix: 'a/', untilNow: true })) entry.time.getTime();
for await (const { index, kind } of ledger.unverified.history('a')) `${index} ${kind}`;
try {
  await ledger.delete('a', { ifIndex: put.index });
} catch (error) {
  if (error instanceof Refused) error.currentIndex?.toFixed();
  if (error instanceof OutcomeUnknown) error.idempotencyKey.length;
  if (error instanceof VerificationFailed) error.evidence?.length;
}
const latest: Included | null = (await ledger.latest('a', { at: 7 })).version;
const listed: (string | Uint8Array)[] = (await ledger.keys('a/')).keys;
`${latest?.index} ${listed.length}`;
const together: Included[] = await ledger.transaction().put('a', 'b').check('c', { ifAbsent: true }).commit({ signal: AbortSignal.timeout(1) });
`${together[0].replayed} ${(await ledger.keys()).answers.length}`;
const queried = ledger.query('audit/', 'user:ann', { fromTime: '24h', until: new Date(), countBy: 'action', progress: (done, total) => done / total });
for await (const event of queried) `${event.receipt} ${event.eventTime?.getTime()} ${event.undecided}`;
`${queried.summary.missingFields.length} ${queried.summary.sentences.join()} ${(await ledger.unverified.query('').count()).groups?.get('login')}`;
const described = ledger.query('audit/', '@who:ann', { described: true });
for await (const event of described) `${event.roles?.who.join()} ${described.summary.streams?.[0]?.zone?.offsets.length}`;
const { coverage, names, reasons, sessions } = await ledger.query('audit/', '', { who: ['ann', 'u-1'], object: 'payroll' }).count();
`${coverage?.logs[0].silence?.first.getTime()} ${names?.actors[0].value} ${reasons?.length} ${sessions[0].openedBy}`;
ledger.query('audit/', '', { limit: 25, cursor: queried.cursor });
// @ts-expect-error: it is an index
ledger.query('audit/', '', { fromIndex: '24h' });
await ledger.unverified.downloadSignedResult('ann.evidence', 'audit/', 'user:ann', { fromTime: '24h', limit: 5 });
// @ts-expect-error
await ledger.unverified.downloadSignedResult('ann.evidence', 'audit/', '', { countBy: 'action' });
const cars = await ledger.find('cars/', 'owner', 17, { complete: true, fromTime: '2026-03-01' });
await cars.save(`${cars.asOf} ${cars.length} ${cars[0].eventTime.getTime()} ${(await ledger.append('log', [{ a: 1 }, 'b']))[0].receipt}`);
// @ts-expect-error: only a complete search has evidence
(await ledger.find('cars/', 'owner', '17')).evidence;
// @ts-expect-error: it is not made by hand
new Included();
(await ledger.forget(await ledger.planForget('T-17', { searches: [{ prefix: 'audit/', filter: 'a=1' }] }), { timeoutMs: 1 })).file.trim();
// @ts-expect-error: the keys are a list
await ledger.forget('T-17', { keys: 'mail/7f3a' });
// @ts-expect-error: a key is no number
await ledger.get(7);
const steps: string[] = (await verifyReceipt(later.receipt, parseTrust(''), { key: 'a', value: new Uint8Array() })).steps;
export { steps, text, VerificationError };
