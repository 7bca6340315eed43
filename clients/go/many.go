package scribe

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"net/http"
	"slices"
	"sync"
)

const (
	// Proxies limit the length of a request, and a node proves so many entries at once.
	partLengthMax = 1 << 20
	partLinesMax  = 1_000
)

// A ManyOption refines [Ledger.PutMany].
type ManyOption func(*many)

type many struct {
	progress func(done int)
	ahead    bool
}

// Progress calls this function with the number of writes that have a result, after each part of an upload.
func Progress(tell func(done int)) ManyOption { return func(m *many) { m.progress = tell } }

// SendAhead uploads the next 1,000 writes while the last ones are verified. It is for writes that are all at hand: results
// wait until the next part is read, and up to 2,000 writes are appended before you see their results.
func SendAhead() ManyOption { return func(m *many) { m.ahead = true } }

// PutMany appends any number of writes in their order, and yields their results in the same order, verified. It reads up
// to 1,000 writes ahead and sends them together; they are not one transaction. Nothing is sent unless you range over the results.
//
// A write that is refused yields an error, and the others go on. A write that could only be appended after a later write
// of the same key is refused, too: what was written last stays the newest.
//
// After an error that holds for all, such as a full disk or no node until the deadline, the sequence ends. Writes without
// a result were not sent.
func (l *Ledger) PutMany(ctx context.Context, writes iter.Seq[Write], options ...ManyOption) iter.Seq2[*Entry, error] {
	chosen := many{}
	for _, option := range options {
		if option != nil {
			option(&chosen)
		}
	}
	return func(yield func(*Entry, error) bool) {
		if writes == nil {
			yield(nil, invalid("PutMany takes a sequence of writes, found nil; hint: use slices.Values"))
			return
		}
		next, stop := iter.Pull(writes)
		defer stop()
		var held *line
		collect := func() (part []*line) {
			for length := 0; len(part) < partLinesMax; held = nil {
				if held == nil {
					write, more := next()
					if !more {
						break
					}
					held = newLine(write)
				}
				if length += len(held.text); len(part) > 0 && length >= partLengthMax {
					break
				}
				part = append(part, held)
			}
			return part
		}
		// The part that was uploaded while the last one was verified, and whether each of its lines has a result.
		var ahead []*line
		var aheadUploaded bool
		for done := 0; ; {
			part, uploaded := ahead, aheadUploaded
			if ahead = nil; len(part) == 0 {
				if part = collect(); len(part) == 0 {
					return
				}
				uploaded = l.sendPart(ctx, part, l.client.known.Load())
			}
			var sending sync.WaitGroup
			// A caller may stop at a refusal, so nothing is sent ahead of one.
			if end, isWhole := endOfPart(part); chosen.ahead && uploaded && isWhole {
				// The next part is looked at only after `end` is proved.
				known := max(l.client.known.Load(), end)
				ahead = collect()
				sending.Go(func() {
					aheadUploaded = l.sendPart(ctx, ahead, known)
				})
			}
			goOn := l.proveLines(ctx, part) && uploaded
			sending.Wait()
			if !goOn {
				// The sequence ends, and a write that was sent has a result.
				part = append(part, unverifiable(ahead)...)
			}
			for _, line := range part {
				if line.entry == nil && line.err == nil {
					return
				}
				done++
				if !yield(line.entry, line.progress().label(line.err)) {
					return
				}
			}
			if chosen.progress != nil {
				chosen.progress(done)
			}
			if !goOn {
				return
			}
		}
	}
}

// sendPart uploads a part, before which the ledger has `known` entries at least. It returns false if it had to give up.
func (l *Ledger) sendPart(ctx context.Context, part []*line, known uint64) bool {
	for _, line := range part {
		// Other calls may have seen entries after that of a put which the upload replays.
		if !line.write.mayBeAppended {
			line.write.known = known
		}
	}
	return l.upload(ctx, part) && (!reopenOvertaken(part) || l.upload(ctx, part))
}

