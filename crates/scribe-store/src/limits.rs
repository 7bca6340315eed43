//! All maximums, each with its reason. Input is measured against them before memory is allocated.
//!
//! Sizes are in bytes; names of times end in their unit. The settings of a user are in `cli/settings/`; here
//! are their defaults and hard ceilings.

/// Longest key. Keys are in the leaf, and a leaf must stay far below the 65,535 bytes of a C2SP entry bundle.
pub const KEY_LENGTH_MAX: usize = scribe_proof::leaf::KEY_LENGTH_MAX;
/// Longest value unless configured otherwise.
pub const VALUE_LENGTH_DEFAULT_MAX: usize = 8 * MIB;
/// Longest value that can be configured: a value travels in one frame, and a frame is held in memory whole.
pub const VALUE_LENGTH_CEILING: usize = 32 * MIB;
/// Encoded metadata (content type and user pairs) of one entry, 8,192 bytes. Part of the format: lowering it would make
/// old entries invalid.
pub const METADATA_LENGTH_MAX: usize = scribe_proof::leaf::METADATA_LENGTH_MAX;
/// Operations in one transaction: a transaction is one frame, and its position is a 16-bit number in the leaf.
pub const TRANSACTION_OPERATIONS_MAX: usize = scribe_protocol::wire::TRANSACTION_OPERATIONS_MAX;
/// Erasure entries of one order. They are one transaction.
pub const ERASURES_AT_ONCE_MAX: usize = TRANSACTION_OPERATIONS_MAX;
/// Bytes of keys, metadata and values in one transaction.
pub const TRANSACTION_BYTES_MAX: usize = scribe_protocol::limits::TRANSACTION_BYTES_MAX;
/// Idempotency key of a client; the ledger keeps only its hash.
pub const IDEMPOTENCY_KEY_LENGTH_MAX: usize = 255;
/// How long the outcome of a write is remembered under its idempotency key, in ledger time (24 hours). The documents and
/// the help of the command line repeat the number. The step between
/// two entries counts as one hour at most.
pub const IDEMPOTENCY_WINDOW_MS: u64 = scribe_protocol::limits::IDEMPOTENCY_WINDOW_MS;
/// A sole voter whose clock is further ahead of the newest time it has seen asks the operator (7 days). A laptop that
/// was off for a weekend must simply work.
pub const CLOCK_LEAP_MAX_MS: u64 = 7 * 24 * 60 * 60 * 1_000;

/// Principals of a ledger. Every node keeps their permissions in memory, and a change copies them.
pub(crate) const PRINCIPALS_MAX: usize = 10_000;
/// Length of a principal's name.
pub(crate) const PRINCIPAL_NAME_LENGTH_MAX: usize = 64;
/// Names in one permission: each request compares its key with all of them.
pub(crate) const PERMISSION_NAMES_MAX: usize = 32;
/// Tokens of one principal: enough to rotate them one after the other.
pub(crate) const PRINCIPAL_TOKENS_MAX: usize = 8;
/// Body of an access entry: a leaf has at most 16,384 bytes.
pub(crate) const ACCESS_RECORD_LENGTH_MAX: usize = 16_000;
/// Changes of access in one request: each is an entry, and all go into one frame.
pub const ACCESS_CHANGES_MAX: usize = 512;
/// Body of a change of access: all its records, and what JSON adds.
pub const ACCESS_BODY_LENGTH_MAX: usize = 4 * MIB;
/// Wrong tokens from one address in a second. Each costs a question to the leader.
pub const WRONG_TOKENS_PER_SECOND: u64 = 20;

