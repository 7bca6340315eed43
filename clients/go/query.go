package scribe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A Moment is a day such as "2026-03-01", a time (UTC without a zone), or an age such as "90s", "15m", "24h", "7d" or "18mo".
type Moment string

// MomentOf is the [Moment] of a time, cut to the millisecond.
func MomentOf(moment time.Time) Moment {
	return Moment(moment.UTC().Format("2006-01-02T15:04:05.000Z"))
}

// A Query asks for the versions that match a filter. Each field may be left out.
type Query struct {
	// Prefix is one key, or all keys below a name that ends in "/". Empty means all keys.
	Prefix string
	// Filter is described in docs/queries.md. Only the node reads it.
	Filter string
	// Time is the field with the event's time, or [Described]. Without it, the ledger's time counts.
	Time string
	// Who selects the events of one person, under any of these names, and of the sessions that they opened. Object selects
	// those whose object has any of these names. Both imply [Described]. Nil selects all events, and an empty list is an error.
	Who, Object []string
	// Zone is the zone of the times in Time that have none: a name such as "Europe/Berlin", "UTC", or an offset such as "+02:00".
	Zone string
	// From is the first moment of the period, and Until the first after it.
	From, Until Moment
	// Since and AppendedSince leave out the entries before an index, and those that the ledger took before a moment.
	Since         uint64
	AppendedSince Moment
	// At or AtTime asks for what the ledger had at this tree size or time.
	At     *uint64
	AtTime time.Time
	// Limit is the largest number of results. 0 means all.
	Limit int
	// CountsOnly asks for the counts and the coverage, without any result. It excludes Limit.
	CountsOnly  bool
	OldestFirst bool
	// Undecided lists the versions that could match, in place of the results.
	Undecided bool
	// CountBy is a field. The summary's Groups count the results for each of its values.
	CountBy string
	// Progress is called for each page, with the leaves done and their total.
	Progress func(done, total uint64)
	// OnWarning is told of a field that no event has, of an empty prefix, or of an At that is rounded down, in place of [slog.Warn].
	OnWarning func(text string)
}

// Queried is what a query adds to a version.
type Queried struct {
	// EventTime is the ledger's time. With [Query.Time], it is what the node read in the event, or the zero time.
	EventTime time.Time
	// Undecided is the node's reason, with [Query.Undecided]: lost, erased, unreadable or untimed.
	Undecided string
}

// A QueryResult is in the ledger, with its value: both are proved. That it matches the filter is the node's word.
// A delete has no value. Nor has an erased version: its Erasure is set, and proved.
type QueryResult struct {
	Entry
	Queried
}

// ListedResult is a result of a query as a node describes it. Nothing in it is verified.
type ListedResult struct {
	Listed
	Queried
}

// UnmarshalJSON reads an entry of a query's page.
func (r *ListedResult) UnmarshalJSON(text []byte) error {
	var view struct {
		EventMs   *int64 `json:"event_ms"`
		Undecided string
	}
	if err := errors.Join(json.Unmarshal(text, &view), r.Listed.UnmarshalJSON(text)); err != nil {
		return err
	}
	r.Queried = Queried{timeOf(view.EventMs), view.Undecided}
	r.Lost = r.Lost || view.Undecided == "lost"
	return nil
}

func timeOf(ms *int64) time.Time {
	if ms == nil {
		return time.Time{}
	}
	return time.UnixMilli(*ms).UTC()
}

// QueryResults are the results of one query, for one goroutine. Nothing is sent before All or Count.
type QueryResults[T any] struct {
	scan *scan
	// Makes the results of one page. It yields nil for an entry that is left out.
	open func([]ListedResult) iter.Seq2[*T, error]
}

// Query returns the versions that match a filter, newest first. It needs no index. Each is proved to be in the ledger, below
// the prefix and in order. That it matches, that none is missing, and the counts of the summary are the node's word.
func (l *Ledger) Query(ctx context.Context, query Query) *QueryResults[QueryResult] {
	scan := newScan(ctx, l, query)
	return &QueryResults[QueryResult]{scan, scan.proved}
}

// Query is [Ledger.Query] without receipts.
func (u Unverified) Query(ctx context.Context, query Query) *QueryResults[ListedResult] {
	return &QueryResults[ListedResult]{newScan(ctx, u.ledger, query), func(told []ListedResult) iter.Seq2[*ListedResult, error] {
		return func(yield func(*ListedResult, error) bool) {
			for at := range told {
				if !yield(&told[at], nil) {
					return
				}
			}
		}
	}}
}

