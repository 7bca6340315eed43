// Package scribe is a client of a Scribe ledger. It returns only what it verified: each value is proved to be in the
// ledger, under a checkpoint that the ledger signed and that extends all earlier ones. Only [Ledger.Latest] and
// [Ledger.Keys] show that a version is the newest, or that a key is absent.
//
// A program says whom it trusts when it connects: with [VKey], [Policy] or [FirstUse]. What is only a node's word is
// reached through [Ledger.Unverified].
//
// Errors are of six types, by what one does next: [Unreachable], [Refused], [VerificationFailed], [OutcomeUnknown],
// [InvalidArgument] and [UnexpectedAnswer]. [NeedsNewerVersion] is a format that this package does not know. [Erased] is a value
// that is proved to be gone. [ErrNotFound] is for [errors.Is]. [OutcomeOf] says what became of a write that failed.
package scribe

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A Ledger is a client of one ledger, made with [Connect]. Goroutines may share it.
type Ledger struct {
	client *client
	trust  *Trust
	// The trees of the last accepted checkpoints, the newest first.
	accepted atomic.Pointer[[]treeID]
	// The last notes whose signatures were verified, the newest first.
	signed atomic.Pointer[[]string]

	// Where the largest verified checkpoint is kept; empty for in memory alone.
	pinFile string
	// Held while a checkpoint is compared with the largest verified one. A channel, so that a context can end the wait.
	turn   chan struct{}
	pinned atomic.Pointer[Checkpoint]
	// A busy ledger's newest checkpoint is never archived yet, so an earlier one waits until it is.
	candidate    atomic.Pointer[Checkpoint]
	archivedSize atomic.Uint64
	// The leaves that were verified last.
	bundle atomic.Pointer[bundle]
	// The erasure entry that was verified last: one covers many entries.
	lastErasure atomic.Pointer[Erasure]
}

// Close closes the connections that are not in use. To end a call or a watch, cancel its context.
func (l *Ledger) Close() {
	for _, node := range l.client.nodes {
		node.http.CloseIdleConnections()
	}
}

type settings struct {
	addresses       []string
	trust, firstUse string
	trusts          int
	isVKey          bool
	pinFile, token  string
	tokenFile       *string
	principal       string
	deadline        time.Duration
}

// An Option says how to connect.
type Option func(*settings)

// VKey trusts the ledger that has this verifier key: the text, or the name of its file. `scribe serve` prints it. Get it
// from the ledger's operator, not from the node that is asked.
func VKey(key string) Option { return func(s *settings) { s.trust = key; s.isVKey = true; s.trusts++ } }

// Policy trusts what this text says: whose signatures are needed, such as those of a majority of nodes.
func Policy(text string) Option { return func(s *settings) { s.trust = text; s.trusts++ } }

// FirstUse trusts the key in this file. Without such a file, [Connect] asks the node for its key and writes it there.
func FirstUse(file string) Option { return func(s *settings) { s.firstUse = file; s.trusts++ } }

// Pin keeps the largest verified checkpoint in this file, so that the ledger can never show this program a history that
// does not extend it. Give each program its own file. Without Pin, the checkpoint is remembered in memory.
func Pin(file string) Option { return func(s *settings) { s.pinFile = file } }

// Deadline is how long a call is tried again after failures that may pass: 10 seconds unless set, 0 for one attempt.
func Deadline(duration time.Duration) Option { return func(s *settings) { s.deadline = duration } }

// Nodes adds addresses of other nodes of the same ledger. They are asked when the nodes before them do not answer.
func Nodes(addresses ...string) Option {
	return func(s *settings) { s.addresses = append(s.addresses, addresses...) }
}

// Token is sent with each request, instead of the one in the address. It goes to other machines only over https.
func Token(token string) Option { return func(s *settings) { s.token = token } }

// TokenFile sends the token in this file, such as a platform's JWT. The file is read again each minute, and after a refusal.
func TokenFile(file string) Option { return func(s *settings) { s.tokenFile = &file } }

// Principal acts as this principal, if the JWT matches several.
func Principal(name string) Option { return func(s *settings) { s.principal = name } }

