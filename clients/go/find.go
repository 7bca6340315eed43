package scribe

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"os"
	"strconv"
	"time"
	"unicode/utf8"
)

// A part ends after 8 MiB of values and one more, and escaped text is longer.
const foundLengthMax = 128 << 20

// A Match is a result of a search: it is in the ledger, and its field has the value.
type Match struct {
	Entry
	// EventTime is the time in the index's time field, or else the entry's.
	EventTime time.Time
}

// Matches are the results of a search, oldest event first.
type Matches struct {
	Results []*Match
	// TimeField is empty if the index has none. With [Ledger.Find], it is the node's word.
	TimeField string
	// Summary says what was not searched, and what is open.
	Summary SearchSummary
}

// CompleteMatches are all results of a search among a number of entries.
type CompleteMatches struct {
	Matches
	// AsOf is the number of entries that it speaks of, and AsOfTime up to when it covers the ledger.
	AsOf     uint64
	AsOfTime time.Time
	// Unreadable and Erased count the versions that were not searched, from the period's beginning on: those without a
	// readable field, and erased ones.
	Unreadable, Erased uint64
	// Evidence is a file that proves the same to anyone, offline.
	Evidence []byte
}

// Save writes the evidence file, which `scribe verify` checks.
func (m *CompleteMatches) Save(name string) error { return os.WriteFile(name, m.Evidence, 0o666) }

// ListedMatch is a result of a search as a node describes it. Nothing in it is verified.
type ListedMatch struct {
	Listed
	EventTime time.Time
}

// UnmarshalJSON reads an entry with its event time.
func (m *ListedMatch) UnmarshalJSON(text []byte) error {
	var view struct {
		EventMs int64 `json:"event_ms"`
	}
	if err := json.Unmarshal(text, &view); err != nil {
		return err
	}
	m.EventTime = time.UnixMilli(view.EventMs).UTC()
	return m.Listed.UnmarshalJSON(text)
}

// A FindOption refines a search.
type FindOption func(*finding)

type finding struct {
	all          bool
	since, until *time.Time
}

// AllVersions finds each version that ever matched, not only current ones.
func AllVersions() FindOption { return func(f *finding) { f.all = true } }

// FromTime is the first event time of a search.
func FromTime(moment time.Time) FindOption { return func(f *finding) { f.since = &moment } }

// Until is the first event time after the period of a search.
func Until(moment time.Time) FindOption { return func(f *finding) { f.until = &moment } }

// newSearch returns the question, and a call of this path that asks it.
func newSearch(path, prefix, field, value string, options []FindOption) (search, *call, error) {
	chosen := &finding{}
	for _, option := range options {
		option(chosen)
	}
	asked, call := search{prefix, field, value, chosen.all, 0, timeEnd}, newCall(http.MethodGet, path)
	for name, text := range map[string]string{"prefix": prefix, "field": field, "value": value, "all": strconv.FormatBool(chosen.all)} {
		call.query.Set(name, text)
	}
	for _, end := range []struct {
		name   string
		moment *time.Time
		ms     *uint64
	}{{"from", chosen.since, &asked.fromMs}, {"until", chosen.until, &asked.untilMs}} {
		if end.moment == nil {
			continue
		}
		moment := end.moment.UTC()
		if moment.Year() < 1970 || moment.Year() > 9999 {
			return asked, nil, invalid("a period lies in the years 1970 to 9999, found %v", moment)
		}
		*end.ms = uint64(moment.UnixMilli())
		call.query.Set(end.name, moment.Format("2006-01-02T15:04:05.000Z"))
	}
	switch {
	case !isPrefix(prefix):
		return asked, nil, invalid("the prefix of a search is UTF-8 of 1 to 1024 bytes, found %q", shown(prefix))
	case parsePath(field) == nil:
		return asked, nil, invalid("a field is a path of 1 to 255 bytes, such as a.b or /a/b; found %q", shown(field))
	case len(value) > searchedLengthMax || !utf8.ValidString(value):
		return asked, nil, invalid("a search is for UTF-8 of up to %d bytes, found %q", searchedLengthMax, shown(value))
	case asked.fromMs >= asked.untilMs:
		return asked, nil, invalid("a period ends after it begins, found until %v", chosen.until)
	}
	return asked, call, nil
}

