package scribe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// The largest value that a node can be configured to take.
const valueLengthMax = 32 << 20

// The response to a write has room for the longest receipt as JSON.
const acknowledgementLengthMax = 512 << 10

// A Write is a value to be appended, or a tombstone.
type Write struct {
	Key string
	// Delete appends a tombstone, without value, content type and metadata.
	Delete      bool
	Value       []byte
	ContentType string
	// Metadata has up to 16 names of a-z 0-9 - _ . and their values.
	Metadata map[string]string
	// IdempotencyKey makes it safe to send the same write again. It is random if empty.
	IdempotencyKey string

	ifAbsent bool
	ifIndex  *uint64
	archived bool
	// What was wrong with an option or a JSON value.
	invalid error

	// The client made the idempotency key, so no earlier call can have appended the write.
	isNew bool
	// An event is never appended a second time. The client may have made the idempotency key that it has from the start.
	// In a path, its key is in base64url, which no proxy decodes or normalizes.
	isEvent, hasMadeKey bool
	// The put failed for a reason that need not apply to an upload.
	needsUpload bool
	// A put of this event has an unknown outcome, so its upload may replay that put.
	mayBeAppended bool
	// How many entries the client knew of before the first attempt.
	known    uint64
	replayed bool
}

func (w *Write) hasCondition() bool { return w.ifAbsent || w.ifIndex != nil }

// wait is the moment that the node waits for.
func (w *Write) wait(usual string) string {
	if w.archived {
		return "archived"
	}
	return usual
}

// Key, value and metadata, as uploads and transactions take them.
type writeMembers struct {
	keyMembers
	Value       *string           `json:"value,omitempty"`
	ValueBase64 []byte            `json:"value_base64,omitempty"`
	ContentType string            `json:"content_type,omitempty"`
	Metadata    map[string]string `json:"metadata,omitempty"`
}

func (w *Write) members() writeMembers {
	members := writeMembers{keyMembers: toMembers(w.Key), ContentType: w.ContentType, Metadata: w.Metadata}
	if len(w.Value) > partLengthMax || !utf8.Valid(w.Value) {
		// Escaped text can be six times as long as the value, and then too long for a line.
		members.ValueBase64 = w.Value
	} else if !w.Delete {
		text := string(w.Value)
		members.Value = &text
	}
	return members
}

// A WriteOption refines a write.
type WriteOption func(*Write)

// ContentType is the value's media type.
func ContentType(mediaType string) WriteOption { return func(w *Write) { w.ContentType = mediaType } }

// Metadata adds a name and its value.
func Metadata(name, value string) WriteOption {
	return func(w *Write) {
		if w.Metadata == nil {
			w.Metadata = map[string]string{}
		}
		w.Metadata[name] = value
	}
}

// IfAbsent writes only if the key has no value. Else the error is [Refused] with the code "condition_failed".
func IfAbsent() WriteOption { return func(w *Write) { w.ifAbsent = true } }

// IfIndex writes only if the key's newest version, also a tombstone, has this index. Else the error is [Refused] with
// the code "condition_failed".
func IfIndex(index uint64) WriteOption { return func(w *Write) { w.ifIndex = &index } }

// IdempotencyKey sends the write under this key, not a random one: then the same write can be sent again even after a
// restart of the program, and is appended once.
func IdempotencyKey(key string) WriteOption { return func(w *Write) { w.IdempotencyKey = key } }

// Archived also waits until the ledger's archive holds the entry. A ledger without an archive refuses the write: the error
// is [Refused] with the code "not_supported".
func Archived() WriteOption { return func(w *Write) { w.archived = true } }

// Put appends a value under this key. It returns when a signed checkpoint covers the entry, and the entry was verified
// to be what was sent.
func (l *Ledger) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (*Entry, error) {
	return l.write(ctx, newWrite(&Write{Key: key, Value: value}, options))
}

// Delete appends a tombstone: the key has no value from then on, and keeps its history. It returns when the entry was
// verified, as [Ledger.Put] does.
func (l *Ledger) Delete(ctx context.Context, key string, options ...WriteOption) (*Entry, error) {
	return l.write(ctx, newWrite(&Write{Key: key, Delete: true}, options))
}