/// Operations in one frame, which is one Raft entry.
pub const FRAME_OPERATIONS_MAX: usize = 1_024;
/// Bytes after which the sequencer closes a frame. A larger operation gets a frame of its own.
pub const FRAME_BYTES_TARGET: usize = MIB;
/// Most bytes a frame's public or private part may declare: a transaction of the largest values plus its tables.
pub const FRAME_PART_LENGTH_MAX: usize = 48 * MIB;
/// Frames proposed and not yet answered. Enough to overlap encoding, syncing and applying; few enough to form batches.
pub const FRAMES_IN_FLIGHT_MAX: usize = 4;
/// Bytes of writes in the sequencer at once; beyond it a write is refused with `overloaded`.
pub const SEQUENCER_BYTES_MAX: usize = 64 * MIB;
/// Writes in the sequencer at once.
pub const SEQUENCER_SUBMISSIONS_MAX: usize = 65_536;

/// Bytes of frames in one append to a peer, beyond its first frame.
pub const REPLICATION_BYTES_MAX: usize = 4 * MIB;
/// Tree heads, votes, status and other small messages between nodes.
pub const PEER_CONTROL_LENGTH_MAX: usize = MIB;
/// The list of sealed segments offered as a snapshot: some hundred bytes for each segment.
pub const SNAPSHOT_OFFER_LENGTH_MAX: usize = 96 * MIB;
/// Segments in one snapshot offer: 12 TiB of frames. Nodes send only the last page of a longer list.
pub const SNAPSHOT_SEGMENTS_MAX: usize = 200_000;
/// Entries in one append to a peer.
pub const APPEND_FRAMES_MAX: usize = 4_096;
/// New nodes that one member admits at once: each costs a disk access and a log entry.
pub const JOINS_AT_ONCE_MAX: usize = 2;
/// Piece of a segment file fetched from a peer at once: an interrupted transfer loses no more.
pub const SEGMENT_PIECE_LENGTH: usize = MIB;
/// Default time without progress in an append or a piece of a segment until the connection counts as dead.
pub const PEER_PROGRESS_MS: u64 = 10_000;
/// Default time for the answer to a small request between nodes, such as the one for the leader's read index.
pub const PEER_REQUEST_MS: u64 = 2_000;
/// Default time for connecting to one address of a node.
pub const PEER_CONNECT_MS: u64 = 2_000;
/// Addresses tried for one host name, in the order the system gives them.
pub const PEER_ADDRESSES_MAX: usize = 8;
/// How long a former leader may still answer writes forwarded to it: enough for a handover, short if unreachable.
pub const FORMER_LEADER_GRACE_MS: u64 = 1_000;

/// How long a read waits for the leaf index in `Scribe-Min-Index`.
pub const MIN_INDEX_WAIT_MS: u64 = 5_000;
/// How long `/health/ready` waits for a majority: longer than an election needs, shorter than a probe waits.
pub const READY_BARRIER_MS: u64 = 2_000;
/// Default validity of a join token: time to carry it to another machine.
pub const JOIN_TOKEN_VALIDITY_DEFAULT_S: u64 = 60 * 60;
/// Longest validity of a join token: its holder can become a member.
pub const JOIN_TOKEN_VALIDITY_MAX_S: u64 = 7 * 24 * 60 * 60;
/// JSON body of a change of the cluster: a few numbers.
pub const CLUSTER_BODY_LENGTH_MAX: usize = 4 * 1_024;

/// Ledger keys beside the first in a key directory: a rotation a year for decades, and a bound on a peer's writes.
pub const LEDGER_KEYS_MAX: usize = 64;

/// Writes that wait to be forwarded to the leader; beyond it a write is refused with `overloaded`.
pub const FORWARD_WAITING_MAX: usize = 16_384;
/// Writes in one message to the leader.
pub const FORWARD_JOBS_MAX: usize = 256;
/// Unanswered messages to the leader.
pub const FORWARDS_IN_FLIGHT_MAX: usize = 8;
/// Log entries received but not applied; with more, a node is not ready.
pub const READY_LAG_MAX: u64 = 4_096;
/// A join request: a token, two addresses and a certificate request.
pub const JOIN_LENGTH_MAX: usize = 16 * 1_024;
/// A message with writes for the leader: as much as the largest transaction, or as the largest value.
pub const FORWARD_LENGTH_MAX: usize = 48 * MIB;
/// `host:port` of a node.
pub const ADDRESS_LENGTH_MAX: usize = 255 + 6;
/// Voters a new cluster can begin with: with more, each write waits for more disks.
pub const BOOTSTRAP_MEMBERS_MAX: usize = 9;

