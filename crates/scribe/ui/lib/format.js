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

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric" });
export const date = (ms) => day.format(ms);
const zoned = new Intl.DateTimeFormat("en-GB", { timeStyle: "long" });
export const moment = (ms) => `${day.format(ms)}, ${zoned.format(ms)}`;
export const brief = (ms) => (day.format(ms) === day.format(Date.now()) ? clock.format(ms) : `${day.format(ms)}, ${clock.format(ms)}`);

export function age(ms) {
  const seconds = Math.max(0, Math.round((Date.now() - ms) / 1000));
  const [unit, length] = [["day", 86400], ["hour", 3600], ["minute", 60]].find(([, length]) => seconds >= 2 * length) || ["second", 1];
  return `${many(Math.floor(seconds / length), unit)} ago`;
}

/** A moment as a `datetime-local` field has it. */
export const field = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60000).toISOString().slice(0, 19);

/** Text from the node: control characters, and those that turn the direction of the text, are shown as escapes. */
export const visible = (text) => text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu, (found) => `\\u{${found.codePointAt(0).toString(16)}}`);

/** JSON with line breaks. Its tokens stay as they are: a parser would round numbers, and drop a name that comes twice. */
export function indented(json) {
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 40))}`;
  return json.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (/^[{[,]$/.test(token)) return token + line();
    if (/^[}\]]$/.test(token)) return line() + token;
    return token === ":" ? ": " : token.startsWith('"') ? token : token.replace(/\s/g, "");
  });
}
