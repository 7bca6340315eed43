// JSON as it was written. A parser would round numbers, sort names that are numbers, and drop a name that comes twice.

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
const LONGEST = 1024 * 1024;
const DEEPEST = 128;

/**
 * The tokens of an object or array, without white space. Null for other text, and for more than 1 MiB.
 * @param {string | null | undefined} text
 */
function tokensOf(text) {
  if (!text || text.length > LONGEST || !/^\s*[[{]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  return Array.from(text.matchAll(TOKENS), ([token]) => (token[0] === '"' ? token : token.replace(/\s/g, "")));
}

/**
 * The text with line breaks, in pieces. `kind` is `name`, `string`, `word` (also a number), or empty for what is between them.
 * @param {string | null} text
 * @param {number} most it ends after this many characters
 */
export function indented(text, most) {
  const tokens = tokensOf(text);
  if (!tokens) return null;
  const pieces = [];
  let [depth, length] = [0, 0];
  const line = () => `\n${"  ".repeat(Math.min(depth, 40))}`;
  for (const [at, token] of tokens.entries()) {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    const kind = /^[{}[\],:]/.test(token) ? "" : tokens[at + 1] === ":" ? "name" : token[0] === '"' ? "string" : "word";
    const piece = /^[{[,]$/.test(token) ? token + line() : /^[}\]]$/.test(token) ? line() + token : token === ":" ? ": " : token;
    pieces.push({ kind, text: piece.slice(0, most - length) });
    length += piece.length;
    if (length > most) break;
  }
  return { pieces, isCut: length > most };
}

/**
 * A path as an index names it: with dots, or as a JSON Pointer where dots would mislead.
 * @param {string[]} parts
 */
const pathOf = (parts) => (parts[0]?.startsWith("/") || parts.some((part) => !part || part.includes("."))
  ? parts.map((part) => `/${part.replaceAll("~", "~0").replaceAll("/", "~1")}`).join("") : parts.join("."));

/**
 * Calls `take` with each token that has nothing below it, and with the names and positions that lead to it.
 * False if the text is no JSON, or too large.
 * @param {string | null | undefined} text
 * @param {(parts: (string | number)[], token: string) => void} take
 */
export function eachField(text, take) {
  const tokens = tokensOf(text);
  if (!tokens) return false;
  /** @type {(string | number)[]} */
  const parts = [];
  let length = 0;
  for (const [at, token] of tokens.entries()) {
    const last = parts.at(-1);
    if (token === "{" || token === "[") parts.push(token === "[" ? 0 : "");
    else if (token === "}" || token === "]") parts.pop();
    else if (token === ",") parts[parts.length - 1] = typeof last === "number" ? last + 1 : "";
    else if (tokens[at + 1] === ":") parts[parts.length - 1] = JSON.parse(token);
    else if (token !== ":" && parts.length) {
      length += parts.join(".").length;
      take(parts, token);
    }
    // Each path repeats the names above it.
    if (parts.length > DEEPEST || length > 4 * LONGEST) return false;
  }
  return true;
}

/**
 * The tokens at each path, in the order of the text. A name that comes twice has two. Null if the text is no JSON, or too large.
 * @param {string | null | undefined} text
 */
function fieldsOf(text) {
  /** @type {Map<string, string[]>} */
  const fields = new Map();
  return eachField(text, (parts, token) => {
    const path = pathOf(parts.map(String));
    if (!fields.get(path)?.push(token)) fields.set(path, [token]);
  }) ? fields : null;
}

/**
 * The fields that differ between two texts, and how many are the same. Null unless both are JSON.
 * @param {string | null} before
 * @param {string | null} after
 */
export function compareFields(before, after) {
  const [old, now] = [fieldsOf(before), fieldsOf(after)];
  if (!old || !now) return null;
  const all = [...new Set([...now.keys(), ...old.keys()])]
    .map((path) => ({ path, old: old.get(path)?.join(", "), now: now.get(path)?.join(", ") }));
  const changed = all.filter((field) => field.old !== field.now);
  return { changed, same: all.length - changed.length };
}
