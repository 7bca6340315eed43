package scribe

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Unverified is what only a node's word vouches for. See [Ledger.Unverified].
type Unverified struct{ ledger *Ledger }

// Unverified gives access to answers that are not verified: lists, and faster reads and writes.
func (l *Ledger) Unverified() Unverified { return Unverified{l} }

// Listed is an entry as a node describes it. Nothing in it is verified.
type Listed struct {
	Key         string
	Index       uint64
	Time        time.Time
	Kind        Kind
	Author      string
	ContentType string
	Metadata    map[string]string
	// Value is nil in lists of keys and versions, and in a watch if it has more than 64 KiB.
	Value []byte
	// ValueLength counts the bytes of the value, also where that is left out.
	ValueLength uint64
	// ErasedBy is the index of the entry that erased the value, or 0.
	ErasedBy uint64
	// Lost says that this entry records a loss, and no order to erase.
	Lost bool
}

// Get returns the newest version of a key, or an older one. The error is [ErrNotFound] if there is none.
func (u Unverified) Get(ctx context.Context, key string, options ...ReadOption) (*Listed, error) {
	wanted := &reading{}
	for _, option := range options {
		option(wanted)
	}
	return u.ledger.client.get(ctx, key, wanted)
}

// Put appends a value and returns when it is durable on a majority of nodes, before a checkpoint covers it.
// [Appended.Verify] verifies it later. With [Archived] it returns when the archive holds the entry.
func (u Unverified) Put(ctx context.Context, key string, value []byte, options ...WriteOption) (*Appended, error) {
	return u.ledger.append(ctx, newWrite(&Write{Key: key, Value: bytes.Clone(value)}, options), "appended")
}

// Delete appends a tombstone, as [Unverified.Put] appends a value.
func (u Unverified) Delete(ctx context.Context, key string, options ...WriteOption) (*Appended, error) {
	return u.ledger.append(ctx, newWrite(&Write{Key: key, Delete: true}, options), "appended")
}

// Keys lists the keys that begin with this prefix and have a value, in byte order, with the index of their newest
// version.
func (u Unverified) Keys(ctx context.Context, prefix string) iter.Seq2[*Listed, error] {
	call := newCall(http.MethodGet, "/v1/keys")
	call.query.Set("prefix", prefix)
	call.query.Set("limit", "1000")
	return flat(u.ledger.client.pages(ctx, call, "cursor"))
}

// History lists the versions of a key, newest first.
func (u Unverified) History(ctx context.Context, key string) iter.Seq2[*Listed, error] {
	return flat(u.ledger.client.history(ctx, key))
}

// Entries lists the ledger in order from this index on, the ledger's entries about itself included.
func (u Unverified) Entries(ctx context.Context, from uint64) iter.Seq2[*Listed, error] {
	call := newCall(http.MethodGet, "/v1/entries")
	call.query.Set("from", strconv.FormatUint(from, 10))
	return flat(u.ledger.client.pages(ctx, call, "from"))
}

// Watch follows the ledger as [Ledger.Watch] does, without waiting for proofs. Erased versions are left out.
func (u Unverified) Watch(ctx context.Context, options ...WatchOption) iter.Seq2[*Listed, error] {
	begin := u.ledger.client.beginWatch(ctx, options)
	return func(yield func(*Listed, error) bool) {
		watch, stream, err := begin()
		if err != nil {
			yield(nil, err)
			return
		}
		err = u.ledger.client.follow(ctx, watch, stream, func(entry *Listed) bool { return entry.ErasedBy != 0 || yield(entry, nil) })
		if err != nil {
			yield(nil, attach(err, watchPosition(stream.next)))
		}
	}
}

// Bytes that are not UTF-8 travel in another member, as base64.
type keyMembers struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 []byte `json:"key_base64,omitempty"`
}

func toMembers(key string) keyMembers {
	if utf8.ValidString(key) {
		return keyMembers{Key: key}
	}
	return keyMembers{KeyBase64: []byte(key)}
}

