import type { ErrorFields, Trust, VerifiedReceipt } from './verify.js';

export type { ErrorFields } from './verify.js';

/** A key or value: text travels as UTF-8. */
export type Data = string | Uint8Array | ArrayBuffer;
/** What is neither text nor bytes is stored as JSON. */
export type Value = Data | object | number | boolean;

/** A place that keeps one text, such as the browser's `localStorage`. */
export interface Store {
  load(): string | null | undefined | Promise<string | null | undefined>;
  store(text: string): void | Promise<void>;
}

/** An aborted signal ends the call with `Unreachable`, or with `OutcomeUnknown` if a write was sent. */
export interface CallOptions {
  signal?: AbortSignal;
}

/** Exactly one of `vkey`, `policy` and `firstUse` is needed. */
export interface ConnectOptions extends CallOptions {
  /** The ledger's verifier key, or the name of a file with it. */
  vkey?: string;
  /** A policy (https://c2sp.org/tlog-policy): it may also ask for cosignatures. */
  policy?: string;
  /** A file, or another store: the ledger's key is taken from the node once, and insisted on from then on. */
  firstUse?: string | Store;
  /** A file, or another store, that keeps the largest checkpoint that was verified. Without it, memory does. */
  pin?: string | Store;
  /** How long failures that may pass are tried again, in milliseconds: 10,000 unless set. */
  deadlineMs?: number;
  /** A token from `scribe access add`, unless the address has it; or a JWT. */
  token?: string;
  /** A file with the token, such as a platform's JWT. It is read again each minute, and after a refusal. Not in browsers. */
  tokenFile?: string | URL;
  /** The principal to act as, if the JWT matches several. */
  principal?: string;
}

/** An older version: by its index, or the one that was current at a tree size or time. */
export interface AtOptions extends CallOptions {
  at?: number | Date | string;
}
export interface GetOptions extends AtOptions {
  index?: number;
}

export interface WriteOptions extends CallOptions {
  /** Only if the key's newest version has this index. */
  ifIndex?: number;
  /** The same write under the same key is appended once. Random unless set. */
  idempotencyKey?: string;
  /** `appended` returns earlier, without verifying; `archived` also waits for the ledger's archive. */
  wait?: 'published' | 'appended' | 'archived';
}
export interface PutOptions extends WriteOptions {
  contentType?: string;
  /** Names have only a-z 0-9 - _ . */
  metadata?: Record<string, string>;
  /** Only if the key has no value. */
  ifAbsent?: boolean;
}

/** A version as the node tells it. */
export interface Version {
  /** Text, or bytes if it is no UTF-8. */
  key: string | Uint8Array;
  index: number;
  kind: 'put' | 'delete' | 'system';
  time: Date;
  /** Null where the call does not fetch values. */
  value: Uint8Array | null;
  valueLength: number;
  contentType: string | null;
  metadata: Record<string, string>;
  /** Where the node says it. */
  author?: string | null;
  /** The index of the entry that erased the value. */
  erasedBy?: number;
  /** That entry records a loss, and no order to erase. */
  lost?: boolean;
  /** The value as text, empty for a delete. Throws where the call did not fetch the value. */
  text(): string;
  /** The value, parsed as JSON. Throws as `text` does, or if the value is not JSON. */
  json(): unknown;
}

/** A version that is in the ledger. It need not be the key's latest. */
export class Included {
  private constructor();
  /** Text, or bytes if it is no UTF-8. */
  readonly key: string | Uint8Array;
  readonly index: number;
  readonly kind: 'put' | 'delete' | 'system';
  readonly time: Date;
  /** Null in a history. */
  readonly value: Uint8Array | null;
  /** Null where the value is: the proof covers both together. */
  readonly contentType: string | null;
  readonly metadata: Record<string, string> | null;
  /** Who wrote it, by the ledger's word: empty without access control. */
  readonly author: string;
  /** The version before: null if there was none, undefined if the entry does not say. */
  readonly previous: number | null | undefined;
  readonly treeSize: number;
  readonly origin: string;
  readonly cosigners: Cosigner[];
  /** With the value it proves the same to anyone, offline. */
  readonly receipt: string;
  /** Of a write with your idempotency key: an earlier call appended it, so newer versions may exist. */
  readonly replayed: boolean;
  /** In a history and a query: the entry that erased the value. This is proved, too. */
  readonly erasure?: Erasure;
  /** Only results of `putMany` that were refused have one. */
  readonly error?: undefined;
  /** The value as text, empty for a delete. Throws in a history, which has no values, and if `erasure` is set. */
  text(): string;
  /** The value, parsed as JSON. Throws as `text` does, or if the value is not JSON. */
  json(): unknown;
  /** Writes the value to `path` and the receipt to `path.tlog-proof`. Node and Deno only. */
  save(path: string): Promise<void>;
}

