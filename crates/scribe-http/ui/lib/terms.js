// The text of a filter, and terms to add to it. Only the node decides what a filter means.
import { parsePath } from "../field.js";
import { toBytes } from "./keys.js";

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
/** A word, a term with its list of values, or a parenthesis. */
const TOKENS = new RegExp(String.raw`(?:${QUOTED}|[^ \t\n\r()"])+(?:(?<=[:=~])\((?:${QUOTED}|[^()"])*\))?|[()]`, "g");
const NAME = new RegExp(String.raw`^(?:${QUOTED}|[^=~])*`);
const NAME_TERM = /^@(?:who|object):(?:\((.*)\)|(.*))$/s;
export const ADDRESS = /\b(\d{1,3}(?:\.\d{1,3}){3})\b/;
const WORDS = new RegExp(String.raw`${QUOTED}|".*|[\p{L}\p{N}_][\p{L}\p{M}\p{N}_.@-]*`, "gu");
const RESERVED = /^(and|or|not|null)$/i;
const OF_ENTRY = /^@(key|author|kind|meta)(\.|$)/;
/** Any other value is quoted, because it may look like a network, a range or a pattern, which makes a signed result inconclusive. */
const PLAIN = /^\w[\w@-]*(\.\w[\w@-]*)*$/;
/** The filter of the first page, which leaves out what connectors record about themselves. */
const OF_BOOKKEEPING = /^-@key:\("[\w-]+\/~"\*/;
/** The terms that the Person box writes. Clicks write other forms, so that their terms remain in the filter's box. */
const OF_PERSON = new RegExp(String.raw`^(?:@who:(${QUOTED})|~\((${QUOTED})\))(?: +(?:AND +)?|$)`);
/** Half of what a filter may have. */
const TERM_BYTES = 2048;

/** Characters that cannot be seen become JSON's escapes, which mean the same between quotes. */
export const escaped = (/** @type {string} */ text) => text.replace(/[\p{Cc}\p{Cf}\u2028\u2029]/gu,
  (found) => found.split("").map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`).join(""));
const inQuotes = (/** @type {string} */ text) => escaped(`"${text.replace(/["\\]/g, "\\$&")}"`);
const literal = (/** @type {string} */ text) => inQuotes(text).replaceAll("*", "\\u002a");

/**
 * A path in a value, as a filter names it. Null if no filter can.
 * @param {string} path
 */
export function nameOfPath(path) {
  if (!path || toBytes(path).length > 255 || /\p{Cc}/u.test(path)) return null;
  return /^[\w.@/+][\w.@/+-]*$/.test(path) && !RESERVED.test(path) && !OF_ENTRY.test(path) ? path : inQuotes(path);
}

/** The same for a path as an index has it. */
export const nameOfIndexed = (path = "") => nameOfPath(parsePath(path)?.join(".") ?? "");

/**
 * The term for exactly this text. Null if it is too long.
 * @param {string} name as a filter has it, or `~` for a whole word anywhere in the event
 * @param {string} text
 */
export function termOf(name, text) {
  if (text.length > TERM_BYTES) return null;
  const term = `${name === "~" ? name : `${name}=`}${PLAIN.test(text) && !RESERVED.test(text) ? text : literal(text)}`;
  return toBytes(term).length > TERM_BYTES ? null : term;
}

/**
 * The terms, words and whole parentheses of a filter's outermost level.
 * @param {string} filter
 */
function partsOf(filter) {
  /** @type {string[]} */
  const parts = [];
  let [depth, start, end] = [0, 0, -1];
  for (const { 0: token, index } of filter.matchAll(TOKENS)) {
    // `-(` is one part.
    if (!depth && token === "(" && index === end && filter[end - 1] === "-") parts.pop();
    else if (!depth) start = index;
    depth += token === "(" ? 1 : token === ")" ? -1 : 0;
    end = index + token.length;
    if (!depth) parts.push(filter.slice(start, end));
  }
  return parts;
}
const isOr = (/** @type {string} */ part) => /^or$/i.test(part);
const isNot = (part = "") => /^-*not$/i.test(part);

/**
 * The filter, and this term too.
 * @param {string} filter
 * @param {string} term
 */
export function withTerm(filter, term) {
  const parts = partsOf(filter);
  if (parts.some(isOr)) return `(${filter.trim()}) ${term}`;
  if (parts.some((part, at) => part === term && !isNot(parts[at - 1]))) return filter;
  const opposite = term.startsWith("-") ? term.slice(1) : `-${term}`, isReplaced = (part = "", at = 0) => part === opposite && !isNot(parts[at - 1]);
  if (parts.some(isReplaced)) return parts.map((part, at) => (isReplaced(part, at) ? term : part)).join(" ");
  // Two values of one field with only a space between them are taken for a list that lacks its OR.
  const name = term.slice(0, NAME.exec(term)?.[0].length), isRepeated = name && parts.some((part) => [..."=:~"].some((sign) => part.startsWith(name + sign)));
  return `${filter.trim()}${isRepeated && !term.startsWith("-") ? " AND " : " "}${term}`.trim();
}