/// A segment is sealed once its frames reach this size … Both limits are part of the format, not settings: sealed segments
/// are byte-identical on all nodes, so nodes must not be configured to seal differently.
pub const SEGMENT_BYTES_MAX: u64 = 64 * MIB as u64;
/// … or this many leaves, whichever comes first: 1,024 full level-0 tiles, and a bound on the open index.
pub const SEGMENT_LEAVES_MAX: u64 = 262_144;
/// Full segments that are not sealed yet; with more, apply waits for the sealer. Bounds memory and restart time.
pub(crate) const SEGMENTS_UNSEALED_MAX: usize = 2;
/// Segment files kept open at once: enough that reads of the newest 32 GiB open none.
pub(crate) const SEGMENT_FILES_OPEN_MAX: usize = 512;
/// Newest sealed segments that are also served as log entries: a follower within them catches up without files.
pub const SEGMENTS_KEPT_AS_LOG: usize = 2;
/// Bytes of an incoming segment after which they are synced, so that its last sync is short.
pub(crate) const FETCH_SYNC_BYTES: u64 = 8 * MIB as u64;
/// Bytes that recovery checks at most to find a whole frame behind a torn frame: a fraction of a second.
pub(crate) const TORN_SEARCH_BYTES_MAX: usize = 256 * MIB;
/// Free disk space that replacing a damaged segment leaves: the log's next segment needs it.
pub(crate) const REPAIR_RESERVE_BYTES: u64 = 64 * MIB as u64;
/// Bytes of appends that one sync covers.
pub(crate) const SYNC_GROUP_BYTES_MAX: usize = 4 * MIB;
/// Most bytes of frames in memory for apply, replication and reads of new entries, unless they are not on disk yet.
pub(crate) const FRAME_CACHE_BYTES: usize = 48 * MIB;
/// Entries kept in memory for reads.
pub const ENTRY_CACHE_BYTES: u64 = 48 * MIB as u64;
/// Tiles and entry bundles kept in memory: those of about 250,000 entries.
pub(crate) const TILE_CACHE_BYTES: u64 = 32 * MIB as u64;
/// Tiles kept in memory with the hashes between their levels, for receipts: those of about a million entries.
pub(crate) const PROOF_CACHE_BYTES: u64 = 64 * MIB as u64;
/// Threads that read tiles from disk. More would only wait for each other, and each keeps memory of its own.
pub const TILE_READERS_MAX: usize = 8;
/// Table files the key index keeps open.
pub(crate) const INDEX_FILES_OPEN_MAX: usize = 256;
/// Disk space that merging tables of the key index needs, nearly always: about ten tables of 64 MiB.
pub(crate) const INDEX_MERGE_BYTES_MAX: u64 = 1_024 * MIB as u64;
/// Most memory for the filter of all keys. Once it is full, more and more new keys cost a search.
pub(crate) const KEY_FILTER_BYTES_MAX: usize = 256 * MIB;
/// Memory for the block cache of the key index.
pub const INDEX_CACHE_BYTES: u64 = 64 * MIB as u64;