export interface Cosigner {
  name: string;
  /** Seconds since 1970, by the cosigner's clock. */
  timeS: number;
}

/** A write that is in the ledger by the node's word. */
export class Appended {
  private constructor();
  readonly key: string | Uint8Array;
  readonly index: number;
  readonly time: Date;
  /** Waits until a signed checkpoint covers the entry, and verifies that it is the one that was sent. */
  verify(options?: CallOptions): Promise<Included>;
}

export interface Checkpoint {
  origin: string;
  size: number;
  rootHash: Uint8Array;
  cosigners: Cosigner[];
  /** The signed text. */
  note: string;
}

/** What is true as of a number of entries. Newer ones are not considered. */
export interface Latest {
  asOf: number;
  /** Null if the key has no value. */
  version: Included | null;
  /** The entry that deleted the key, if one did. */
  deleted: Included | null;
  /** Keep it: `scribe verify` checks it offline. */
  answer: string;
}
export interface Keys {
  asOf: number;
  /** Text, or bytes if a key is no UTF-8. */
  keys: (string | Uint8Array)[];
}

/** A Date, or text: a day, a time (UTC without a zone), or an age such as `90s`, `15m`, `24h`, `7d` or `18mo`. */
export type Moment = Date | string;

export interface QueryOptions extends CallOptions {
  /** The field with the event's time. Without it, the ledger's time counts. */
  time?: string;
  /**
   * Takes each event's time and roles from the description of its stream. The filter may name `@who`, `@what`, `@object` and `@time`.
   * It excludes `time`.
   */
  described?: boolean;
  /** Only the events of this person, under any of these names, and of the sessions that they opened. It implies `described`. */
  who?: string | readonly string[];
  /** Only the events whose object has any of these names. It implies `described`. */
  object?: string | readonly string[];
  /** The zone of the times in `time` that have none: a name such as `Europe/Berlin`, `UTC`, or an offset such as `+02:00`. */
  zone?: string;
  /** The first moment of the period. */
  fromTime?: Moment;
  /** The first moment after the period. */
  until?: Moment;
  /** Only entries from this index on. */
  fromIndex?: number;
  /** Only entries that the ledger took from this moment on. */
  appendedSince?: Moment;
  /** Only what the ledger had at this tree size or time. */
  at?: number | Date | string;
  /** At most so many results. With 0 the query only counts. */
  limit?: number;
  /** The `cursor` of earlier results, to continue after them. Pass the same prefix, filter and options; `limit` may differ. */
  cursor?: string | null;
  oldestFirst?: boolean;
  /** Lists the versions that could match, in place of the results. */
  undecided?: boolean;
  /** A field. The summary's `groups` count the results for each of its values. */
  countBy?: string;
  /** Is called for each page, with the leaves done and their total. */
  progress?: (done: number, total: number) => void;
  /** Is told of a field that no event has, of an empty prefix, or of an `at` that is rounded down, in place of `console.warn`. */
  onWarning?: (text: string) => void;
}
/** The options of a signed result. With a `limit` of 0, the file has only the counts and the coverage. */
export type DownloadOptions = Omit<QueryOptions, 'countBy' | 'cursor' | 'onWarning'>;
/** What a query adds to a version. A delete and an erased version have no value. */
export interface Queried {
  /** The ledger's time. With `time` or `described`, it is what the node read in the event, or null. */
  readonly eventTime: Date | null;
  /** With `undecided: true`, the node's reason. */
  readonly undecided: 'lost' | 'erased' | 'unreadable' | 'untimed' | null;
  /** Only with `described: true`. */
  readonly roles?: Roles;
}
/** The texts that the node read in the fields of each role. A list is empty if the role is missing or unknown. */
export interface Roles {
  readonly who: readonly string[];
  readonly what: readonly string[];
  readonly object: readonly string[];
}
/** Where the events of some keys have their time and their roles. See docs/format-results.md. */
export interface StreamDescription {
  /** One key, or a prefix that ends in `/`. A version uses the description with the longest match. */
  readonly keys: string;
  /** The keys hold no events, so their versions never match. */
  readonly ignore?: true;
  readonly time?: string;
  readonly format?: string;
  readonly other_times?: readonly string[];
  readonly other_formats?: readonly string[];
  readonly zone?: Zone;
  /** The events are lines of text. */
  readonly text?: true;
  readonly who?: readonly string[];
  readonly what?: readonly string[];
  readonly object?: readonly string[];
  /** Pairs of a field and a filter. The field belongs to `who` in each event for which the filter is not false. */
  readonly who_if?: readonly (readonly [string, string])[];
  /** A filter for the events that have no actor by their nature. The empty filter selects all. */
  readonly no_actor?: string;
  readonly session?: readonly string[];
  readonly opens_session?: readonly string[];
}
/** The zone of times that do not have their own. */
export interface Zone {
  readonly name: string;
  /** Each row has a Unix time, and the offset that applies from then on, both in seconds. */
  readonly offsets: readonly (readonly [number, number | null])[];
}
/** One log for each description, including those without any event. */
export interface Coverage {
  /** The unit of `runs` and `silence`. It is coarser than `day` only for very many logs and days. */
  readonly unit: 'day' | 'month' | 'none';
  readonly logs: readonly LogCoverage[];
}
/** The counts of one described log. Only `results`, `others` and `lacking` depend on the filter. */
export interface LogCoverage {
  readonly keys: string;
  readonly results: number;
  /** Events that are known to lie inside the period. */
  readonly events: number;
  readonly untimed: number;
  readonly erased: number;
  /** Gaps that the log's sources have recorded. */
  readonly gaps: number;
  /** Events that are not results, but have one of the names in another field. */
  readonly others: number;
  /** The events that are missing each role. */
  readonly lacking: { readonly who: number; readonly what: number; readonly object: number };
  /** When it had events: the first day or month of each run, counted from January 1970, and the run's length. */
  readonly runs: readonly (readonly [number, number])[];
  /** The longest run of whole UTC days, or months, without an event. Null if there is none, and while the summary is `partial`. */
  readonly silence: { readonly first: Date; readonly length: number } | null;
}
/** How the results match the names in the filter. Each result is counted once. */
export interface NameCounts {
  readonly whole: number;
  /** Results whose actor ends with a name, such as `CORP\ann` for `ann`. */
  readonly lastPart: number;
  /** Results that happened in one of the summary's `sessions`. */
  readonly session: number;
  /** Lines of a text log that contain a name. */
  readonly text: number;
  /** Sessions that a name opened, but that the query does not follow. */
  readonly unlistedSessions: number;
  /** The results of each distinct actor, so that a namesake shows. With 101 actors, there may be more. */
  readonly actors: readonly { readonly value: string; readonly count: number }[];
  /** Events that are not results but have a name in another field, by log and field. With 101, there may be more. */
  readonly mentions: readonly { readonly keys: string; readonly field: string; readonly count: number }[];
}
/** A session that one of the names opened, such as the access key of an assumed AWS role. */
export interface Session {
  readonly name: string;
  /** The index of the event that opened it. */
  readonly openedBy: number;
}
/** A remark of the node about a query. Programs should branch on `code`; docs/api.md lists the codes. */
export interface QueryNote {
  readonly code: string;
  readonly key: string | null;
  readonly text: string;
}
/** In how many events a field of the query is. */
export interface FieldCount {
  readonly name: string;
  readonly events: number;
  /** Events that have texts only below it, such as `user.id` for `user`. For a role: events that lack it. */
  readonly objects: number;
}
/** The counts of the pages that were read. All of it is the node's word, and so is that no result is missing. */
export interface QuerySummary {
  readonly results: number;
  /** Puts with a value that are not known to lie outside the period. */
  readonly events: number;
  /** Versions that could match, but are erased. This and the next three are what `undecided: true` lists. */
  readonly erased: number;
  readonly lost: number;
  readonly unreadable: number;
  readonly untimed: number;
  /** Events whose time has no zone, and could therefore be in any. Set `zone` to name it. */
  readonly zoneless: number;
  /** Undecided versions that were appended over a day before the period began. */
  readonly early: number;
  /** Events whose time is over a day after their appending. An early version could match only with such a time. */
  readonly ahead: number;
  /** Results whose value is erased or lost. */
  readonly erasedResults: number;
  /** Gaps that the sources of these streams have recorded. */
  readonly gaps: number;
  readonly fields: readonly FieldCount[];
  /** Fields of the query that no event has, which may be mistyped, and roles that some event lacks. */
  readonly missingFields: readonly string[];
  /** With `countBy`: the results for each value, the largest count first. */
  readonly groups: ReadonlyMap<string, number> | null;
  /** With `countBy`: results that have no text in that field. */
  readonly without: number;
  /** The number of entries that the query looks at; null before the first page. */
  readonly treeSize: number | null;
  /** The period as the node read it; null for an open end. */
  readonly from: Date | null;
  readonly until: Date | null;
  /** The query covers what the ledger had received by this time. Null before the first page. */
  readonly asOfTime: Date | null;
  /** Why a result may be missing. QUERY-3 of clients/SPEC.md lists the codes, and later releases may add some. */
  readonly open: readonly string[];
  /** Why a signed result of this query would be inconclusive; empty if it would not. Null before the last page. */
  readonly reasons: readonly string[] | null;
  readonly notes: readonly QueryNote[];
  /** The summary for people: the lines that `scribe query` prints. Their wording may change. */
  readonly sentences: readonly string[];
  /** Null without the option `zone`. */
  readonly zone: Zone | null;
  /** In a described query, after the first page: each log's events and longest silence. */
  readonly coverage: Coverage | null;
  /** Null unless the filter has a name for `@who` or `@object`. */
  readonly names: NameCounts | null;
  /** The sessions that the names in `who` opened. Their events are results, too. */
  readonly sessions: readonly Session[];
  /** Only with `described: true`, after the first page: the descriptions that the query uses. */
  readonly streams?: readonly StreamDescription[];
}
/** Fetches a page when its first result is asked for. `break` and `return()` end it. */
export interface QueryResults<T> extends AsyncGenerator<T & Queried, void, void> {
  readonly summary: QuerySummary;
  /**
   * Pass it as `cursor` to get the next page, also in another process. Null if nothing is left to read.
   * Set `limit` and read all results first: in the middle of a page, this throws `InvalidArgument`.
   */
  readonly cursor: string | null;
  /** Ends the iteration, lets the node count the rest without sending it, and returns the whole summary. */
  count(): Promise<QuerySummary>;
}

