// The fields of an event as a filter sees them, and which of them look like times or deserve a column.
import { textOf } from "../field.js";
import { eachField } from "./json.js";
import { nameOfPath } from "./terms.js";

/**
 * `fields` has the texts of each field, by the name that a filter gives it.
 * @typedef {import("./log.js").Entry & {key?: string, fields: Map<string, string[]>, metadata?: Record<string, string>, undecided?: string,
 *   roles?: Record<string, string[]>}} Row
 */

/** The label of each role, by its name in the filter of a described search. */
export const ROLE_LABELS = { "@who": "Who", "@what": "What", "@object": "Object" };
/** A described search reads the JSON inside so many strings. */
const STRINGS_MAX = 3;
export const OFFERED = 1000;
const COLUMNS = 6;
/** A day, a time in a form that a filter reads, or seconds to nanoseconds from 2001 to 2033. */
const TIME = /^(\d{4}-\d\d-\d\d([Tt ]\d\d:\d\d:\d\d([.,]\d+)?([Zz]| UTC| GMT| ?[+-]\d\d(:?\d\d)?)?)?|1\d{9}(\d{3}){0,3}(\.\d+)?)$/;
const LONG = /^([^]{49}|[\da-f-]{32,}$)/i;
/** What audit logs call the actor, the action, its object, its outcome and the address. */
const ROLES = [/actor|user|principal|subject|author|email/i, /action|verb|operation|method|event_?(name|type)|activity/i,
  /target|resource|object|repo|path|url/i, /error|outcome|result|status|decision/i, /(^|[._])ip|I[Pp]|[Aa]ddr/];
/** Names that say little about what happened. */
const NOISE = /user_?agent|version$|(request|event|trace|span|session)_?id$/i;
/** The columns of CloudTrail, Kubernetes and Okta. The second and the third name identify the log. */
const KNOWN_LOGS = [
  ["userIdentity.arn", "eventName", "eventSource", "errorCode", "sourceIPAddress"],
  ["user.username", "verb", "objectRef.resource", "objectRef.namespace", "objectRef.name", "responseStatus.code"],
  ["actor.alternateId", "eventType", "outcome.result", "target.displayName", "client.ipAddress"],
];

/**
 * @param {Omit<Row, "fields">} entry
 * @returns {Row}
 */
export function withFields(entry) {
  /** @type {Map<string, string[]>} */
  const fields = new Map();
  const { value, metadata = {}, roles } = entry;
  /** @type {(json: string | undefined, above: string[], strings: number) => boolean} */
  const read = (json, above, strings) => eachField(json, (parts, token) => {
    // Without positions, a name stands for every element of an array.
    const path = [...above, ...parts.filter((part) => typeof part === "string")];
    if (/^([[{]|null)/.test(token) || (roles && strings < STRINGS_MAX && read(textOf(token), path, strings + 1))) return;
    const name = nameOfPath(path.join(".").toWellFormed());
    if (name && !fields.get(name)?.push(textOf(token))) fields.set(name, [textOf(token)]);
  });
  const isRead = !("piece" in metadata) && read(value, [], 0);
  if (!isRead) fields.clear();
  for (const [name, text] of Object.entries(metadata)) fields.set(`@meta.${name}`, [text]);
  for (const name of roles ? Object.keys(ROLE_LABELS) : []) {
    const texts = roles?.[name.slice(1)] ?? [];
    if (texts.length) fields.set(name, texts);
    else fields.delete(name);
  }
  return { ...entry, fields };
}

/** @type {(texts: string[], form: RegExp) => boolean} */
const areMost = (texts, form) => texts.filter((text) => form.test(text)).length > texts.length / 2;
/** @param {Row[]} rows */
export const allNamesOf = (rows) => [...new Set(rows.flatMap((row) => [...row.fields.keys()].filter((name) => !(row.roles && name in ROLE_LABELS))))];
/** Events with generated names could have thousands. @param {Row[]} rows */
export const namesOf = (rows) => allNamesOf(rows).slice(0, OFFERED);
/** @type {(rows: Row[], name: string) => string[]} */
const textsOf = (rows, name) => rows.flatMap((row) => row.fields.get(name)?.join(", ") ?? []);
/** @type {(rows: Row[], name: string) => boolean} */
const looksLikeTime = (rows, name) => areMost(textsOf(rows, name), TIME);

/** Whether a role's column already shows this field in each row that has it. @param {Row[]} rows @param {string} name */
export const repeatsRole = (rows, name) => Object.keys(ROLE_LABELS).some((role) => textsOf(rows, name).length
  && rows.every(({ fields }) => !fields.has(name) || String(fields.get(name)) === String(fields.get(role))));

/**
 * The fields that look like times. The outermost come first: a nested one is often the time of something else, such as a session.
 * @param {Row[]} rows
 */
export const timesOf = (rows) => namesOf(rows).filter((name) => looksLikeTime(rows, name)).sort((a, b) => a.split(".").length - b.split(".").length);

/**
 * The columns until the user chooses: short fields that many rows have. First come who, what, on what, outcome and address.
 * @param {Row[]} rows
 * @param {string[]} asked the fields that the question names
 */
export function firstColumns(rows, asked) {
  const known = KNOWN_LOGS.find((names) => names.slice(1, 3).every((name) => textsOf(rows, name).length > rows.length / 2));
  if (known && textsOf(rows, known[0]).length) {
    return [...new Set([...known, ...asked])].filter((name) => textsOf(rows, name).length && !looksLikeTime(rows, name)).slice(0, COLUMNS + 1);
  }
  const fit = namesOf(rows).flatMap((name) => {
    const texts = textsOf(rows, name).filter(Boolean), kinds = new Set(texts).size;
    if (texts.length < rows.length / 3 || areMost(texts, LONG) || areMost(texts, TIME)) return [];
    const isTelling = kinds > 1 || asked.includes(name);
    return { name, isTelling, rank: (NOISE.test(name) ? 200 : isTelling ? 0 : 100) + name.split(".").length - (/name|email|login/i.test(name) ? 0.5 : 0) };
  }).sort((a, b) => a.rank - b.rank);
  const roleOf = (/** @type {string} */ name) => (NOISE.test(name) ? -1 : ROLES.findIndex((role) => role.test(name)));
  const cast = ROLES.flatMap((_, role) => fit.find(({ name }) => roleOf(name) === role) ?? []);
  const chosen = new Set([...fit.filter(({ name }) => asked.includes(name)), ...cast.slice(0, 4), ...fit.filter(({ name, isTelling }) =>
    isTelling && roleOf(name) === 2).slice(0, 3), ...cast, ...fit]);
  const order = (/** @type {string} */ name) => (roleOf(name) + 1 || 3.5);
  // The order must not change when a term is added.
  return [...chosen].slice(0, COLUMNS).map(({ name }) => name).sort((a, b) => order(a) - order(b) || (a < b ? -1 : 1));
}