// Connect returns a client of the ledger at this address, such as http://127.0.0.1:8001 or the line that `scribe access
// add` prints. It needs one of [VKey], [Policy] and [FirstUse]. Only FirstUse may send a request.
func Connect(address string, options ...Option) (*Ledger, error) {
	chosen := &settings{addresses: []string{address}, deadline: 10 * time.Second}
	for _, option := range options {
		option(chosen)
	}
	if chosen.trusts != 1 {
		return nil, invalid("a client needs exactly one of VKey, Policy and FirstUse, found %d; hint: `scribe serve` prints "+
			"the ledger's public key, ask its operator for it", chosen.trusts)
	}
	nodes, err := newNodes(chosen)
	if err != nil {
		return nil, err
	}
	ledger := &Ledger{client: &client{nodes: nodes, deadline: chosen.deadline, hasTokenFile: chosen.tokenFile != nil}, pinFile: chosen.pinFile, turn: make(chan struct{}, 1)}
	if chosen.isVKey {
		if chosen.trust, err = readVKey(chosen.trust); err != nil {
			return nil, err
		}
	}
	if chosen.firstUse != "" {
		if chosen.trust, err = ledger.client.firstUse(chosen.firstUse); err != nil {
			return nil, err
		}
	}
	if ledger.trust, err = parseTrust(chosen.trust); err != nil {
		return nil, invalid("cannot trust this key or policy: %s", shown(err.Error()))
	}
	for at := range nodes {
		nodes[at].witnessed = ledger.trust.hasOutsideWitness()
	}
	if err := ledger.loadPin(); err != nil {
		return nil, err
	}
	return ledger, nil
}

var keyIDForm = regexp.MustCompile(`\+[0-9a-f]{8}\+`)

// readVKey returns a verifier key, or the one in this file. Text in the form of a key is never taken for a file's name.
func readVKey(given string) (string, error) {
	if keyIDForm.MatchString(given) {
		return given, nil
	}
	text, err := os.ReadFile(given)
	if err != nil {
		// The error does not repeat the text, which may be a token in the wrong place.
		return "", invalid("VKey takes a verifier key, <name>+<key id>+<base64>, or the name of a file with one, found neither (%v); "+
			"hint: the ledger's operator has the key", errors.Unwrap(err))
	}
	return strings.TrimPrefix(string(text), "\ufeff"), nil
}

// firstUse returns the key in the file. The first time it asks the node, and stores the key before it is used.
func (c *client) firstUse(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return string(text), err
	}
	info, err := c.ledger(context.Background())
	if err != nil {
		return "", err
	}
	keys := info.keys()
	if len(keys) == 0 {
		return "", unexpected("the node names no key of the ledger")
	}
	if _, err := parseKey(keys[0], typeLedger); err != nil {
		return "", unexpected("the node's first key cannot be used: %v", err)
	}
	return keys[0], replaceFile(file, keys[0]+"\n")
}

type ledgerInfo struct {
	OwnerKeys    []string `json:"owner_keys"`
	VerifierKeys []string `json:"verifier_keys"`
}

// keys returns the keys that the node names for its ledger, the owners' first.
func (info *ledgerInfo) keys() []string {
	return append(info.OwnerKeys, info.VerifierKeys...)
}

func (c *client) ledger(ctx context.Context) (*ledgerInfo, error) {
	info := &ledgerInfo{}
	return info, c.read(ctx, newCall(http.MethodGet, "/v1/ledger"), info)
}