/** A whole number, true and false are searched as they are written: 17 finds `17` and `"17"`. */
export type FieldValue = string | number | bigint | boolean;

export interface FindOptions extends CallOptions {
  /** Each version that ever matched, not only current ones. */
  all?: boolean;
  /** The first event time. Text is a time with its zone, or a day in UTC such as `2026-03-01`. */
  fromTime?: Date | string;
  /** The first event time after the period. */
  until?: Date | string;
}
/** The time in the index's time field, or else the entry's. */
export interface EventTime {
  readonly eventTime: Date;
}
/** What a search found, and what it leaves open. Without `complete`, the counts are the node's word. */
export interface SearchSummary {
  readonly results: number;
  /** Matches that are no results because only current versions were asked for. */
  readonly replaced: number;
  /** Versions that were not searched because they have no readable field, from the period's beginning on. */
  readonly unreadable: number;
  /** Likewise, because their value is erased or lost. */
  readonly erased: number;
  /** How many of `erased` are lost, if that is known. An evidence file does not tell the two apart. */
  readonly lost: number | null;
  /** The field whose time counted. Without one, the ledger's time did. */
  readonly timeField: string | null;
  /** Results whose time field has no readable time. The ledger's time counted for them. */
  readonly untimed: number;
  /** Why an event may be missing: `unproved`, `empty`, `unreadable`, `erased`, `time`, `period`. See docs/indexes.md. */
  readonly open: readonly string[];
}
/** Oldest event first. Equal times are in the ledger's order. */
export interface Matches extends Array<Included & EventTime> {
  /** The index's time field, if it has one. Without `complete`, that is the node's word. */
  readonly timeField: string | null;
  readonly summary: SearchSummary;
}
/** All matches among the first `asOf` entries. */
export interface CompleteMatches extends Matches {
  readonly asOf: number;
  /** Up to when the search covers the ledger. */
  readonly asOfTime: Date;
  /** Versions that were not searched, from the period's beginning on: those without a readable field, and erased ones. */
  readonly unreadable: number;
  readonly erased: number;
  /** The evidence file. It proves the same to anyone, offline. */
  readonly evidence: Uint8Array;
  /** Writes the evidence file, which `scribe verify` takes. Node and Deno only. */
  save(path: string): Promise<void>;
}