// All yields the results, and fetches a page when its first one is needed. An error ends it. You may leave the loop at any
// time, but it runs only once. At the end it warns of each field that no event has.
func (r *QueryResults[T]) All() iter.Seq2[*T, error] {
	return func(yield func(*T, error) bool) {
		scan := r.scan
		if scan.hasBegun {
			yield(nil, invalid("the results of a query can be read once; hint: call Query again"))
			return
		}
		if scan.CountsOnly {
			if _, err := r.Count(); err != nil {
				yield(nil, err)
			}
			return
		}
		scan.hasBegun = true
		for left := cmp.Or(scan.Limit, math.MaxInt); left != 0 && !scan.pages.isWhole; {
			told, err := scan.page(min(left, partLinesMax))
			if err != nil {
				yield(nil, err)
				return
			}
			scan.resumeAt, scan.canResume = scan.next, len(told) == 0
			taken, roles := 0, scan.pageRoles
			for result, err := range r.open(told) {
				if err == nil && scan.ctx.Err() != nil {
					err = &Unreachable{Err: scan.ctx.Err()}
				}
				if err != nil {
					yield(nil, err)
					return
				}
				index := told[taken].Index
				if result != nil && roles != nil {
					scan.roles = roles[taken]
				}
				taken++
				scan.last, scan.canResume = &index, taken == len(told)
				if result == nil {
					continue
				}
				if left--; !yield(result, nil) {
					return
				}
			}
		}
		scan.warnOnce()
	}
}

// Summary has the counts of the pages that were read so far. Do not modify what it refers to while pages remain.
func (r *QueryResults[T]) Summary() QuerySummary { return r.scan.pages.summary() }

// EarlyCounts has two more counts of the pages that were read so far.
func (r *QueryResults[T]) EarlyCounts() EarlyCounts { return r.scan.pages.early }

// Count lets the node count what All has not read, without sending it, and returns the whole summary.
func (r *QueryResults[T]) Count() (QuerySummary, error) {
	for r.scan.hasBegun = true; !r.scan.pages.isWhole; {
		if _, err := r.scan.page(0); err != nil {
			return r.Summary(), err
		}
	}
	r.scan.warnOnce()
	return r.Summary(), nil
}

// A scan is one query, and how far it has come.
type scan struct {
	Query
	ctx    context.Context
	ledger *Ledger
	call   *call
	// Why the query cannot be asked.
	invalid error
	// The ledger's times that a result can have, without endMs.
	firstMs, endMs      int64
	last                *uint64
	pages               queryPages
	hasBegun, hasWarned bool
	// The node's cursor after the last page that was read, and after the last page that All has read. Nil at the end.
	next, resumeAt *string
	// The caller has taken every result before resumeAt.
	canResume bool
	// In a described query: the roles of each entry of the last page, and of the last result.
	pageRoles []Roles
	roles     Roles
}

func newScan(ctx context.Context, ledger *Ledger, query Query) *scan {
	query, err := query.withNames()
	s := &scan{Query: query, ctx: ctx, ledger: ledger, call: newCall(http.MethodGet, "/v1/query"), pages: newQueryPages(query), invalid: err}
	for name, text := range map[string]string{"prefix": s.Prefix, "filter": s.Filter, "time": s.Time, "zone": s.Zone, "count_by": s.CountBy} {
		if text != "" {
			s.call.query.Set(name, text)
		}
	}
	if s.Time == Described {
		s.call.query.Del("time")
		s.call.query.Set("described", "true")
		// not_found says that the ledger has no descriptions.
		s.call.missing = missingPossible
	}
	for name, isSet := range map[string]bool{"oldest_first": s.OldestFirst, "undecided": s.Undecided} {
		if isSet {
			s.call.query.Set(name, "true")
		}
	}
	if s.Since != 0 {
		s.call.query.Set("since", strconv.FormatUint(s.Since, 10))
	}
	fromMs, untilMs := s.ask("from", s.From, 0), s.ask("until", s.Until, timeEnd)
	s.firstMs, s.endMs = s.ask("appended_since", s.AppendedSince, 0), timeEnd
	if s.At != nil {
		size := *s.At
		s.At = &size
		s.call.query.Set("at", strconv.FormatUint(size, 10))
	} else if !s.AtTime.IsZero() {
		s.endMs = s.ask("at", MomentOf(s.AtTime), timeEnd) + 1
	}
	if s.Time == "" {
		s.firstMs, s.endMs = max(s.firstMs, fromMs), min(s.endMs, untilMs)
	}
	switch {
	case fromMs >= untilMs:
		s.invalid = invalid("a period ends after it begins, found from %q until %q", s.From, s.Until)
	case s.At != nil && !s.AtTime.IsZero():
		s.invalid = invalid("a query has At or AtTime, found both")
	case s.Limit < 0:
		s.invalid = invalid("a limit is 0 for all results, or more; found %d", s.Limit)
	case s.CountsOnly && s.Limit != 0:
		s.invalid = invalid("CountsOnly and Limit cannot be used together")
	case s.Zone != "" && (s.Time == "" || s.Time == Described):
		s.invalid = invalid("Zone requires a field in Time; hint: a described stream has its zone in its description")
	}
	return s
}

var ageForm = regexp.MustCompile(`^[0-9]+([smhdwy]|mo)$`)

// asRFC3339 rewrites a comma before the fraction, and a zone after a space. Field indexes do not read these forms.
func asRFC3339(text string) string {
	seconds := min(len(text), len(time.DateTime))
	return text[:seconds] + strings.NewReplacer(",", ".", " UTC", "Z", " GMT", "Z", " +", "+", " -", "-").Replace(text[seconds:])
}