func (l *Ledger) loadPin() error {
	if l.pinFile == "" {
		return nil
	}
	text, err := os.ReadFile(l.pinFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	// The program's own memory: its signatures are not verified again, as the policy may name newer keys by now.
	pinned, err := parseCheckpoint(string(text))
	if err != nil {
		return invalid("%s holds no checkpoint: %v", l.pinFile, err)
	}
	for _, key := range l.trust.logs {
		if key.name == pinned.Origin {
			l.pinned.Store(pinned)
			l.candidate.Store(pinned)
			l.client.learn(pinned.Size)
			return nil
		}
	}
	return invalid("%s holds a checkpoint of %q, which is not trusted", l.pinFile, pinned.Origin)
}

// replaceFile replaces a file as a whole. Crash here: the old file is in place, or the new one.
func replaceFile(path, text string) error {
	directory := filepath.Dir(path)
	file, err := os.CreateTemp(directory, filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.WriteString(text)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	// The new name is durable once the directory is. Not every system can sync one.
	if opened, err := os.Open(directory); err == nil {
		defer opened.Close()
		_ = opened.Sync()
	}
	return nil
}

// A ReadOption asks for an older version.
type ReadOption func(*reading)

type reading struct {
	index, at string
	// What the version that is found must satisfy.
	holds func(*Version) bool
	// A proof names this version, so the node must have it.
	proved bool
	// The path has the key in base64url.
	inBase64 bool
	// The header that asks for the proof, and the proof that came.
	prove string
	came  *along
}

// Index asks for the version at this index.
func Index(index uint64) ReadOption {
	return func(r *reading) { r.index = strconv.FormatUint(index, 10) }
}

// At asks for the version that was current when the ledger had this many entries.
func At(treeSize uint64) ReadOption {
	return func(r *reading) {
		r.at, r.holds = strconv.FormatUint(treeSize, 10), func(v *Version) bool { return v.Index < treeSize }
	}
}

// AtTime asks for the version that was current at this time.
func AtTime(moment time.Time) ReadOption {
	return func(r *reading) {
		r.at, r.holds = moment.UTC().Format(time.RFC3339Nano), func(v *Version) bool { return !v.Time.After(moment) }
	}
}

// Get returns a value that is in the ledger under this key: the version that the node calls the newest, or an older one.
// The error is [ErrNotFound] if the node has no such version, and [Erased] if its value is erased.
func (l *Ledger) Get(ctx context.Context, key string, options ...ReadOption) (*Entry, error) {
	wanted := &reading{holds: func(*Version) bool { return true }, prove: l.proofWanted()}
	for _, option := range options {
		option(wanted)
	}
	known := l.client.known.Load()
	found, err := l.client.get(ctx, key, wanted)
	if refused := saidErased(err); refused != nil {
		found = &Listed{Key: key, Index: refused.Index, ErasedBy: refused.ErasedBy}
		if found.ErasedBy == 0 || wanted.index != "" && wanted.index != strconv.FormatUint(found.Index, 10) {
			return nil, failed("erasure", errors.New("the node says that a value is erased, and names no erasure, or another version"))
		}
	} else if err != nil {
		return nil, err
	}
	versions, err := l.proveWith(ctx, []*Listed{found}, known, wanted.came)
	if err != nil {
		return nil, err
	}
	if !wanted.holds(versions[0]) {
		return nil, versions[0].failed("question", fmt.Errorf("the node sent entry %d, which a read at %s does not see", found.Index, wanted.at))
	}
	if err := l.checkKept(ctx, versions[0], found.ErasedBy); err != nil {
		return nil, err
	}
	return versions[0].Open(found.Value)
}

// History returns the versions of a key, newest first, tombstones included. Each is proved to be in the ledger, without
// its value: pass that to [Version.Open], or use [Ledger.Get] with [Index]. That the list is complete is not proved.
func (l *Ledger) History(ctx context.Context, key string) iter.Seq2[*Version, error] {
	return func(yield func(*Version, error) bool) {
		before := uint64(1<<64 - 1)
		for page, err := range l.client.history(ctx, key) {
			var versions []*Version
			if err == nil && len(page) > 0 {
				versions, err = l.prove(ctx, page)
			}
			if err != nil {
				yield(nil, err)
				return
			}
			for at, version := range versions {
				if version.Index >= before {
					yield(nil, version.failed("question", fmt.Errorf("a history is newest first, found %d after %d", version.Index, before)))
					return
				}
				before = version.Index
				if by := page[at].ErasedBy; by != 0 {
					if err := l.proveErased(ctx, version, by); asErased(err) == nil {
						yield(nil, err)
						return
					}
				}
				if !yield(version, nil) {
					return
				}
			}
		}
	}
}

// Checkpoint returns the newest checkpoint that the node has published, verified. If the node lags, it is the remembered one.
func (l *Ledger) Checkpoint(ctx context.Context) (*Checkpoint, error) {
	known := l.client.known.Load()
	text, _, err := l.client.send(ctx, newCall(http.MethodGet, "/checkpoint"), "", noteLengthMax)
	if err != nil {
		return nil, err
	}
	checkpoint, err := parseCheckpoint(string(text))
	if err != nil {
		return nil, unexpected("the node's checkpoint cannot be read: %v", err)
	}
	if err := l.checkSigned(checkpoint); err != nil {
		return nil, err
	}
	if err := l.accept(ctx, checkpoint, known, nil); err != nil {
		return nil, err
	}
	// One from a file may be signed by keys that are no longer trusted.
	if pinned := *l.pinned.Load(); pinned.Size > checkpoint.Size && l.checkSigned(&pinned) == nil {
		return &pinned, nil
	}
	return checkpoint, nil
}

// Verify checks a receipt that was kept with its value, see [Entry.Save]. The node is asked only for the proof that the
// receipt's checkpoint is part of the history which this client knows. [Trust.Verify] needs no node.
func (l *Ledger) Verify(ctx context.Context, key string, value []byte, receipt string) (*Entry, error) {
	version, err := l.verify(ctx, key, restore(receipt), 0, nil)
	if err != nil {
		return nil, err
	}
	return version.Open(value)
}

func (l *Ledger) verify(ctx context.Context, key, receipt string, known uint64, came *along) (*Version, error) {
	version, checkpoint, err := verifyReceipt(receipt, l.checkSigned)
	if err == nil {
		err = version.CheckKey(key)
	}
	if err == nil {
		err = l.accept(ctx, checkpoint, known, came)
	}
	return version, err
}

// prove fetches and verifies the receipts of versions that a node named. If a version fails, prove returns the versions
// before it, and the error.
func (l *Ledger) prove(ctx context.Context, named []*Listed) (versions []*Version, err error) {
	for part := range slices.Chunk(named, partLinesMax) {
		proved, err := l.provePart(ctx, part)
		if versions = append(versions, proved...); err != nil {
			return versions, err
		}
	}
	return versions, nil
}

// proveWith is prove with the proof that came with a write or a read, if one did. `known` is as for accept.
func (l *Ledger) proveWith(ctx context.Context, named []*Listed, known uint64, came *along) (versions []*Version, err error) {
	if came == nil {
		return l.prove(ctx, named)
	}
	if len(came.Receipts) != len(named) {
		return nil, unexpected("asked for %d receipts, found %d", len(named), len(came.Receipts))
	}
	for at, receipt := range came.Receipts {
		version, err := l.verifyNamed(ctx, named[at], receipt, known, came)
		if err != nil {
			return versions, err
		}
		known = 0 // the first receipt shows whether the response is outdated
		versions = append(versions, version)
	}
	return versions, nil
}

// verifyNamed verifies that a receipt proves this key and index.
func (l *Ledger) verifyNamed(ctx context.Context, named *Listed, receipt string, known uint64, came *along) (*Version, error) {
	version, err := l.verify(ctx, named.Key, receipt, known, came)
	var later *NeedsNewerVersion
	if errors.As(err, &later) && later.index != nil && *later.index != named.Index {
		err = failed("key", fmt.Errorf("the receipt is for index %d, asked for was %d", *later.index, named.Index), receipt)
	}
	if err != nil {
		return nil, err
	}
	if version.Index != named.Index {
		return nil, version.failed("key", fmt.Errorf("the receipt is for index %d, asked for was %d", version.Index, named.Index))
	}
	return version, nil
}

func (l *Ledger) provePart(ctx context.Context, named []*Listed) ([]*Version, error) {
	type wanted struct {
		keyMembers
		Index uint64 `json:"index"`
	}
	var request struct {
		Entries []wanted `json:"entries"`
	}
	for _, version := range named {
		request.Entries = append(request.Entries, wanted{toMembers(version.Key), version.Index})
	}
	call, err := jsonCall("/v1/receipts", request)
	if err != nil {
		return nil, err
	}
	var answer struct {
		Receipts []struct {
			Receipt string
			Error   *problem
		}
	}
	known := l.client.known.Load()
	if err := l.client.read(ctx, call, &answer); err != nil {
		return nil, err
	}
	if len(answer.Receipts) != len(named) {
		return nil, unexpected("asked for %d receipts, found %d", len(named), len(answer.Receipts))
	}
	var versions []*Version
	for at, found := range answer.Receipts {
		if found.Error != nil {
			return versions, notMissing(found.Error.refused())
		}
		version, err := l.verifyNamed(ctx, named[at], found.Receipt, known, nil)
		if err != nil {
			return versions, err
		}
		known = 0 // the first receipt shows whether the response is outdated
		versions = append(versions, version)
	}
	return versions, nil
}

// accept checks that a verified checkpoint is consistent with the remembered one, and remembers the larger.
//
// `known` is the number of entries that the client knew of when it sent the request. A node that responds with fewer is
// either behind or has lost entries, and only a new comparison tells which.
func (l *Ledger) accept(ctx context.Context, found *Checkpoint, known uint64, came *along) error {
	tree := treeOf(found)
	isAccepted := func() bool { return found.Size >= known && l.hasAccepted(tree) }
	if ctx.Err() == nil && isAccepted() && l.nextArchived() == nil {
		return nil
	}
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return &Unreachable{Err: ctx.Err()}
	}
	// The call that held the turn may have accepted the same tree.
	if isAccepted() {
		return l.keepArchived()
	}
	pinned := l.pinned.Load()
	if pinned != nil {
		if err := l.checkExtends(ctx, pinned, found, came); err != nil {
			return err
		}
	}
	if pinned != nil && pinned.Size < found.Size {
		if err := l.trust.expectSuccessor(pinned, found); err != nil {
			return err
		}
	}
	// A copy: the caller of Checkpoint may change what it gets.
	kept := *found
	if pinned == nil || pinned.Size < found.Size {
		if l.pinFile != "" {
			if err := replaceFile(l.pinFile, found.Note); err != nil {
				return fmt.Errorf("cannot store the last checkpoint: %w", err)
			}
		}
		l.pinned.Store(&kept)
		l.client.learn(found.Size)
	}
	l.rememberAccepted(tree)
	return l.keepArchived()
}

// nextArchived returns the checkpoint for the file ".archived", if the archive now holds a later one.
func (l *Ledger) nextArchived() *Checkpoint {
	for _, due := range []*Checkpoint{l.pinned.Load(), l.candidate.Load()} {
		if l.pinFile != "" && due != nil && due.Size > l.archivedSize.Load() && due.Size <= l.client.archived.Load() {
			return due
		}
	}
	return nil
}

// keepArchived stores that checkpoint. The caller has the turn.
func (l *Ledger) keepArchived() error {
	if due := l.nextArchived(); due != nil {
		if err := replaceFile(l.pinFile+".archived", due.Note); err != nil {
			return fmt.Errorf("cannot store the last archived checkpoint: %w", err)
		}
		l.archivedSize.Store(due.Size)
	}
	if candidate := l.candidate.Load(); candidate == nil || candidate.Size <= l.archivedSize.Load() {
		l.candidate.Store(l.pinned.Load())
	}
	return nil
}

func (l *Ledger) checkExtends(ctx context.Context, pinned, found *Checkpoint, came *along) error {
	inconsistent := func(err error) error {
		if list := l.trust.signersOf(found); list.recoveredSize < pinned.Size && list.recovered > l.trust.signersOf(pinned).serial {
			err = fmt.Errorf("the ledger was recovered at %d entries, and you saw %d; hint: keep a copy of the pin file, "+
				"replace it with the file `.archived` beside it (without one, remove it), and resend later writes", list.recoveredSize, pinned.Size)
		}
		return failed("consistency", err, pinned.Note, found.Note)
	}
	if found.Origin != pinned.Origin {
		return inconsistent(fmt.Errorf("the checkpoint is of %q, the remembered one of %q", found.Origin, pinned.Origin))
	}
	older, newer := pinned, found
	if older.Size > newer.Size {
		older, newer = newer, older
	}
	var hashes []string
	if isNeeded := older.Size != 0 && older.Size != newer.Size; isNeeded && came.links(older.Size, newer.Size) {
		hashes = came.Consistency.Hashes
	} else if isNeeded {
		call := newCall(http.MethodGet, "/v1/proofs/consistency")
		call.query.Set("old", strconv.FormatUint(older.Size, 10))
		call.query.Set("new", strconv.FormatUint(newer.Size, 10))
		call.doubted = append(call.doubted, "future")
		var answer struct{ Hashes []string }
		err := l.client.read(ctx, call, &answer)
		if hasCode(err, "future") {
			// The ledger is shorter than the checkpoint that it signed.
			return inconsistent(err)
		} else if err != nil {
			return err
		}
		hashes = answer.Hashes
	}
	proof, err := decodeHashes(hashes)
	if err != nil {
		return inconsistent(err)
	}
	if err := checkConsistency(older.Size, older.Root, newer.Size, newer.Root, proof); err != nil {
		return inconsistent(err)
	}
	return nil
}