/** Collects operations, and sends nothing before `commit`. A key with a condition may appear only once. */
export class Transaction {
  private constructor();
  put(key: Data, value: Value, options?: Pick<PutOptions, 'contentType' | 'metadata' | 'ifAbsent' | 'ifIndex'>): this;
  delete(key: Data, options?: { ifIndex?: number }): this;
  /** A condition on a key that is not written. It leaves no entry, so that it held is the node's word. */
  check(key: Data, condition: { ifAbsent: true } | { ifIndex: number }): this;
  /** A verified entry for each put and delete, in their order. */
  commit(options?: CallOptions & { idempotencyKey?: string; wait?: 'published' | 'archived' }): Promise<Included[]>;
}

export type Write<V = Data> =
  | { key: Data; value: V; contentType?: string; metadata?: Record<string, string>; idempotencyKey?: string; delete?: false }
  | { key: Data; delete: true; idempotencyKey?: string };

export interface RefusedWrite {
  key: string | Uint8Array;
  /** Rarely it is an `Erased`: the write was appended, and erased before it was verified. */
  error: Refused;
}

/** An erasure entry that is in the ledger. It has only the fields that its action uses. */
export interface Erasure {
  readonly index: number;
  readonly time: Date;
  readonly author: string;
  readonly action: 'erase' | 'hold' | 'retain' | 'guard' | 'end' | 'done' | 'allow';
  /** It is only a request, and has no effect. */
  readonly requested: boolean;
  /** The first key of its range, and the first key after it. */
  readonly start: string | Uint8Array;
  readonly end: string | Uint8Array | null;
  readonly reference: string;
  /** The request that it confirms, or the rule of retention that it follows. */
  readonly basis?: number;
  readonly ground?: 'request' | 'mistake' | 'retention' | 'lost' | 'again';
  /** It erases puts below this index. Or it reports the erasures below it as done. */
  readonly below?: number;
  readonly onlyIndex?: number;
  readonly ageMs?: number;
  readonly secondAuthor?: boolean;
  readonly ends?: number;
  readonly principal?: number;
  readonly inArchive?: 'none' | 'replaced' | 'may_keep_versions';
  /** It proves the same to anyone, offline. */
  readonly receipt: string;
  /** Whether it erases the value of a put with this key and index. */
  covers(key: Data, index: number): boolean;
}