func newWrite(write *Write, options []WriteOption) *Write {
	for _, option := range options {
		if option == nil {
			write.invalid = invalid("an option of a write is not nil; hint: leave it out")
			continue
		}
		option(write)
	}
	return write
}

func (l *Ledger) write(ctx context.Context, write *Write) (*Entry, error) {
	appended, err := l.append(ctx, write, "published")
	if err != nil {
		return nil, err
	}
	entry, err := appended.Verify(ctx)
	return entry, write.progress(&appended.Index).label(unproved(err, write))
}

// meet finds a wrong address or key before the first write: another ledger would keep the write for ever. The node's word
// is enough, as a node that lies has read the write anyway.
func (l *Ledger) meet(ctx context.Context) error {
	if l.accepted.Load() != nil {
		return nil
	}
	info, err := l.client.ledger(ctx)
	if err != nil {
		return err
	}
	for _, text := range info.keys() {
		key, err := parseKey(text, typeLedger)
		isKey := func(trusted *verifierKey) bool { return err == nil && trusted.public.Equal(key.public) }
		if slices.ContainsFunc(l.trust.logs, isKey) || slices.ContainsFunc(l.trust.owners, func(o owner) bool { return isKey(o.key) }) {
			return nil
		}
	}
	return failed("origin", fmt.Errorf("the node's ledger has the keys %q, and none is trusted; it was sent no write", info.VerifierKeys))
}

// unproved is the error of a write that was appended, but not verified.
func unproved(err error, write *Write) error {
	var failure *VerificationFailed
	if errors.As(err, &failure) && strings.HasPrefix(failure.Detail, witnessAway) {
		err = errors.New(failure.Detail)
	}
	if err == nil || errors.As(err, &failure) || asErased(err) != nil {
		return err
	}
	if hasCode(err, "forbidden") {
		err = fmt.Errorf("%w; %w", err, errNoReceipt)
	}
	return &OutcomeUnknown{IdempotencyKey: write.IdempotencyKey, Last: fmt.Errorf("the write is appended, but cannot be verified: %w", err)}
}

// Appended is a write that a node says is in the ledger. See [Unverified.Put].
type Appended struct {
	Index uint64
	Time  time.Time

	ledger *Ledger
	write  *Write
	came   *along
}

// Verify waits until a signed checkpoint covers the entry, and verifies that the entry is what was sent.
func (a *Appended) Verify(ctx context.Context) (_ *Entry, err error) {
	defer func() { err = a.write.progress(&a.Index).label(err) }()
	versions, err := a.ledger.proveWith(ctx, []*Listed{{Key: a.write.Key, Index: a.Index}}, a.write.known, a.came)
	if err != nil {
		return nil, asSent(err)
	}
	return a.ledger.compare(ctx, a.write, versions[0])
}

// asSent names the step `sent` if the entry in the ledger has another key than the write.
func asSent(err error) error {
	var failure *VerificationFailed
	if errors.As(err, &failure) && (failure.Step == "key" || failure.Step == "value") {
		failure.Step = "sent"
	}
	return err
}

// compare verifies that a version is what was sent. Of an erased value, only the leaf is left.
func (l *Ledger) compare(ctx context.Context, w *Write, version *Version) (*Entry, error) {
	differs := func(what string) error {
		return version.failed("sent", fmt.Errorf("the entry has another %s than what was sent", what))
	}
	kind := KindPut
	if w.Delete {
		kind = KindDelete
	}
	switch {
	case version.Kind != kind:
		return nil, differs("kind")
	case w.ifAbsent && version.prev == prevNotAsserted, w.ifIndex != nil && version.prev != *w.ifIndex+1:
		return nil, differs("previous version")
	case w.isNew && version.Index < w.known:
		return nil, version.failed("sent", fmt.Errorf("the node names entry %d as the write, and the ledger had %d entries before it", version.Index, w.known))
	}
	if err := l.checkUnredacted(ctx, version, w.isEvent); err != nil {
		return nil, err
	}
	entry, err := version.open(w.Value)
	if err != nil {
		return nil, asSent(err)
	}
	// A node may fill in HTTP's default.
	if entry.ContentType != w.ContentType && (w.ContentType != "" || entry.ContentType != "application/octet-stream") {
		return nil, differs("content type")
	}
	if !maps.Equal(entry.Metadata, w.Metadata) {
		return nil, differs("metadata")
	}
	entry.Replayed = !w.isNew && (w.replayed || version.Index < w.known)
	return entry, nil
}

