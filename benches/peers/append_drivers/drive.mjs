// drive.mjs CLIENT URL VKEY FILE text|objects: appends the lines of a file, and prints the processor time of that call.
import { readFileSync } from 'node:fs';
import process from 'node:process';

const [client, url, vkey, file, form] = process.argv.slice(2);
const { connect } = await import(client);
const events = readFileSync(file, 'utf8').trimEnd().split('\n').map((line) => form === 'objects' ? JSON.parse(line) : line);
const ledger = await connect(url, { vkey });
const before = process.cpuUsage();
const entries = await ledger.append('audit', events);
const { user, system } = process.cpuUsage(before);
console.log((user + system) / 1e6);
process.exitCode = Number(entries.length !== events.length);