export interface OrderOptions extends CallOptions {
  key?: Data;
  /** All keys that begin so, in place of one key. */
  prefix?: Data;
  /** A ticket or a case number. It stays in the ledger for ever. */
  reference?: string;
  /** Only counts what would be erased. */
  dryRun?: boolean;
  /** False does not delete the keys whose newest version is erased. */
  tombstones?: boolean;
  idempotencyKey?: string;
}
export interface EraseOptions extends OrderOptions {
  /** Only this version, or only these: 1 to 1,024. */
  index?: number;
  indexes?: Iterable<number>;
  ground?: 'request' | 'mistake' | 'lost' | 'again';
  /** That of a dry run: no more is erased than it has counted. */
  below?: number;
}
/** docs/api.md says which action takes which. */
export interface RuleOptions extends OrderOptions {
  ageMs?: number;
  /** Accepts a hold or a retention rule on `KEY` although `KEY/` has values, and the reverse. */
  exact?: boolean;
  secondAuthor?: boolean;
  principal?: number;
  basis?: number;
}
/** What an order has done, or would do. `erasures` are proved; the rest is the node's word. */
export interface Ordered {
  /** How many values it erases that were not erased before, of how many keys, and how many are the newest of their key. */
  values: number;
  keys: number;
  current: number;
  deleted: number;
  below: number;
  /** A guard is in force, so this is only a request. Nothing is erased before it is confirmed. */
  requested: boolean;
  written: boolean;
  /** The entries that were written. If nothing was left to erase, the earlier ones. */
  erasures: Erasure[];
  /** In a dry run, where `deleted` is 0: how many keys the order would delete. */
  wouldDelete?: number;
  /** The first few of the keys. */
  firstKeys?: string[];
  /** After a hold is set or ended, if the ledger has an archive. If false, a loss of all nodes would undo the change. */
  archived?: boolean;
  /** The references of the orders that the end of a hold leaves open. `forget` finishes each. */
  openOrders?: string[];
}
/** Where a person's data is. Leave out what you do not need: `undefined` is refused. */
export interface Places {
  /** All versions of these keys go, and the keys are deleted. */
  keys?: readonly (string | Uint8Array)[];
  /** The same for all keys below these names. Each ends in `/`. */
  prefixes?: readonly string[];
  /** As in a query, but without ages. The results go, and their keys stay. */
  searches?: readonly { prefix: string; filter: string; time?: string; zone?: string; fromTime?: Moment; until?: Moment }[];
  /** Fields of the filters that are spelled right, although no event may have them. */
  mayLack?: readonly string[];
}
export interface ForgetOptions extends CallOptions {
  /** Limits the wait until the bytes are gone. The default is two hours. */
  timeoutMs?: number;
  /** Accepts that versions stay which could match, but are unreadable or untimed. */
  keepUndecided?: boolean;
}
/** Values that stay because of the hold at the index `hold`. Several holds may keep the same value. */
export interface HeldPart {
  hold: number;
  reference: string;
  place: string;
  values: number;
  untilMs?: number;
}
/** How far an order is, by the node's word. docs/api.md describes the fields. */
export interface OrderStatus {
  reference: string;
  treeSize: number;
  state: 'requested' | 'unfinished' | 'open' | 'cancelled' | 'in_force' | 'done' | 'none';
  values: number;
  newest?: number;
  beganMs?: number;
  places: string[];
  waiting: { author: string; first: number; values: number; places: string[]; readyMs: number }[];
  cancelledValues: number;
  /** The values that holds keep from the order. */
  heldValues: number;
  /** The values that holds no longer keep. `forget` erases them, and needs only the reference. */
  releasedValues: number;
  partial: boolean;
}
/** What would go, and what would stay, by the node's word. docs/api.md describes the fields. `forget` refuses a copy of it. */
export interface ForgetPlan {
  treeSize: number;
  values: number;
  keys: number;
  firstKeys: string[];
  wouldDelete: number;
  held: HeldPart[];
  undecided: number;
  firstUndecided: number[];
  guarded: boolean;
  notes: string[];
  earlier: OrderStatus;
}
/** An order that is done. `forget` says what is proved. */
export interface Forgotten {
  /** Keep this text: `scribe verify` checks it offline. */
  file: string;
  /** How many values the order has erased, in all its runs. */
  values: number;
  held: HeldPart[];
  undecided: number;
  notes: string[];
  /** The order has further entries, which the caller may not see. */
  partial: boolean;
  /** The order also has entries outside these places. Nothing is said of what stays there. */
  otherPlaces: boolean;
  /** The archive's store may keep old versions of its objects, with the erased values. Its operator must delete them. */
  mayKeepVersions: boolean;
}
/** An erasure entry as docs/api.md describes it. */
export interface ErasureView {
  index: number;
  action: Erasure['action'];
  state: 'requested' | 'confirmed' | 'ended' | 'in_force' | 'done';
  [field: string]: unknown;
}