// Find returns the current versions below a prefix whose field has this value. It needs an index: `scribe index add PREFIX
// FIELD`. Each result is proved to be in the ledger, and to match. That they are current, and that none is missing, is the
// node's word: [Ledger.FindComplete] proves both.
func (l *Ledger) Find(ctx context.Context, prefix, field, value string, options ...FindOption) (*Matches, error) {
	asked, call, err := newSearch("/v1/find", prefix, field, value, options)
	if err != nil {
		return nil, err
	}
	var found *Matches
	seen, last := map[string]bool{}, asked.fromMs
	for page, err := range l.client.foundPages(ctx, call) {
		if err != nil {
			return nil, err
		}
		if found == nil {
			found = &Matches{TimeField: page.TimeField}
		}
		if page.TimeField != found.TimeField {
			return nil, failed("question", fmt.Errorf("a page has the time field %q, the first %q", page.TimeField, found.TimeField))
		}
		var named []*Listed
		for at := range page.Entries {
			named = append(named, &page.Entries[at].Listed)
		}
		versions, err := l.prove(ctx, named)
		if err != nil {
			return nil, err
		}
		for at, version := range versions {
			if err := l.checkKept(ctx, version, named[at].ErasedBy); asErased(err) != nil {
				continue
			} else if err != nil {
				return nil, err
			}
			entry, err := version.Open(named[at].Value)
			if err != nil {
				return nil, err
			}
			eventMs, matches := asked.eventMs(entry, found.TimeField)
			name, why := entry.Key, ""
			if asked.all {
				name = bigEndian(entry.Index)
			}
			switch {
			case !asked.covers(entry.Key):
				why = "whose key has another prefix"
			case !matches:
				why = "whose field has another text"
			case eventMs < last || eventMs >= asked.untilMs:
				why = "which is out of the period, or out of order"
			case seen[name]:
				why = "which repeats an earlier result"
			}
			if why != "" {
				return nil, version.failed("question", fmt.Errorf("the node sent entry %d, %s", entry.Index, why))
			}
			seen[name], last = true, eventMs
			found.Results = append(found.Results, &Match{*entry, time.UnixMilli(int64(eventMs)).UTC()})
		}
		// Values may be erased between two pages.
		if page.Erased > found.Summary.Erased {
			found.Summary.Erased, found.Summary.Lost = page.Erased, page.Lost
		}
		found.Summary.Unreadable = max(found.Summary.Unreadable, page.Unreadable)
		if !asked.all {
			found.Summary.Replaced = page.Matches - min(page.Matches, uint64(len(found.Results)))
		}
	}
	found.summarize(asked, nil)
	found.sort()
	return found, nil
}

// FindComplete is [Ledger.Find] with the proof that the results are current, and that none is missing. The node chooses the
// number of entries that it speaks of, but not below what this client has verified or written. It may take a second.
func (l *Ledger) FindComplete(ctx context.Context, prefix, field, value string, options ...FindOption) (*CompleteMatches, error) {
	asked, call, err := newSearch("/v1/evidence", prefix, field, value, options)
	if err != nil {
		return nil, err
	}
	known := l.client.known.Load()
	call.query.Set("proves", "find")
	call.query.Set("known", strconv.FormatUint(known, 10))
	var evidence []byte
	for {
		part, header, err := l.client.send(ctx, call, "", foundLengthMax)
		if err != nil {
			return nil, err
		}
		evidence = append(evidence, part...)
		next := header.Get("Scribe-Next")
		if next == "" {
			break
		}
		if next == call.query.Get("cursor") || !bytes.Contains(part, []byte("{")) {
			return nil, unexpected("a part of the evidence does not lead to a next one")
		}
		call.query.Set("cursor", next)
	}
	found, err := verifyEvidence(evidence, l.checkSigned, &asked)
	if err == nil {
		err = l.accept(ctx, found.largest, known, nil)
	}
	if err != nil {
		return nil, err
	}
	if found.Reach < known {
		return nil, failed("stale", fmt.Errorf("the evidence is as of %d entries, and the ledger has %d or more", found.AsOf, known), found.largest.Note)
	}
	found.sort()
	return &found.CompleteMatches, nil
}

// Find lists the versions whose field has this value, oldest event first.
func (u Unverified) Find(ctx context.Context, prefix, field, value string, options ...FindOption) iter.Seq2[*ListedMatch, error] {
	return func(yield func(*ListedMatch, error) bool) {
		_, call, err := newSearch("/v1/find", prefix, field, value, options)
		if err != nil {
			yield(nil, err)
			return
		}
		for page, err := range u.ledger.client.foundPages(ctx, call) {
			if err != nil {
				yield(nil, err)
				return
			}
			for at := range page.Entries {
				if !yield(&page.Entries[at], nil) {
					return
				}
			}
		}
	}
}

type foundPage struct {
	Entries   []ListedMatch
	Next      string
	TimeField string `json:"time_field"`

	Matches, Unreadable, Erased uint64
	Lost                        *uint64
}

// foundPages is the node's word, page by page.
func (c *client) foundPages(ctx context.Context, call *call) iter.Seq2[*foundPage, error] {
	return func(yield func(*foundPage, error) bool) {
		call.query.Set("limit", strconv.Itoa(partLinesMax))
		for {
			page := &foundPage{}
			text, _, err := c.send(ctx, call, "", foundLengthMax)
			switch {
			case err != nil:
			case json.Unmarshal(text, page) != nil || page.Entries == nil:
				err = unexpected("the answer to a search cannot be read")
			case page.TimeField != "" && parsePath(page.TimeField) == nil:
				err = unexpected("the time field is no path: %q", page.TimeField)
			case page.Next != "" && page.Next == call.query.Get("cursor"):
				err = unexpected("a page does not lead to a next one")
			}
			if !yield(page, err) || err != nil || page.Next == "" {
				return
			}
			call.query.Set("cursor", page.Next)
		}
	}
}