// endOfPart returns the size up to a part's newest entry, by the node's word, and whether each line was appended.
func endOfPart(part []*line) (end uint64, isWhole bool) {
	for _, line := range part {
		if line.appended == nil {
			return 0, false
		}
		end = max(end, line.appended.Index+1)
	}
	return end, true
}

// unverifiable gives results to the lines that were sent ahead of a part whose proof failed.
func unverifiable(ahead []*line) []*line {
	for _, line := range ahead {
		if line.appended != nil {
			line.err = &OutcomeUnknown{IdempotencyKey: line.write.IdempotencyKey, Last: errors.New("an earlier write could not be verified")}
		}
	}
	return ahead
}

// A line is a write of an upload, and what is known about it.
type line struct {
	write *Write
	text  []byte
	// The node's word that the write is in the ledger.
	appended *Listed
	// An attempt may have appended it.
	unknown bool
	// How often it was sent.
	attempts int

	entry *Entry
	err   error
}

func (l *line) progress() writeProgress {
	if l.appended == nil {
		return l.write.progress(nil)
	}
	return l.write.progress(&l.appended.Index)
}

func newLine(write Write) *line {
	// The caller may use the value's memory and the map again before they are verified.
	write.Metadata = maps.Clone(write.Metadata)
	write.Value = bytes.Clone(write.Value)
	made := &line{write: &write}
	if made.err = write.check(); made.err != nil {
		return made
	}
	if write.hasCondition() || write.archived {
		made.err = invalid("a write of PutMany has no condition, and does not wait for the archive; hint: use Put or a Transaction")
		return made
	}
	members := struct {
		writeMembers
		IdempotencyKey string `json:"idempotency_key"`
		Delete         bool   `json:"delete,omitempty"`
	}{write.members(), write.IdempotencyKey, write.Delete}
	text, err := json.Marshal(members)
	made.text, made.err = append(text, '\n'), err
	return made
}

// reopenOvertaken finds the lines that must be appended once more, so that the last version of each key stays the latest.
// A node may refuse a line, append later ones, and lose its response. The next attempt appends the refused line after them.
func reopenOvertaken(part []*line) (found bool) {
	if !slices.ContainsFunc(part, func(line *line) bool { return line.attempts > 1 }) {
		return false
	}
	newest := map[string]uint64{}
	for at, line := range part {
		switch write := *line.write; {
		case line.appended == nil || !write.isNew || write.isEvent:
		case line.appended.Index < newest[write.Key]:
			write.IdempotencyKey = ""
			part[at], newest[write.Key], found = newLine(write), math.MaxUint64, true
		default:
			newest[write.Key] = line.appended.Index
		}
	}
	return found
}

// upload sends lines until each has a result. It returns false if it had to give up; lines that were not sent then have
// neither entry nor error.
func (l *Ledger) upload(ctx context.Context, part []*line) bool {
	pauses := l.client.newPauses()
	for {
		var open []*line
		for _, line := range part {
			if line.appended == nil && line.err == nil {
				open = append(open, line)
			}
		}
		if len(open) == 0 {
			return true
		}
		var failed *failure
		if err := l.meet(ctx); err != nil {
			failed = &failure{err: err}
		} else {
			failed = l.client.uploadOnce(ctx, open)
		}
		if failed == nil {
			continue
		}
		// A node may refuse a line and append later ones. The line must not become a newer version than they are.
		later := map[string]bool{}
		for _, line := range slices.Backward(part) {
			if line.appended != nil {
				later[line.write.Key] = true
			} else if line.err == nil && later[line.write.Key] {
				line.giveUp(failed.err)
			}
		}
		if pauses.next(ctx, failed) {
			continue
		}
		// Results have no gap: only lines at the end may have none, and the first of them says why.
		hasResult := false
		for _, line := range slices.Backward(part) {
			if line.appended == nil && line.err == nil && (hasResult || line.unknown) {
				line.giveUp(failed.err)
			}
			hasResult = hasResult || line.appended != nil || line.err != nil
		}
		for _, line := range part {
			if line.appended == nil && line.err == nil {
				line.giveUp(failed.err)
				break
			}
		}
		return false
	}
}