/** Verifies offline that the entry of `receipt` was erased by that of `erasure`, and that `done` reports it carried out. */
export function verifyErasure(
  receipt: string | Uint8Array, erasure: string | Uint8Array, trust: Trust, done?: string | Uint8Array,
): Promise<VerifiedReceipt & { erasure: Erasure }>;

export interface WatchOptions extends CallOptions {
  prefix?: Data;
  /** One key, in place of a prefix. It needs only the right to read that key. */
  key?: Data;
  /** The first index. Unless set, the watch begins at the call, or with the first entry if it is `untilNow`. */
  fromIndex?: number;
  /** Ends the watch with the newest entry of now. */
  untilNow?: boolean;
}

export interface WatchStart {
  /** Is fulfilled when the watch knows its first index. Later calls of the same client wait for that by themselves. */
  readonly ready: Promise<void>;
}

/** A client that returns only what it verified. */
export class Ledger {
  private constructor();
  readonly unverified: Unverified;
  /** Null is the node's word, and so is "current": `latest` proves both. */
  get(key: Data, options?: GetOptions): Promise<Included | null>;
  /** The latest version of a key, or that it has no value, proved. */
  latest(key: Data, options?: CallOptions & { at?: number }): Promise<Latest>;
  /** All keys with a value that begin so, in byte order, proved complete. `scribe verify` checks each of the `answers` offline. */
  keys(prefix?: Data, options?: CallOptions & { at?: number }): Promise<Keys & { readonly answers: string[] }>;
  /** The indexes of all versions of a key, newest first, proved complete. */
  versions(key: Data, options?: CallOptions & { at?: number }): Promise<{ asOf: number; indexes: number[]; readonly answers: string[] }>;
  /**
   * The versions of one key, or of all keys below a name that ends in `/`, that match a filter. Newest first. Each is proved to be
   * in the ledger, below the prefix and in order. That it matches, that none is missing, and the counts in `summary` are the node's word.
   */
  query(prefix: string, filter?: string, options?: QueryOptions): QueryResults<Included>;
  /** The versions whose field has this value, by a field index. Only `complete` proves that they are current, and that none is missing. */
  find(prefix: string, field: string, value: FieldValue, options: FindOptions & { complete: true }): Promise<CompleteMatches>;
  find(prefix: string, field: string, value: FieldValue, options?: FindOptions & { complete?: boolean }): Promise<Matches>;
  /** Each event becomes a version of the key, in order. It is `Data`, or what JSON can hold. `Refused` names an event as `operation`. */
  append(
    key: Data,
    events: Iterable<unknown> | AsyncIterable<unknown>,
    options?: Pick<PutOptions, 'contentType' | 'metadata' | 'idempotencyKey' | 'signal'>,
  ): Promise<Included[]>;
  /** Writes that take effect together or not at all. */
  transaction(): Transaction;
  put(key: Data, value: Value, options: PutOptions & { wait: 'appended' }): Promise<Appended>;
  put(key: Data, value: Value, options?: PutOptions & { wait?: 'published' | 'archived' }): Promise<Included>;
  delete(key: Data, options: WriteOptions & { wait: 'appended' }): Promise<Appended>;
  delete(key: Data, options?: WriteOptions & { wait?: 'published' | 'archived' }): Promise<Included>;
  /** Newest first, without values: `get(key, { index })` fetches one. That the list is complete is not proved. */
  history(key: Data, options?: AtOptions): AsyncGenerator<Included, void, void>;
  /**
   * Once a node has answered, it outlasts any outage, unless it is `untilNow`. End it with `break`, `return()`, `signal` or `close()`.
   * An error has `nextIndex`. With a prefix or key, that no entry is missing is the node's word.
   */
  watch(options?: WatchOptions & {
    /** Is called in place of yielding a version whose value is erased. */
    onErased?: (erased: Erased) => unknown;
  }): AsyncGenerator<Included, void, void> & WatchStart;
  /**
   * Erases what no hold keeps of a person's data, for good, and waits until the bytes are gone. If anything else stays, it throws
   * `NotForgotten`. After that, or after `OutcomeUnknown`, the same call finishes the order.
   *
   * It is proved that the ledger has the file's erase entries, under this reference, that it has reported them done, and that it
   * has the holds' entries. That the entries reach these places, that nothing else stays, and all counts are the node's word.
   * `scribe verify` also checks the file's receipts of erased versions.
   */
  forget(reference: string, options: Places & ForgetOptions): Promise<Forgotten>;
  /** The same for a plan that you have shown. It erases no more than that. */
  forget(plan: ForgetPlan, options?: ForgetOptions): Promise<Forgotten>;
  /** What `forget` would erase, and what would stay. It writes nothing. */
  planForget(reference: string, places: Places & CallOptions): Promise<ForgetPlan>;
  orderStatus(reference: string, options?: CallOptions): Promise<OrderStatus>;
  /** Confirms an order's requests. `below` is the `treeSize` of the status that you have read: later requests go on waiting. */
  confirmOrder(reference: string, below: number, options?: CallOptions): Promise<OrderStatus>;
  /** Cancels the requests that `confirmOrder` would confirm. */
  cancelOrder(reference: string, below: number, options?: CallOptions): Promise<OrderStatus>;
  /** Erases values for good. Names, times and authors stay. Returns when that is in force, and its entries are verified. */
  erase(options: EraseOptions): Promise<Ordered>;
  /** Waits until an erasure is carried out everywhere, and returns the done entry. After 10 minutes, or `timeoutMs`: `Unreachable`. */
  waitErased(index: number, options?: CallOptions & { timeoutMs?: number }): Promise<Erasure>;
  erasure(index: number, options?: CallOptions): Promise<Erasure>;
  /** Sets or ends a hold, a rule of retention, the guard or a right; confirms a request; runs retention. */
  orderErasure(action: 'hold' | 'retain' | 'guard' | 'allow' | 'end' | 'confirm' | 'run', options?: RuleOptions): Promise<Ordered>;
  /** Yields a result for each write, in order. `done` counts those that were refused, too. */
  putMany(
    writes: Iterable<Write<Value>> | AsyncIterable<Write<Value>>,
    options?: CallOptions & {
      progress?: (done: number, total: number | null) => void;
      /** Sends the next part while one is verified. If you stop early, or a proof fails, that part may be appended too. */
      sendAhead?: boolean;
    },
  ): AsyncGenerator<Included | RefusedWrite, void, void>;
  checkpoint(options?: CallOptions): Promise<Checkpoint>;
  /** Verifies a receipt from anywhere, for this key and value if they are given. */
  verify(receipt: string | Uint8Array, options?: CallOptions & { key?: Data; value?: Value }): Promise<Included>;
  /** Ends all calls and watches, as an aborted `signal` does. Later calls fail, too. */
  close(): void;
}