// ask sets a parameter, and returns its milliseconds. For an age it returns `otherwise`: only the node's clock says what
// that means.
func (s *scan) ask(name string, moment Moment, otherwise int64) int64 {
	text := string(moment)
	if text == "" {
		return otherwise
	}
	if ageForm.MatchString(text) {
		s.call.query.Set(name, text)
		return otherwise
	}
	ms := max(parseTime(asRFC3339(text)), parseTime(asRFC3339(text)+"Z"), parseTime(text+"T00:00:00Z"))
	if ms < 0 {
		s.invalid = invalid("%s is a day or a time from 1970 on, such as 2026-03-01 or 2026-03-01T08:00:00Z, or an age such as 24h; found %q",
			name, shown(text))
		return otherwise
	}
	s.call.query.Set(name, string(MomentOf(time.UnixMilli(ms))))
	return ms
}

func (s *scan) page(limit int) ([]ListedResult, error) {
	if s.invalid != nil {
		return nil, s.invalid
	}
	s.call.query.Set("limit", strconv.Itoa(limit))
	text, _, err := s.ledger.client.send(s.ctx, s.call, "", foundLengthMax)
	if err != nil {
		return nil, err
	}
	page := &queryPage{}
	if json.Unmarshal(text, page) != nil || page.Entries == nil {
		return nil, unexpected("the page of a query cannot be read")
	}
	if len(page.Entries) > limit {
		return nil, unexpected("a page may have %d entries, found %d", limit, len(page.Entries))
	}
	var roles []Roles
	if s.Time == Described {
		if roles, err = rolesOfPage(text, len(page.Entries)); err != nil {
			return nil, err
		}
	}
	isFirst := s.pages.scope == nil
	if err := s.pages.add(page); err != nil {
		return nil, err
	}
	s.pageRoles = roles
	if isFirst && s.At != nil && page.TreeSize < *s.At {
		s.warn(fmt.Sprintf("At=%d is inside a transaction and was rounded down to %d; hint: to get the next page, use WithCursor",
			*s.At, page.TreeSize))
	}
	if s.next = page.Next; page.Next != nil {
		s.call.query.Set("cursor", *page.Next)
		s.call.method, s.call.body = http.MethodPost, []byte(*page.Carry)
		s.call.header.Set("Content-Type", "text/plain")
	}
	if s.Progress != nil {
		s.Progress(page.Progress.Done, page.Progress.Total)
	}
	return page.Entries, nil
}

func (s *scan) warnOnce() {
	if s.hasWarned {
		return
	}
	s.hasWarned = true
	for _, text := range s.pages.warnings {
		s.warn(text)
	}
}

func (s *scan) warn(text string) {
	if s.OnWarning != nil {
		s.OnWarning(text)
	} else {
		slog.WarnContext(s.ctx, "scribe: "+text)
	}
}

func (s *scan) proved(told []ListedResult) iter.Seq2[*QueryResult, error] {
	return func(yield func(*QueryResult, error) bool) {
		named, roles := make([]*Listed, len(told)), s.pageRoles
		for at := range told {
			named[at] = &told[at].Listed
		}
		versions, err := s.ledger.prove(s.ctx, named)
		if err != nil {
			yield(nil, err)
			return
		}
		for at, version := range versions {
			result, err := s.checked(version, &told[at])
			// The page may still have the roles of a value that was erased since.
			if result != nil && result.Erasure != nil && roles != nil {
				roles[at] = Roles{}
			}
			if !yield(result, err) {
				return
			}
		}
	}
}

// checked returns nil if the value was erased after the node had read it.
func (s *scan) checked(version *Version, told *ListedResult) (*QueryResult, error) {
	index, ms, why := version.Index, version.Time.UnixMilli(), ""
	switch {
	case s.Prefix != "" && !(search{prefix: s.Prefix}).covers(version.Key):
		why = "whose key has another prefix"
	case s.last != nil && (index == *s.last || (index > *s.last) != s.OldestFirst):
		why = "which is out of order, or repeats an earlier result"
	case index < s.Since || s.At != nil && index >= *s.At:
		why = "whose index was not asked for"
	case ms < s.firstMs || ms >= s.endMs:
		why = "whose time was not asked for"
	}
	if why != "" {
		return nil, version.failed("question", fmt.Errorf("the node sent entry %d, %s", index, why))
	}
	queried := told.Queried
	if s.Time == "" {
		queried.EventTime = version.Time
	}
	entry, err := s.ledger.openListed(s.ctx, version, &told.Listed)
	erased := asErased(err)
	switch {
	case err == nil:
		return &QueryResult{*entry, queried}, nil
	case erased == nil:
		return nil, err
	case s.Undecided && erased.Lost():
		queried.Undecided = "lost"
	case s.Undecided:
		queried.Undecided = "erased"
	case told.ErasedBy == 0:
		s.pages.erasedMeanwhile(erased.Lost())
		return nil, nil
	}
	return &QueryResult{Entry{Version: *erased.Version}, queried}, nil
}
