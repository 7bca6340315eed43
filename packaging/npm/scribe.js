#!/usr/bin/env node
// Runs the `scribe` program, which npm installs as an optional dependency on the platform that it fits.
import { spawn } from "node:child_process";
import { createRequire } from "node:module";
import { constants } from "node:os";
import { isatty } from "node:tty";

const require = createRequire(import.meta.url);
const { cpu, glibc, unsupported } = require("./package.json").scribe;

function fail(message) {
  console.error(message);
  process.exit(1);
}

const minor = (version = "2.0") => Number(version.split(".")[1]);
if (process.platform !== "linux" || process.arch !== cpu) fail(unsupported);
if (minor(process.report.getReport().header.glibcVersionRuntime) < minor(glibc)) fail(unsupported);

let program;
try {
  program = require.resolve(`scribe-ledger-linux-${cpu}/scribe`);
} catch {
  fail(`error: the package scribe-ledger-linux-${cpu}, which has the program, is missing\nhint: npm install --include=optional`);
}

const child = spawn(program, process.argv.slice(2), { stdio: "inherit" });
for (const signal of ["SIGTERM", "SIGHUP"]) process.on(signal, () => child.kill(signal));
// A terminal sends Ctrl-C to the program too, and a second signal would cut its orderly stop short.
process.on("SIGINT", () => [0, 1, 2].some(isatty) || child.kill("SIGINT"));
child.on("error", (error) => fail(`error: ${error.message}`));
child.on("exit", (code, signal) => process.exit(code ?? 128 + constants.signals[signal]));
