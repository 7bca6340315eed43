package scribe

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// A node breaks its silence every 15 seconds.
	watchTimeout = 35 * time.Second
	// Most entries of a watch that are verified together.
	watchBatch  = 100
	outagePause = 400 * time.Millisecond
)

// A WatchOption says what to watch.
type WatchOption func(*watching)

type watching struct {
	from     *uint64
	untilNow bool
	prefix   string
	key      *string
	onErased func(*Erased)
	// Set once a node has answered. Before that, silence may be a wrong address.
	hasAnswer atomic.Bool
}

func (w *watching) isFiltered() bool { return w.prefix != "" || w.key != nil }

func (w *watching) covers(key string) bool {
	return strings.HasPrefix(key, w.prefix) && (w.key == nil || key == *w.key)
}

type watchPosition uint64

// NextIndex says where the watch stopped that yielded this error: pass the index to [FromIndex] to continue. It reports
// false if the watch never knew its first index.
func NextIndex(err error) (uint64, bool) {
	index, ok := attached[watchPosition](err)
	return uint64(index), ok
}

// Key follows one key, in place of a prefix. It needs only the right to read that key.
func Key(key string) WatchOption { return func(w *watching) { w.key = &key } }

// FromIndex begins with the entry at this index. Without it, a watch begins at its call.
func FromIndex(index uint64) WatchOption { return func(w *watching) { w.from = &index } }

// UntilNow ends a watch with the newest entry that the ledger has when the watch begins. Without [FromIndex], it begins
// with the first entry.
func UntilNow() WatchOption { return func(w *watching) { w.untilNow = true } }

// Prefix leaves out keys that do not begin with this.
func Prefix(prefix string) WatchOption { return func(w *watching) { w.prefix = prefix } }

// OnErased is called by [Ledger.Watch] in place of yielding a version whose value is erased.
func OnErased(tell func(*Erased)) WatchOption { return func(w *watching) { w.onErased = tell } }

func newWatch(options []WatchOption) *watching {
	watch := &watching{}
	for _, option := range options {
		option(watch)
	}
	return watch
}

// beginWatch asks at once where a watch begins. The first loop over the watch gets that answer, and a later one begins anew.
func (c *client) beginWatch(ctx context.Context, options []WatchOption) func() (*watching, *eventStream, error) {
	begin := func() (*watching, *eventStream, error) {
		watch := newWatch(options)
		stream, err := c.span(ctx, watch)
		if err != nil && watch.from != nil {
			err = attach(err, watchPosition(*watch.from))
		}
		return watch, stream, err
	}
	watch, stream, err := begin()
	var isTaken atomic.Bool
	return func() (*watching, *eventStream, error) {
		if isTaken.Swap(true) {
			return begin()
		}
		return watch, stream, err
	}
}

// outlast repeats a read for as long as an outage lasts. A watch with an end keeps its deadline.
func (c *client) outlast(ctx context.Context, watch *watching, read func() error) error {
	for {
		err := read()
		if _, mayPass := attached[passingFailure](err); !mayPass || !watch.hasAnswer.Load() || watch.untilNow || c.deadline <= 0 {
			return err
		}
		if !sleep(ctx, outagePause) {
			return &Unreachable{Err: ctx.Err()}
		}
	}
}