/// A line of a bulk upload: the largest value in base64, its key and its metadata.
pub const BULK_LINE_LENGTH_MAX: usize = 48 * MIB;
/// Free part of a bulk line. A longer line waits for memory from the budget of request bodies.
pub const BULK_LINE_FREE_LENGTH: usize = MIB;
/// Unread results of one bulk upload. A run of successes counts as one result, and so does a run of equal refusals.
pub const BULK_RESULTS_BYTES_MAX: usize = 32 * MIB;
/// Unread results of all bulk uploads, beyond the first MiB of each.
pub const BULK_RESULTS_ALL_BYTES_MAX: usize = 64 * MIB;
/// Entries, versions or keys in one listing page.
pub const PAGE_LIMIT_MAX: usize = scribe_protocol::limits::PAGE_LIMIT_MAX;
/// Page size when the client names none.
pub const PAGE_LIMIT_DEFAULT: usize = 100;
/// Bytes of entries in one page of `/v1/entries`; `next` in the page says where to go on.
pub const PAGE_BYTES_MAX: usize = 8 * MIB;
/// A page of a query ends once it has counted so many different values of the field `count_by`, or so many bytes of them. The
/// client adds up the pages, so the node's memory does not depend on the number of values.
const PAGE_GROUPS: usize = if cfg!(feature = "simulation") { 6 } else { 32_768 };
const PAGE_GROUP_BYTES: usize = 4 * MIB;

/// Whether so many different values of the field `count_by`, with so many bytes, end a page.
pub fn groups_fill_page(values: usize, bytes: usize) -> bool {
    values >= PAGE_GROUPS || bytes >= PAGE_GROUP_BYTES
}

