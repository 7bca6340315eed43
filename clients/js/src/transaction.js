// A transaction on its way: writes that take effect together, and conditions on other keys.
import { toFields, toKey } from './bytes.js';
import { InvalidArgument } from './errors.js';
import { checkCondition, checkOptions, checkWait } from './options.js';
import { encodeValue, toMetadata } from './values.js';

const OPERATIONS_MAX = 1024;

/**
 * @typedef {string | Uint8Array | ArrayBuffer} Data
 * @typedef {{ ifAbsent?: boolean, ifIndex?: number, contentType?: string, metadata?: Record<string, string> }} Options
 * @typedef {{ key: Uint8Array, value?: Uint8Array, sent: Options & { isDelete: boolean } }} Write
 * @typedef {{ idempotencyKey?: string, wait?: string, signal?: AbortSignal }} CommitOptions
 * @typedef {(operations: object[], writes: Write[], options: CommitOptions) => Promise<unknown[]>} Send
 */

/** Collects operations, and sends nothing before `commit`. A key with a condition may appear only once. */
export class Transaction {
  #send;
  /** @type {object[]} */
  #operations = [];
  /** @type {Write[]} */
  #writes = [];

  /** @param {Send} send */
  constructor(send) {
    this.#send = send;
  }

  /**
   * Appends a version.
   * @param {Data} key
   * @param {unknown} given
   * @param {Options} [options]
   */
  put(key, given, options) {
    const checked = checkOptions(options, 'put in a transaction', ['contentType', 'metadata', 'ifAbsent', 'ifIndex']);
    const { value, contentType } = encodeValue(given, checked.contentType);
    return this.#add('put', key, value, { ...checked, contentType });
  }

  /**
   * Appends a tombstone.
   * @param {Data} key
   * @param {Options} [options]
   */
  delete(key, options) {
    return this.#add('delete', key, undefined, checkOptions(options, 'delete in a transaction', ['ifIndex']));
  }

  /**
   * A condition on a key that is not written. It leaves no entry, so that it held is the node's word.
   * @param {Data} key
   * @param {Options} options
   */
  check(key, options) {
    const checked = checkOptions(options, 'check', ['ifAbsent', 'ifIndex']);
    if (!checked.ifAbsent && checked.ifIndex === undefined) throw new InvalidArgument('a check has one condition: ifAbsent or ifIndex');
    return this.#add('check', key, undefined, checked);
  }

  /**
   * @param {'put' | 'delete' | 'check'} kind
   * @param {Data} name
   * @param {Uint8Array | undefined} value
   * @param {Options} options
   */
  #add(kind, name, value, options) {
    checkCondition(options);
    const key = toKey(name), { contentType, ifAbsent, ifIndex } = options, metadata = toMetadata(options.metadata);
    const condition = ifAbsent ? { if_absent: true } : { if_index: ifIndex };
    this.#operations.push({ [kind]: { ...toFields(key, value, contentType, metadata), ...condition } });
    if (kind !== 'check') this.#writes.push({ key, value, sent: { isDelete: !value, contentType, metadata, ifAbsent, ifIndex } });
    return this;
  }

  /**
   * Sends all operations. Returns a verified entry for each put and delete, in their order.
   * @param {CommitOptions} [options]
   */
  async commit(options) {
    const checked = checkOptions(options, 'commit', ['idempotencyKey', 'wait', 'signal']);
    checkWait(checked.wait, ['published', 'archived']);
    if (!this.#writes.length || this.#operations.length > OPERATIONS_MAX) {
      throw new InvalidArgument(`a transaction has 1 to ${OPERATIONS_MAX} operations, with a put or delete; `
        + `found ${this.#operations.length} operations and ${this.#writes.length} writes`);
    }
    return this.#send([...this.#operations], [...this.#writes], checked);
  }
}