/** What is only the node's word. */
export interface Unverified {
  get(key: Data, options?: GetOptions): Promise<Version | null>;
  keys(options?: AtOptions & { prefix?: Data; start?: Data; end?: Data }): AsyncGenerator<{ key: string | Uint8Array; index: number }, void, void>;
  history(key: Data, options?: AtOptions): AsyncGenerator<Version, void, void>;
  query(prefix: string, filter?: string, options?: QueryOptions): QueryResults<Version>;
  /**
   * Writes the result of a query to a file that the voters have signed. It is not verified: `scribe verify` does that.
   * The client checks only that the file has this question, and ends whole. After an error, `path` is as it was. Node and Deno only.
   */
  downloadSignedResult(path: string, prefix: string, filter?: string, options?: DownloadOptions): Promise<void>;
  find(prefix: string, field: string, value: FieldValue, options?: FindOptions): AsyncGenerator<Version & EventTime, void, void>;
  erasures(options?: CallOptions & { fromIndex?: number; action?: Erasure['action'] }): AsyncGenerator<ErasureView, void, void>;
  erasureStatus(index: number, options?: CallOptions): Promise<ErasureView>;
  entries(options?: CallOptions & { fromIndex?: number }): AsyncGenerator<Version, void, void>;
  watch(options?: WatchOptions): AsyncGenerator<Version, void, void> & WatchStart;
}