/**
 * The filter for one person's events. Without descriptions no field is known to be the actor, so the name may be anywhere.
 * @param {string} filter
 * @param {string} name
 * @param {boolean} isDescribed
 */
export function withPerson(filter, name, isDescribed) {
  if (!name) return filter;
  return `${isDescribed ? `@who:${literal(name)}` : `~(${literal(name)})`} ${partsOf(filter).some(isOr) ? `(${filter})` : filter}`.trim();
}

/** Undoes `withPerson`. The name is empty for any other filter. @param {string} filter @param {boolean} isDescribed */
export function splitPerson(filter, isDescribed) {
  const match = OF_PERSON.exec(filter), text = match?.[isDescribed ? 1 : 2] ?? "";
  let name = "";
  try {
    name = JSON.parse(text);
  } catch { /* the node says what is wrong with an escape */ }
  const isPerson = match && name && text === literal(name.trim());
  return isPerson && !partsOf(filter).some(isOr) ? { name, rest: filter.slice(match[0].length) } : { name: "", rest: filter };
}

/**
 * The filter with each of its terms and words replaced, at any depth.
 * @param {string} filter
 * @param {(term: string, isNegated: boolean) => string} change gets a term without its minus sign
 */
function rewritten(filter, change) {
  const groups = [false];
  let followsNot = false;
  return filter.replace(TOKENS, (token) => {
    const term = token.replace(/^-+/, ""), isNegated = followsNot || term !== token || groups[groups.length - 1];
    followsNot = !term || isNot(term);
    if (token === "(") groups.push(isNegated);
    else if (token === ")") groups.pop();
    else if (term && !RESERVED.test(term)) return token.slice(0, -term.length) + change(term, isNegated);
    return token;
  });
}

/** Someone who types the address 203.0.113.7 does not mean 203.0.113.70. In quotes, it remains a part of any text. */
export const withWholeAddresses = (/** @type {string} */ filter) => rewritten(filter, (term) => (ADDRESS.exec(term)?.[0] === term ? `~${term}` : term));

/** The filter with a role, such as `@who`, instead of a field. @param {string} filter @param {string} field @param {string} role */
export const withRole = (filter, field, role) =>
  rewritten(filter, (term) => (term.startsWith(field) && /^[:=~]/.test(term.slice(field.length)) ? role + term.slice(field.length) : term));

/**
 * The plain words that a filter looks for, each with the filter that finds it only as a whole word.
 * @param {string} filter
 */
export function bareWords(filter) {
  /** @type {{word: string, whole: string}[]} */
  const found = [];
  rewritten(filter, (term, isNegated) => {
    const [, bare, quoted] = /^(?:(\w[\w.@-]*)|"(\w[\w.@:-]*)")$/.exec(term) ?? [], word = bare ?? quoted;
    if (word && !isNegated) found.push({ word, whole: rewritten(filter, (other) => (other === term ? `~${term}` : other)) });
    return term;
  });
  return found;
}

/** The plain words that a filter looks for as whole words, anywhere. */
export function wholeWords(/** @type {string} */ filter) {
  /** @type {string[]} */
  const found = [];
  rewritten(filter, (term, isNegated) => {
    if (term.startsWith("~") && !isNegated) found.push(...(term.slice(1).match(TOKENS) ?? []).filter((word) => !/^([()]|or)$/i.test(word)));
    return term;
  });
  return found.map((word) => word.replace(/^"|"$/g, ""));
}

/**
 * The filter that lists the events which have this filter's names but are not among its results.
 * @param {string} filter
 * @param {string[]} fields where the names are; an empty one is the whole value
 */
export function otherEvents(filter, fields) {
  const anyOf = (/** @type {string[]} */ all) => (all.length > 1 ? `(${all.join(" OR ")})` : all[0]);
  const widened = rewritten(filter, (term, isNegated) => {
    const [, list, value = ""] = NAME_TERM.exec(term) ?? [];
    const names = ((list ?? value).match(TOKENS) ?? []).filter((name) => !isOr(name) && name !== '""' && !name.replace(new RegExp(QUOTED, "g"), "").includes("*"));
    return isNegated || !names.length ? term : anyOf(fields.map((field) => `${field}~${anyOf(names)}`));
  });
  return withTerm(widened, partsOf(filter).length > 1 ? `-(${filter.trim()})` : `-${filter.trim()}`);
}

/** The filter without the term that the first page has added. With it, a signed result that finds nothing is inconclusive. */
export function withoutOpening(/** @type {string} */ filter) {
  const parts = partsOf(filter), rest = parts.filter((part) => !OF_BOOKKEEPING.test(part));
  return rest.length === parts.length ? filter : rest.join(" ").replace(/^and /i, "");
}

/** A filter has letters outside ASCII only between quotes, which a user who types a name does not expect. */
export const withQuotedWords = (/** @type {string} */ filter) => filter.replace(WORDS,
  (word) => (word.startsWith('"') || /^[ -~]*$/.test(word) ? word : inQuotes(word)));