// Watch yields entries in the order of the ledger, each verified, tombstones included: past ones with [FromIndex], then new
// ones as they come. After a lost connection it goes on at the next node, without a gap or a repetition. Without [UntilNow]
// it outlasts any outage once a node has answered. It ends with an error when the context ends, the ledger refuses, or a
// proof is wrong; [NextIndex] says where. The call itself asks the node where "now" is.
//
// Without [Prefix] and [Key] it is proved that no entry is missing. Otherwise that is the node's word.
func (l *Ledger) Watch(ctx context.Context, options ...WatchOption) iter.Seq2[*Entry, error] {
	begin := l.client.beginWatch(ctx, options)
	return func(yield func(*Entry, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		known := l.client.known.Load()
		watch, stream, err := begin()
		if err != nil {
			yield(nil, err)
			return
		}
		accounted, end := stream.next, stream.end
		stop := func(err error) { yield(nil, attach(err, watchPosition(accounted))) }
		// Entries that came while others were verified are verified together.
		events := make(chan *Listed, watchBatch)
		var ended error
		go func() {
			defer close(events)
			ended = l.client.follow(ctx, watch, stream, func(entry *Listed) bool {
				select {
				case events <- entry:
					return true
				case <-ctx.Done():
					return false
				}
			})
			if ended == nil && ctx.Err() != nil {
				ended = &Unreachable{Err: ctx.Err()}
			}
		}()
		for event := range events {
			batch := []*Listed{event}
			for range min(len(events), watchBatch-1) {
				batch = append(batch, <-events)
			}
			var versions []*Version
			failed := l.client.outlast(ctx, watch, func() (err error) {
				versions, err = l.prove(ctx, batch)
				return err
			})
			for at, version := range versions {
				var entry *Entry
				err := l.client.outlast(ctx, watch, func() (err error) {
					entry, err = l.openListed(ctx, version, batch[at])
					return err
				})
				erased := asErased(err)
				if erased != nil {
					err = nil
				}
				if err == nil && !watch.covers(version.Key) {
					err = version.failed("question", fmt.Errorf("the key of entry %d is not watched", version.Index))
				}
				if err == nil && !watch.isFiltered() {
					err = l.client.outlast(ctx, watch, func() error { return l.account(ctx, accounted, version.Index) })
				}
				if err != nil {
					stop(err)
					return
				}
				if accounted = version.Index + 1; erased != nil {
					if watch.onErased != nil {
						watch.onErased(erased)
					}
					continue
				}
				if !yield(entry, nil) {
					return
				}
			}
			if failed != nil {
				stop(failed)
				return
			}
		}
		if ended == nil && !watch.isFiltered() && accounted < end {
			// Beyond all that is signed or known, even the size was the node's word.
			var signed *Checkpoint
			if signed, ended = l.Checkpoint(ctx); ended == nil {
				ended = l.account(ctx, accounted, min(end, max(signed.Size, known)))
			}
		}
		if ended != nil {
			stop(ended)
		}
	}
}

// openListed opens a version with the value from a list, or fetches a value that was left out.
func (l *Ledger) openListed(ctx context.Context, version *Version, listed *Listed) (*Entry, error) {
	value, err := listed.Value, l.checkKept(ctx, version, listed.ErasedBy)
	if err == nil && value == nil && version.Kind == KindPut {
		value, err = l.value(ctx, version, false)
	}
	if err != nil {
		return nil, err
	}
	return version.open(value)
}

// span says where a watch begins and ends. That is known from the start, so that nothing is left out if the first
// connection breaks.
func (c *client) span(ctx context.Context, watch *watching) (*eventStream, error) {
	if key := watch.key; key != nil && (watch.prefix != "" || len(*key) == 0 || len(*key) > 1024) {
		return nil, invalid("a watch takes a Prefix or a Key of 1 to 1024 bytes, found %d bytes of prefix and %d of key; "+
			"hint: open one watch for each", len(watch.prefix), len(*key))
	}
	stream := &eventStream{end: math.MaxUint64}
	var err error
	if watch.untilNow {
		stream.end, err = c.now(ctx, watch)
	} else if watch.from == nil {
		stream.next, err = c.now(ctx, watch)
	}
	if watch.from != nil {
		stream.next = *watch.from
	}
	return stream, err
}

// now returns the ledger's size. A list is linearizable, and needs the same right as a watch. The size in /v1/ledger may lag.
func (c *client) now(ctx context.Context, watch *watching) (uint64, error) {
	call, known := newCall(http.MethodGet, "/v1/keys"), c.known.Load()
	call.query.Set("prefix", watch.prefix)
	if watch.key != nil {
		call.query.Set("start", *watch.key)
		call.query.Set("end", *watch.key)
	}
	call.query.Set("limit", "1")
	var size uint64
	read := func(response *http.Response) *failure {
		defer response.Body.Close()
		text, err := io.ReadAll(io.LimitReader(response.Body, problemLengthMax))
		if err != nil {
			return lostConnection(err)
		}
		var page struct {
			TreeSize *uint64 `json:"tree_size"`
		}
		if json.Unmarshal(text, &page) != nil || page.TreeSize == nil {
			return &failure{err: unexpected("a list of keys has no tree_size")}
		}
		if size = *page.TreeSize; size < known {
			return lostConnection(fmt.Errorf("the node is behind: it has %d entries, and the ledger has %d or more", size, known))
		}
		return nil
	}
	err := c.retry(ctx, "", func() *failure { return c.attempt(ctx, call, read) })
	watch.hasAnswer.Store(err == nil)
	return size, err
}

// follow calls emit for each entry of a watch but the ledger's own. The error is nil if emit returned false, or the watch
// is at its end.
func (c *client) follow(ctx context.Context, watch *watching, stream *eventStream, emit func(*Listed) bool) error {
	if stream.next >= stream.end {
		return nil
	}
	for failures := 1; ; failures++ {
		call := newCall(http.MethodGet, "/v1/watch")
		call.patience = watchTimeout
		call.header.Set("Accept", "text/event-stream")
		call.query.Set("from", strconv.FormatUint(stream.next, 10))
		if watch.key != nil {
			call.query.Set("key", *watch.key)
		} else if watch.prefix != "" {
			call.query.Set("prefix", watch.prefix)
		}
		if stream.lastID != "" {
			// The node checks that its ledger still has this entry.
			call.header.Set("Last-Event-ID", stream.lastID)
		}
		var response *http.Response
		opened := func(found *http.Response) *failure { response = found; return nil }
		err := c.outlast(ctx, watch, func() error {
			return c.retry(ctx, "", func() *failure { return c.attempt(ctx, call, opened) })
		})
		if err != nil {
			return err
		}
		watch.hasAnswer.Store(true)
		before, current := stream.next, c.current.Load()
		err = stream.read(response, emit)
		response.Body.Close()
		// With a token file, the next connection has a newer token, or is refused.
		if err != errLost && !(c.hasTokenFile && hasCode(err, "unauthorized")) {
			return err
		}
		if stream.next > before {
			failures = 1
		}
		// A caller that leaves the loop lost no node.
		if !sleep(ctx, backoff(failures)) {
			return &Unreachable{Err: ctx.Err()}
		}
		c.leave(current)
	}
}

var errLost = errors.New("the connection was lost")

// An eventStream reads server-sent events, and knows where to go on.
type eventStream struct {
	next, end uint64
	lastID    string
}

// read returns errLost if the watch can go on with another connection.
func (s *eventStream) read(response *http.Response, emit func(*Listed) bool) error {
	lines := bufio.NewReader(response.Body)
	var name, id string
	var data []byte
	for {
		line, err := readLine(lines)
		if _, ok := errors.AsType[*UnexpectedAnswer](err); ok {
			return err
		} else if err != nil {
			return errLost
		}
		if len(line) > 0 {
			field, value, _ := bytes.Cut(line, []byte(":"))
			value = bytes.TrimPrefix(value, []byte(" "))
			switch string(field) {
			case "event":
				name = string(value)
			case "id":
				id = string(value)
			case "data":
				if data = append(data, value...); len(data) > lineLengthMax {
					return unexpected("an event has more than %d bytes", lineLengthMax)
				}
			}
			continue
		}
		if goOn, err := s.event(name, id, data, emit); err != nil || !goOn {
			return err
		}
		name, id, data = "", "", nil
	}
}

func (s *eventStream) event(name, id string, data []byte, emit func(*Listed) bool) (bool, error) {
	switch name {
	case "entry", "erased", "erasure", "progress":
		entry := &Listed{}
		if err := json.Unmarshal(data, entry); err != nil {
			return false, unexpected("an event cannot be read: %v", err)
		}
		// After a new connection a node may repeat events.
		if entry.Index < s.next {
			return true, nil
		}
		s.next, s.lastID = entry.Index+1, id
		if (name == "entry" || name == "erased") && entry.Kind != KindSystem && entry.Key != "" && entry.Index < s.end && !emit(entry) {
			return false, nil
		}
		return s.next < s.end, nil
	case "error":
		refusal := &problem{}
		if err := json.Unmarshal(data, refusal); err != nil {
			return false, unexpected("an event cannot be read: %v", err)
		}
		// A node that stops says so. Another one may go on.
		if failed := refusal.failure(); !failed.retryable {
			return false, notMissing(failed.err)
		}
		return false, errLost
	}
	return true, nil
}

// readLine returns a line without its end.
func readLine(lines *bufio.Reader) ([]byte, error) {
	var line []byte
	for {
		piece, err := lines.ReadSlice('\n')
		line = append(line, piece...)
		if len(line) > lineLengthMax {
			return nil, unexpected("a line has more than %d bytes", lineLengthMax)
		}
		if err == nil {
			return bytes.TrimRight(line, "\r\n"), nil
		}
		if err != bufio.ErrBufferFull {
			return nil, err
		}
	}
}
