// What a described query adds to a page: the descriptions of the streams, and the roles of each result.
import { listOf, UnexpectedAnswer } from './errors.js';

export const ROLE_FIELDS = ['@who', '@what', '@object'];
export const TIME_FIELD = '@time';

/**
 * @param {any} page
 * @param {boolean} isDescribed
 * @returns {import('../index.js').StreamDescription[] | undefined}
 */
export function streamsOf(page, isDescribed) {
  if (!isDescribed) {
    if (page.streams != null) throw new UnexpectedAnswer('a page of a plain query has descriptions');
    return undefined;
  }
  /** @type {any[]} */
  const streams = listOf(page, 'streams');
  if (streams.some((stream) => typeof stream?.keys !== 'string')) throw new UnexpectedAnswer('a description of a page has no keys');
  if (new Set(streams.map(({ keys }) => keys)).size < streams.length) throw new UnexpectedAnswer('a page has two descriptions of the same keys');
  return streams;
}

/**
 * @param {any} entry
 * @returns {import('../index.js').Roles}
 */
export function rolesOf(entry) {
  const [who, what, object] = ['who', 'what', 'object'].map((role) => entry.roles?.[role]);
  if ([who, what, object].every((texts) => Array.isArray(texts) && texts.every((text) => typeof text === 'string'))) return { who, what, object };
  throw new UnexpectedAnswer('a role of a result is not a list of texts');
}