/// Keys in one `POST /v1/keys:get`.
pub const KEYS_GET_MAX: usize = scribe_protocol::wire::KEYS_GET_MAX;
/// Receipts in one `POST /v1/receipts`: about 2 MB, 15 MB with the longest metadata.
pub const RECEIPTS_MAX: usize = scribe_protocol::wire::RECEIPTS_MAX;
/// Longer values are left out of watch events; the client reads them by leaf index.
pub const WATCH_VALUE_LENGTH_MAX: usize = 64 * 1_024;
/// Watchers at once on one node.
pub const WATCHERS_MAX: usize = 1_024;
/// Request head: line and headers.
pub const HTTP_HEAD_LENGTH_MAX: usize = 16 * 1_024;
/// Request target (path and query).
pub const HTTP_URI_LENGTH_MAX: usize = 4 * 1_024;
/// Header fields in one request.
pub const HTTP_HEADERS_MAX: usize = 64;
/// JSON body of a transaction or multi-get: base64 grows bytes by a third.
pub const JSON_BODY_LENGTH_MAX: usize = 24 * MIB;
/// How long a client may take to send its request head.
pub const HTTP_HEAD_TIMEOUT_MS: u64 = 5_000;
/// How long a TLS handshake with a client may take.
pub const HTTP_TLS_HANDSHAKE_TIMEOUT_MS: u64 = 5_000;
/// A file with a certificate chain or a private key: some ten certificates have 20 KiB.
pub const PEM_LENGTH_MAX: u64 = MIB as u64;
/// How long a client's write or barrier may take before its outcome is reported as unknown.
pub const REQUEST_TIMEOUT_MS: u64 = 10_000;
/// How long a receipt or `?wait=published` waits for a checkpoint.
pub const PUBLISH_WAIT_MS: u64 = 5_000;
/// How long a connection may stay open between requests.
pub const HTTP_IDLE_TIMEOUT_MS: u64 = 75_000;
/// How long a request body may make no progress.
pub const HTTP_BODY_STALL_MS: u64 = 10_000;
/// How long a client may read nothing of an answer that waits for it.
pub const HTTP_WRITE_STALL_MS: u64 = 30_000;
/// How long requests in progress may take to finish when the node stops.
pub const HTTP_DRAIN_TIMEOUT_MS: u64 = 10_000;
/// Client connections at once, if there are enough file descriptors; more wait in the listen backlog.
pub(crate) const HTTP_CONNECTIONS_MAX: usize = 8_192;
/// All request bodies over 64 KiB that are received or handled at once.
pub const HTTP_BODIES_BYTES_MAX: usize = 128 * MIB;
/// All writes over 64 KiB handed to the sequencer at once. This and [`BULK_CAPACITY_FRAMES`] together are less than the
/// sequencer admits, so that small writes find capacity.
pub const HTTP_WRITES_BYTES_MAX: usize = 24 * MIB;
/// All answers over 64 KiB and pages of watches that clients have not read yet.
pub const HTTP_ANSWERS_BYTES_MAX: usize = 128 * MIB;
/// How long a request waits for memory for its body, write or answer.
pub const HTTP_MEMORY_WAIT_MS: u64 = 10_000;
/// How long a client may read nothing of a large answer while other answers wait for its memory.
pub const HTTP_WRITE_STALL_WANTED_MS: u64 = 3_000;
/// Least speed of a large request body while other requests wait for memory.
pub const HTTP_BODY_WANTED_BYTES_PER_SECOND: usize = 128 * 1_024;
/// Entries read from disk at once for clients. Each may have the longest value, before memory is reserved for its answer.
pub(crate) const ENTRY_READERS_MAX: usize = 8;
/// Requests that read several values at once: each holds up to [`PAGE_BYTES_MAX`] and the JSON of it.
pub const PAGE_READERS_MAX: usize = 8;
/// Values in one answer to `POST /v1/keys:get`.
pub const KEYS_GET_BYTES_MAX: usize = 16 * MIB;
/// Bulk uploads at once.
pub const BULK_STREAMS_MAX: usize = 32;
/// Frames of bulk entries in the sequencer at once: less than half of what it admits, so that single writes find
/// capacity.
pub const BULK_CAPACITY_FRAMES: usize = 24;
/// How long a bulk upload may send nothing.
pub const BULK_IDLE_TIMEOUT_MS: u64 = 600_000;
/// Longest body of a message between nodes: space for the largest frame of the log. Longer data travels in pieces.
pub const PEER_BODY_LENGTH_MAX: usize = 128 * MIB;
/// Longest request of a node that has no certificate yet.
pub const PEER_JOIN_BODY_LENGTH_MAX: usize = 64 * 1_024;
/// Bytes that wait to be written on one connection between nodes. A longer body waits until it is alone.
pub const PEER_QUEUE_BYTES_MAX: usize = 8 * MIB;
/// Unanswered requests on one connection between nodes; further requests wait at the sender.
pub const PEER_REQUESTS_IN_FLIGHT_MAX: usize = 1_024;
/// Unanswered request bytes on one connection; further requests stay in the socket. A longer body is handled alone.
pub const PEER_REQUEST_BYTES_MAX: usize = 64 * MIB;
/// Connections from other nodes at once, all senders together.
pub(crate) const PEER_CONNECTIONS_MAX: usize = 512;
/// Connections from one node at once: two full sets, since its restart may go unnoticed. One more closes the oldest.
pub const PEER_CONNECTIONS_PER_SENDER_MAX: usize = 16;
/// Connections at once from nodes without a certificate.
pub const PEER_JOINS_MAX: usize = 16;
/// Lifetime of a connection from a node without a certificate.
pub const PEER_JOIN_LIFETIME_MS: u64 = 60_000;
/// Connections whose sender is not known yet. One more closes the oldest: a working node needs milliseconds.
pub const PEER_HANDSHAKES_MAX: usize = 64;
/// How long unanswered requests may take to finish when the server stops or a connection closes in order.
pub const PEER_DRAIN_MS: u64 = 2_000;
/// External witnesses a node submits to: each costs a request per checkpoint, and a signature line in each receipt.
pub const WITNESSES_MAX: usize = 16;
/// How long an external witness may take, from connecting to the end of its answer.
pub const WITNESS_TIMEOUT_MS: u64 = 10_000;
/// First pause after an external witness failed; each further pause is twice as long …
pub const WITNESS_BACKOFF_MIN_MS: u64 = 500;
/// … up to this.
pub const WITNESS_BACKOFF_MAX_MS: u64 = 60_000;
/// Logs one witness follows: each has a file and a lock.
pub const WITNESS_LOGS_MAX: usize = 1_024;
/// Keys trusted to sign for one log: two while it replaces its key, and space for another kind.
pub const WITNESS_KEYS_PER_LOG_MAX: usize = 8;
/// Signed requests for one log that a witness holds at once: it decides them one after another.
pub const WITNESS_WAITING_PER_LOG_MAX: usize = 16;
/// Requests a witness holds at once, from all senders.
pub const WITNESS_REQUESTS_MAX: usize = 256;
/// `witnessed` beside a witness's key: 86 bytes for every log it ever followed.
pub const WITNESSED_LENGTH_MAX: u64 = MIB as u64;
/// File with the logs a witness follows.
pub const WITNESS_LOGS_LENGTH_MAX: u64 = MIB as u64;