/** Asks a node only for `firstUse`. `checkpoint()` shows at once whether a node answers and has the trusted key. */
export function connect(addresses: string | string[], options: ConnectOptions): Promise<Ledger>;

/** Matches every error of this package with `instanceof`. */
export class ScribeError extends Error {}
/** No node could be reached. Nothing was done. */
export class Unreachable extends Error {}
/** The node refused. Branch on `code`, never on text. */
export class Refused extends Error {
  readonly code: string;
  readonly status: number;
  readonly detail: string;
  readonly hint?: string;
  /** The key's newest version, if the node told it. */
  readonly currentIndex?: number;
  /** Names the request in the node's log. */
  readonly requestId?: string;
  /** Which operation of a transaction, or which event of `append`, was refused, from 0. */
  readonly operation?: number;
  /** Where the mistake in a query's filter begins and ends, in bytes of its UTF-8. */
  readonly filterAt?: [number, number];
  /** With the code `erased`: the version and its erasure, by the node's word. Only `Erased` is proved. */
  readonly index?: number;
  readonly erasedBy?: number;
  /** With the code `erased`: the node says that the value is lost, and that no one ordered its erasure. */
  readonly lost?: boolean;
}
/** `forget` has found nothing, or values stay that no hold keeps. */
export class NotForgotten extends Error {
  readonly reason: 'waiting' | 'left' | 'undecided' | 'nothing_found';
  readonly status: OrderStatus;
  /** The order's verified file so far. It may be empty. */
  readonly file: string;
}
/** The value of `entry` is gone for good, by the order `erasure`: both are proved. After a write, all of it is appended. */
export class Erased extends Error {
  readonly entry: Included;
  readonly erasure: Erasure;
  /** `erasure` records a loss, and is no order. */
  readonly lost: boolean;
}
/** Something does not match. Do not use the answer. */
export { VerificationError as VerificationFailed } from './verify.js';
export { NeedsNewerVersion } from './verify.js';
/** A key as `scribe` shows it to people. */
export function showKey(key: Data): string;
/** The write may be in the ledger. Sent again with the same `idempotencyKey`, it is appended at most once. */
export class OutcomeUnknown extends Error {
  readonly idempotencyKey: string;
  /** Where the node says that it appended the write, if only the proof is missing. */
  readonly index?: number;
  readonly cause: Error;
}
/** An argument cannot be used. Nothing was sent. */
export class InvalidArgument extends Error {}
/** The answer is not of this API, or of a newer version. */
export class UnexpectedAnswer extends Error {}

export interface ScribeError extends ErrorFields {}
export interface Unreachable extends ErrorFields {}
export interface Refused extends ErrorFields {}
export interface NotForgotten extends ErrorFields {}
export interface Erased extends ErrorFields {}
export interface OutcomeUnknown extends ErrorFields {}
export interface InvalidArgument extends ErrorFields {}
export interface UnexpectedAnswer extends ErrorFields {}
