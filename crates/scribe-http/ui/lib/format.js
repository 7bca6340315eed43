// Numbers, sizes and times as people read them.
const grouped = new Intl.NumberFormat("en");
export const count = (number) => (number === null || number === undefined ? "–" : grouped.format(number));
export const many = (number, one, several = `${one}s`) => `${count(number)} ${number === 1 ? one : several}`;
export const entries = (number) => many(number, "entry", "entries");

export function size(bytes) {
  if (bytes < 1024) return `${bytes} B`;
  const unit = bytes < 1024 * 1024 ? ["KiB", 1024] : ["MiB", 1024 * 1024];
  return `${(bytes / unit[1]).toFixed(1).replace(/\.0$/, "")} ${unit[0]}`;
}

// All times are in UTC, with their day: a picture of the page then means the same everywhere, and agrees with `scribe`.
const iso = (ms) => (ms < 253402300800000 ? new Date(ms).toISOString() : "9999-12-31T23:59:59.999Z");
export const date = (ms) => iso(ms).slice(0, 10);
export const moment = (ms) => `${date(ms)} ${iso(ms).slice(11, 19)} UTC`;
/** As `readTime` takes it, without zeros at the end. */
export const typed = (ms) => iso(ms).replace(/T00:00:00\.000Z|:00\.000Z|\.000Z|Z/, "").replace("T", " ");

/** As the API and the address take it. Empty for null. */
export const written = (ms) => (ms === null ? "" : iso(ms).replace(/T00:00:00\.000Z|\.000(?=Z)/, ""));

/** A day, perhaps with a time and a zone. Null if the text is empty. */
export function readTime(name, text) {
  if (!text.trim()) return null;
  const [, day, clock = "00:00", seconds = ":00", zone = "Z"] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:[.,]\d+)?)?)? ?(?:UTC|GMT|Z|([+-]\d\d:?\d\d))?$/i.exec(text.trim()) ?? [];
  const ms = Date.parse(`${day}T${clock}${seconds.replace(",", ".")}${zone.replace(/(\d\d)(\d\d)/, "$1:$2")}`);
  // The parser takes 30 February for a day in March.
  if (ms >= 0 && date(Date.parse(day)) === day) return ms;
  throw new Error(`“${name}” must be a time since 1970, such as \`2026-03-01\` or \`2026-03-01 14:30\`, found \`${text}\``);
}
/** Such as `24h`. A search takes it for a time, by the node's clock. */
export const isAge = (text) => /^\d[\d_]* *(y|mo|w|d|h|m|min|s|ms|(year|month|day|hour|minute|second|millisecond)s?)$/.test(text.trim());
export function readPeriod({ from, until }) {
  const period = [readTime("From", from), readTime("Until", until)];
  if (period[1] === null || period[1] > (period[0] ?? 0)) return period;
  throw new Error("“Until” must be later than “From”. It is not included: for one day, give the next day");
}

const UNITS = [["day", 86400000], ["hour", 3600000], ["minute", 60000], ["second", 1000], ["millisecond", 1]];
export function duration(ms) {
  const [unit, length] = UNITS.find(([, length]) => ms >= length) ?? UNITS[4];
  return `${ms % length ? "about " : ""}${many(Math.round(ms / length * 10) / 10, unit)}`;
}
export function age(then) {
  const ms = Math.max(0, Date.now() - then), [unit, length] = UNITS.slice(0, 3).find(([, length]) => ms >= 2 * length) ?? UNITS[3];
  return `${many(Math.floor(ms / length), unit)} ago`;
}

/** Text from the node: control characters, and those that turn the direction of the text, are shown as escapes. */
export const visible = (text) => text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (found) => `\\u{${found.codePointAt(0).toString(16)}}`);