/// Longest request id taken from a client. A UUID has 36 characters.
pub const REQUEST_ID_LENGTH_MAX: usize = 64;
/// Failed requests logged as warnings in a second. An outage fails all requests, and must not fill the disk with its log.
pub const FAILURES_LOGGED_PER_SECOND: u64 = 10;
/// The end of its log that a node keeps in memory for `scribe diagnose`, in bytes.
pub const LOG_TAIL_BYTES: usize = 256 * 1_024;

/// A piece of the archive is created once it has this many bytes, or is one longer frame. Larger pieces are hardly faster,
/// take more memory, and lose more when a slow connection breaks.
pub const ARCHIVE_PIECE_LENGTH: u64 = 16 * MIB as u64;
/// Bytes of a piece that are copied or compared at once. The log holds a lock of the writers while it finds them.
pub(crate) const ARCHIVE_STEP_LENGTH: usize = 128 * 1_024;
/// Longest object read from an archive: one frame of the longest parts, and a footer behind it.
pub(crate) const ARCHIVE_OBJECT_LENGTH_MAX: u64 = 128 * MIB as u64;
/// How long the object store may take to accept a connection …
pub(crate) const ARCHIVE_CONNECT_MS: u64 = 10_000;
/// … to begin an answer before the request is repeated, unless its last answer was as late …
pub const ARCHIVE_SILENCE_MS: u64 = 14_000;
/// … to send the next bytes of an answer …
pub(crate) const ARCHIVE_PROGRESS_MS: u64 = 30_000;
/// … and to answer a request without a body. With a body, it also has the time that …
pub(crate) const ARCHIVE_REQUEST_MS: u64 = 30_000;
/// … a connection of this speed needs.
pub(crate) const ARCHIVE_BYTES_PER_SECOND_MIN: u64 = 64 * 1_024;
/// A request is repeated this often after 5xx, 429 or a broken connection. If the store refuses one request in five, one
/// request in 50 million fails for good. The pauses add up to about five seconds, …
pub(crate) const ARCHIVE_RETRIES_MAX: usize = 10;
/// … because this is the longest one.
pub(crate) const ARCHIVE_RETRY_PAUSE_MAX_MS: u64 = 1_000;
/// No attempt begins later than this after the first one. The signature is still valid then.
pub(crate) const ARCHIVE_RETRY_MS: u64 = 40_000;
/// How long a node that stops waits for the archive to take its last entries.
pub const ARCHIVE_STOP_WAIT_MS: u64 = 5_000;
/// How long `?wait=archived` waits: clients give up after 12 s.
pub const ARCHIVE_WAIT_MS: u64 = 9_000;
/// Bytes of the archive's URL, which each footer repeats. Linux allows no longer path.
pub(crate) const ARCHIVE_URL_LENGTH_MAX: usize = 4_096;
/// An evicted segment that is read this often …
pub(crate) const EVICTED_READS_MAX: u32 = 16;
/// … within this time is fetched whole: the local disk is a cache of the archive.
pub(crate) const EVICTED_READS_MS: u64 = 10 * 60 * 1_000;
/// Pieces that a command reads ahead, in bytes …
pub(crate) const ARCHIVE_READ_AHEAD_BYTES: u64 = 64 * MIB as u64;
/// … and in number: a quiet ledger has many small ones.
pub(crate) const ARCHIVE_READ_AHEAD_MAX: u64 = 64;
/// Requests to the archive that one reader has under way. Each takes a connection.
pub(crate) const ARCHIVE_REQUESTS_AT_ONCE: usize = 16;