// UnmarshalJSON reads an entry as all routes of the API write it.
func (e *Listed) UnmarshalJSON(text []byte) error {
	var view struct {
		keyMembers
		Index        uint64
		TimestampMs  int64 `json:"timestamp_ms"`
		Kind         Kind
		Author       string
		AuthorBase64 []byte `json:"author_base64"`
		ContentType  string `json:"content_type"`
		Metadata     map[string]string
		Value        *string
		ValueBase64  []byte `json:"value_base64"`
		ValueLength  uint64 `json:"value_length"`
		ErasedBy     uint64 `json:"erased_by"`
		Lost         bool
	}
	if err := json.Unmarshal(text, &view); err != nil {
		return err
	}
	*e = Listed{
		view.Key + string(view.KeyBase64), view.Index, time.UnixMilli(view.TimestampMs).UTC(), view.Kind,
		view.Author + string(view.AuthorBase64), view.ContentType, view.Metadata, view.ValueBase64, view.ValueLength, view.ErasedBy, view.Lost,
	}
	if view.Value != nil {
		e.Value = []byte(*view.Value)
	}
	return nil
}

// get reads one version with its value.
func (c *client) get(ctx context.Context, key string, wanted *reading) (*Listed, error) {
	call, err := keyCall(http.MethodGet, key, "", wanted.inBase64)
	if err != nil {
		return nil, err
	}
	if !wanted.proved {
		call.missing = missingPossible
	}
	if wanted.index != "" {
		call.query.Set("index", wanted.index)
	}
	if wanted.at != "" {
		call.query.Set("at", wanted.at)
	}
	if wanted.prove != "" {
		call.header.Set("Scribe-Prove", wanted.prove)
	}
	value, header, err := c.send(ctx, call, "", answerLengthMax)
	if err != nil {
		return nil, err
	}
	if wanted.came, value, err = splitValue(value, header); err != nil {
		return nil, err
	}
	index, err := strconv.ParseUint(header.Get("Scribe-Index"), 10, 64)
	if err != nil || wanted.index != "" && header.Get("Scribe-Index") != wanted.index {
		return nil, unexpected("the value has index %q", header.Get("Scribe-Index"))
	}
	milliseconds, _ := strconv.ParseInt(header.Get("Scribe-Timestamp"), 10, 64)
	found := &Listed{
		Key: key, Index: index, Time: time.UnixMilli(milliseconds).UTC(), Kind: KindPut,
		ContentType: header.Get("Content-Type"), Metadata: map[string]string{}, Value: value, ValueLength: uint64(len(value)),
	}
	for name := range header {
		if pair, isMetadata := strings.CutPrefix(strings.ToLower(name), "scribe-meta-"); isMetadata {
			found.Metadata[pair] = header.Get(name)
		}
	}
	return found, nil
}

// history returns pages of versions. A key without any has none.
func (c *client) history(ctx context.Context, key string) iter.Seq2[[]*Listed, error] {
	return func(yield func([]*Listed, error) bool) {
		call, err := keyCall(http.MethodGet, key, "/history", false)
		if err != nil {
			yield(nil, err)
			return
		}
		call.missing = missingPossible
		for page, err := range c.pages(ctx, call, "cursor") {
			if errors.Is(err, ErrNotFound) {
				return
			}
			for _, version := range page {
				version.Key = key
			}
			if !yield(page, err) {
				return
			}
		}
	}
}

// pages follows `next` from page to page, and gives it to the parameter `cursor`.
func (c *client) pages(ctx context.Context, call *call, cursor string) iter.Seq2[[]*Listed, error] {
	return func(yield func([]*Listed, error) bool) {
		for {
			var page struct {
				Keys, Versions, Entries []*Listed
				Next                    json.RawMessage
			}
			if err := c.read(ctx, call, &page); err != nil {
				yield(nil, err)
				return
			}
			// A text, a number or null.
			next := ""
			if json.Unmarshal(page.Next, &next) != nil {
				next = string(page.Next)
			}
			if !yield(slices.Concat(page.Keys, page.Versions, page.Entries), nil) || next == "" {
				return
			}
			call.query.Set(cursor, next)
		}
	}
}

func flat(pages iter.Seq2[[]*Listed, error]) iter.Seq2[*Listed, error] {
	return func(yield func(*Listed, error) bool) {
		for page, err := range pages {
			if err != nil {
				yield(nil, err)
				return
			}
			for _, entry := range page {
				if !yield(entry, nil) {
					return
				}
			}
		}
	}
}