// check finds what a node would refuse, or HTTP would change on the way. It gives the write an idempotency key.
func (w *Write) check() error {
	if w.invalid != nil {
		return w.invalid
	}
	if len(w.Key) == 0 || len(w.Key) > 1024 {
		return invalid("a key has 1 to 1024 bytes, found %d", len(w.Key))
	}
	if len(w.Value) > valueLengthMax {
		return invalid("a value has at most %d bytes, found %d", valueLengthMax, len(w.Value))
	}
	if w.Delete && (len(w.Value) > 0 || w.ContentType != "" || len(w.Metadata) > 0) {
		return invalid("a tombstone has no value, content type and metadata")
	}
	if len(w.Metadata) > metadataPairsMax {
		return invalid("metadata has at most %d names, found %d", metadataPairsMax, len(w.Metadata))
	}
	isHeader := func(text string) bool { return isText(text) && strings.TrimSpace(text) == text }
	if !isHeader(w.ContentType) {
		return invalid("a content type has no control characters and no spaces at its ends, found %q", w.ContentType)
	}
	for name, value := range w.Metadata {
		if !isMetadataName(name) || !isHeader(value) {
			return invalid("metadata has names of a-z 0-9 - _ . and values without control characters and without spaces "+
				"at their ends, found %q: %q", name, value)
		}
	}
	if w.ifAbsent && w.ifIndex != nil {
		return invalid("a write has one condition, found IfAbsent and IfIndex")
	}
	if w.isNew = w.IdempotencyKey == "" || w.hasMadeKey; w.IdempotencyKey == "" {
		w.IdempotencyKey = fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	}
	isVisible := func(r rune) bool { return r > ' ' && r < 0x7f }
	if len(w.IdempotencyKey) > 255 || strings.ContainsFunc(w.IdempotencyKey, func(r rune) bool { return !isVisible(r) }) {
		return invalid("an idempotency key has 1 to 255 visible ASCII characters, found %q", w.IdempotencyKey)
	}
	return nil
}

// append sends a write, and again under the same idempotency key until its outcome is known.
func (l *Ledger) append(ctx context.Context, write *Write, wait string) (_ *Appended, err error) {
	if err := write.check(); err != nil {
		return nil, err
	}
	defer func() { err = write.progress(nil).label(err) }()
	if wait != "appended" {
		if err := l.meet(ctx); err != nil {
			return nil, err
		}
	}
	method := http.MethodPut
	if write.Delete {
		method = http.MethodDelete
	}
	call, err := keyCall(method, write.Key, "", write.isEvent)
	if err != nil {
		return nil, err
	}
	call.body = write.Value
	call.query.Set("wait", write.wait(wait))
	if write.ContentType != "" {
		call.header.Set("Content-Type", write.ContentType)
	}
	for name, value := range write.Metadata {
		call.header.Set("Scribe-Meta-"+name, value)
	}
	if len(write.Metadata) > 0 {
		call.header.Set("Scribe-Metadata-Count", strconv.Itoa(len(write.Metadata)))
	}
	if write.ifAbsent {
		call.header.Set("If-None-Match", "*")
	}
	if write.ifIndex != nil {
		call.header.Set("If-Match", strconv.Quote(strconv.FormatUint(*write.ifIndex, 10)))
	}
	if wait != "appended" {
		call.header.Set("Scribe-Prove", l.proofWanted())
	}
	write.known = l.client.known.Load()
	text, _, err := l.client.send(ctx, call, write.IdempotencyKey, acknowledgementLengthMax)
	if err != nil {
		write.needsUpload = needsUpload(err)
		return nil, err
	}
	var answer struct {
		Index       uint64
		TimestampMs int64 `json:"timestamp_ms"`
		Replayed    bool
		Proof       *along
	}
	if err := json.Unmarshal(text, &answer); err != nil {
		return nil, &OutcomeUnknown{IdempotencyKey: write.IdempotencyKey, Last: unexpected("the answer to a write cannot be read: %v", err)}
	}
	if write.replayed = answer.Replayed; wait == "appended" {
		l.client.learn(answer.Index + 1)
	}
	return &Appended{answer.Index, time.UnixMilli(answer.TimestampMs).UTC(), l, write, answer.Proof}, nil
}