/// How long an answer waits for a state entry: clients give up after 12 s.
pub const STATE_WAIT_MS: u64 = 8_000;
/// Leaves sorted at once. More are merged afterwards.
pub const SORTED_AT_ONCE: u64 = if SIMULATED { 100 } else { 1 << 17 };
/// With long keys, fewer leaves are sorted at once: about so many bytes of records.
pub(crate) const SORTED_AT_ONCE_BYTES: usize = 4 * MIB;
/// Bytes of records in a sorted run that stays in memory. Its hashes take up to five times as much.
pub(crate) const RUN_IN_MEMORY_BYTES: u64 = if SIMULATED { 700 } else { MIB as u64 / 2 };
/// Records of the smallest sorted run that is synced. A restart sorts the leaves of smaller runs again.
pub(crate) const RUN_DURABLE_MIN: u64 = if SIMULATED { 64 } else { 1 << 18 };
/// Records of the smallest sorted run that is merged before it is due: a power of eight. Smaller ones take a tenth of
/// a second.
pub const RUN_AHEAD_MIN: u64 = if SIMULATED { 1 << 12 } else { 1 << 18 };
/// Sorted runs merged at once: each is an open file.
pub(crate) const RUNS_MERGED_MAX: usize = if SIMULATED { 4 } else { 64 };
/// Ledgers in the simulated world are short, and must have files of sorted runs, too.
const SIMULATED: bool = cfg!(feature = "simulation");

/// Sorted entries that a monitor keeps, about 35 bytes each and 12 more that this does not count. With more, it computes
/// states again only in part.
pub const MONITOR_SORTED_BYTES_MAX: usize = 64 * MIB;
/// With more entries before the first state entry that it sees, a monitor does not read them.
pub const MONITOR_SORTED_MAX: u64 = 1 << 20;

/// How long the oldest write may wait for the disk before a leader hands leadership over: longer than a healthy
/// volume ever needs, shorter than clients wait.
pub const DISK_STALL_MS: u64 = 5_000;
/// With less free disk space, client writes are refused (507); reads and replication go on.
pub const DISK_RESERVE_BYTES: u64 = 256 * MIB as u64;

/// All caches of a node.
pub(crate) const CACHES_BYTES_MAX: usize = FRAME_CACHE_BYTES
    + (ENTRY_CACHE_BYTES + TILE_CACHE_BYTES + PROOF_CACHE_BYTES + INDEX_CACHE_BYTES) as usize;
/// All memory that clients can make a node use. `docs/operating.md` adds [`CACHES_BYTES_MAX`] to it.
pub(crate) const CLIENTS_BYTES_MAX: usize = HTTP_BODIES_BYTES_MAX
    + HTTP_ANSWERS_BYTES_MAX
    + ENTRY_READERS_MAX * VALUE_LENGTH_DEFAULT_MAX
    // Measured: an event of the longest value, its connection, and what the allocator keeps.
    + WATCHERS_MAX * 160 * 1_024
    + BULK_STREAMS_MAX * (BULK_LINE_FREE_LENGTH + FRAME_BYTES_TARGET + MIB)
    + BULK_CAPACITY_FRAMES * FRAME_BYTES_TARGET
    + BULK_RESULTS_ALL_BYTES_MAX;
const _: () = assert!(CACHES_BYTES_MAX + CLIENTS_BYTES_MAX <= 928 * MIB);

/// 1,048,576 bytes.
pub const MIB: usize = scribe_protocol::limits::MIB;