func (l *line) giveUp(err error) {
	if l.err = err; l.unknown {
		l.err = &OutcomeUnknown{IdempotencyKey: l.write.IdempotencyKey, Last: err}
	}
}

// uploadOnce sends lines and reads their results. Without a failure each line has one.
func (c *client) uploadOnce(ctx context.Context, open []*line) *failure {
	call := newCall(http.MethodPost, "/v1/entries")
	call.header.Set("Content-Type", "application/x-ndjson")
	if open[0].write.isEvent {
		call.header.Set("Scribe-In-Order", "1")
	}
	for _, line := range open {
		call.body = append(call.body, line.text...)
		line.attempts++
	}
	answered := false
	failed := c.attempt(ctx, call, func(response *http.Response) *failure {
		defer response.Body.Close()
		answered = true
		return readResults(bufio.NewReader(response.Body), open)
	})
	if !answered {
		lose(open, failed)
	}
	return failed
}

// lose notes what a failed attempt may have done to these lines.
func lose(lines []*line, failed *failure) *failure {
	for _, line := range lines {
		line.unknown = line.unknown || failed.effect == effectUnknown
	}
	return failed
}

func readResults(answers *bufio.Reader, open []*line) *failure {
	var refused *failure
	for at := 0; ; at++ {
		var answer struct {
			Line     int
			Index    uint64
			Error    *problem
			Done     bool
			Replayed bool
		}
		text, err := readLine(answers)
		if err == nil {
			err = json.Unmarshal(text, &answer)
		}
		if err == nil && answer.Done {
			if at < len(open) && refused == nil {
				refused = &failure{err: unexpected("an upload of %d lines has %d results", len(open), at), effect: effectNone}
			}
			return refused
		}
		if err == nil && (at == len(open) || answer.Line != at+1) {
			err = fmt.Errorf("result %d is for line %d of %d", at+1, answer.Line, len(open))
		}
		if err != nil {
			return lose(open[at:], lostConnection(err))
		}
		line := open[at]
		if answer.Error == nil {
			line.appended, line.write.replayed = &Listed{Key: line.write.Key, Index: answer.Index}, answer.Replayed
			continue
		}
		failed := answer.Error.failure()
		line.unknown = (line.unknown || failed.effect == effectUnknown) && !failed.forGood
		if !failed.retryable && !failed.endsUpload {
			line.giveUp(failed.err)
		} else if refused == nil {
			refused = failed
		}
	}
}

// proveLines verifies what was appended. It returns false if that failed for a line.
func (l *Ledger) proveLines(ctx context.Context, part []*line) bool {
	var lines []*line
	var appended []*Listed
	for _, line := range part {
		if line.appended != nil {
			lines, appended = append(lines, line), append(appended, line.appended)
		}
	}
	if len(lines) == 0 {
		return true
	}
	versions, err := l.prove(ctx, appended)
	// For each key, the size up to its newest write so far.
	after := map[string]uint64{}
	for at, line := range lines {
		switch {
		case at < len(versions):
			if line.write.isNew {
				line.write.known = max(line.write.known, after[line.write.Key])
			}
			after[line.write.Key] = max(after[line.write.Key], versions[at].Index+1)
			entry, err := l.compare(ctx, line.write, versions[at])
			line.entry, line.err = entry, unproved(err, line.write)
		case at == len(versions):
			line.err = unproved(asSent(err), line.write)
		default:
			line.err = &OutcomeUnknown{IdempotencyKey: line.write.IdempotencyKey, Last: err}
		}
	}
	return err == nil
}
