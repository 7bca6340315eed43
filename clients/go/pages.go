package scribe

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"
)

const (
	groupsMax     = 5_000_000
	groupBytesMax = 256 << 20
	notesMax      = 100
)

// A FieldCount says in how many events a field of the query is.
type FieldCount struct {
	Name string
	// Objects counts the events that have texts only below it, such as user.id for user. For a role, it counts the
	// events that lack it.
	Events, Objects uint64
}

// A Group counts the results that have one value in the field [Query.CountBy], or one actor.
type Group struct {
	Value string
	Count uint64
}

// QueryCounts are the counts of a [QuerySummary].
type QueryCounts struct {
	// Events counts the puts with a value that are not known to lie outside the period.
	Results, Events uint64
	// These count the versions that could match. [Query.Undecided] lists them.
	Erased, Lost, Unreadable, Untimed uint64
	// Zoneless counts the events whose time has no zone, and could therefore be in any. Set [Query.Zone] to name it.
	Zoneless uint64
	// ErasedResults counts the results whose value is erased or lost.
	ErasedResults uint64 `json:"erased_results"`
	// Gaps counts the gaps that the sources of these streams have recorded.
	Gaps   uint64
	Fields []FieldCount
}

// A QueryNote is a remark of the node about a query. Programs should branch on Code; docs/api.md lists the codes.
type QueryNote struct {
	// Key is empty unless the note concerns one.
	Code, Key, Text string
}

// EarlyCounts say whether old undecided versions matter to a query. They are the node's word.
type EarlyCounts struct {
	// Early counts the undecided versions that were appended over a day before the period began.
	Early uint64
	// Ahead counts the events whose time is over a day after their appending. An early version could match only with such a time.
	Ahead uint64
}

type pageCounts struct {
	QueryCounts
	EarlyCounts
}

// A QuerySummary has the counts of the pages that were read. All of it is the node's word, and so is that no result is missing.
type QuerySummary struct {
	QueryCounts
	// MissingFields are the fields of the query that no event has, which may be mistyped, and the roles that some event lacks.
	MissingFields []string
	// Groups have the largest count first. Without counts the results that have no text in the field [Query.CountBy].
	Groups  []Group
	Without uint64
	// TreeSize is the number of entries that the query looks at.
	TreeSize uint64
	// From and Until are the period as the node read it. An open end is the zero time.
	From, Until time.Time
	// Open says why a result may be missing: unproved (always), partial, empty, missing_field, undecided, recorded_gap,
	// unlisted_session.
	Open []string
	// AsOfTime is the time up to which the query covers what the ledger has received.
	AsOfTime time.Time
	// Reasons say why a signed result of this query would be inconclusive. They are nil before the last page, and empty
	// but not nil if it would be conclusive.
	Reasons []string
	Notes   []QueryNote
	// Zone is nil without [Query.Zone].
	Zone *StreamZone
	// Coverage has each log's events and longest silence. It is nil in a plain query, and before the first page.
	Coverage *Coverage
	// Names is nil unless the filter has a name for @who or @object.
	Names *NameCounts
	// Sessions are those that the names in [Query.Who] opened. Their events are results, too.
	Sessions []Session
}

type queryPage struct {
	Entries    []ListedResult
	Next       *string
	TreeSize   uint64 `json:"tree_size"`
	FromMs     *int64 `json:"from_ms"`
	UntilMs    *int64 `json:"until_ms"`
	Progress   struct{ Done, Total uint64 }
	Empty      bool
	Notes      []string
	CodedNotes []QueryNote `json:"coded_notes"`
	AsOfMs     *int64      `json:"as_of_ms"`
	Reasons    []string
	Zone       *StreamZone
	Coverage   *Coverage
	Names      *NameCounts
	Sessions   []Session
	// Raw, because encoding/json would merge two members of this name into a list that the node never sent.
	Streams json.RawMessage
	Counts  *pageCounts
	Groups  *struct {
		Values  []Group
		Without uint64
	}
}

// A tally sums the counts of all pages. Each page must begin where the previous page ended.
type tally struct {
	prefix, zone              string
	hasPage, isWhole, isEmpty bool
	// The query began at a cursor, so earlier pages are not counted.
	isContinued bool
	isDescribed bool
	streams     []StreamDescription
	done        uint64
	notes       []string
	early       EarlyCounts
	// The period's beginning. Nil if it is open.
	fromMs *int64
	// Without MissingFields, Groups, Open and the silences.
	sum QuerySummary
	// Its counts are nil without CountBy.
	groups groupCounts
}

func newTally(query Query) tally {
	t := tally{prefix: query.Prefix, zone: query.Zone, isDescribed: query.Time == Described}
	if query.CountBy != "" {
		t.groups.counts = map[string]uint64{}
	}
	return t
}

// checkScope checks what all pages of a query have in common.
func (t *tally) checkScope(page *queryPage) error {
	switch {
	case page.AsOfMs == nil:
		return unexpected("a page has no as_of_ms")
	case *page.AsOfMs < 0 || *page.AsOfMs >= timeEnd:
		return unexpected("as_of_ms is not a time, found %d", *page.AsOfMs)
	case !isZone(page.Zone, t.zone):
		return unexpected("a page has another zone than the query")
	}
	sum := &t.sum
	isSame := page.TreeSize == sum.TreeSize && timeOf(page.AsOfMs).Equal(sum.AsOfTime) &&
		timeOf(page.FromMs).Equal(sum.From) && timeOf(page.UntilMs).Equal(sum.Until) &&
		reflect.DeepEqual(page.Zone, sum.Zone) && slices.Equal(page.Sessions, sum.Sessions) &&
		slices.EqualFunc(page.Counts.Fields, sum.Fields, func(a, b FieldCount) bool { return a.Name == b.Name })
	if t.hasPage && !isSame {
		return unexpected("a page has another tree size, period, zone, sessions or fields than the first")
	}
	return checkSessions(page.Sessions)
}

// add takes all of the page, or nothing.
func (t *tally) add(page *queryPage) error {
	sum, counts, done := &t.sum, page.Counts, page.Progress.Done
	if err := t.checkScope(page); err != nil {
		return err
	}
	if page.Next == nil && page.Reasons == nil {
		return unexpected("the last page has no reasons")
	}
	streams, err := readStreams(page.Streams, t.isDescribed)
	if err != nil {
		return err
	}
	if t.hasPage && !reflect.DeepEqual(streams, t.streams) {
		return unexpected("a page has other descriptions than the first")
	}
	// So a query has no more pages than the ledger has entries.
	if page.Next != nil && (done <= t.done || done > page.TreeSize) {
		return unexpected("a page does not lead to a next one: %d leaves are done, after %d", done, t.done)
	}
	coverage, names := sum.Coverage, sum.Names
	if t.isDescribed {
		if coverage == nil {
			coverage = noCoverage(streams)
		}
		if coverage, err = coverage.plus(page.Coverage); err != nil {
			return err
		}
		if names, err = addNames(names, page.Names); err != nil {
			return err
		}
	}
	if t.groups.counts != nil {
		if page.Groups == nil {
			return unexpected("a page has no groups")
		}
		if err := t.groups.add(page.Groups.Values); err != nil {
			return err
		}
		sum.Without += page.Groups.Without
	}
	for at, before := range sum.Fields {
		counts.Fields[at].Events += before.Events
		counts.Fields[at].Objects += before.Objects
	}
	sum.QueryCounts = QueryCounts{
		Results: sum.Results + counts.Results, Events: sum.Events + counts.Events,
		Erased: sum.Erased + counts.Erased, Lost: sum.Lost + counts.Lost,
		Unreadable: sum.Unreadable + counts.Unreadable, Untimed: sum.Untimed + counts.Untimed,
		Zoneless: sum.Zoneless + counts.Zoneless, ErasedResults: sum.ErasedResults + counts.ErasedResults,
		Gaps: sum.Gaps + counts.Gaps, Fields: counts.Fields,
	}
	t.early.Early += counts.Early
	t.early.Ahead += counts.Ahead
	sum.TreeSize, sum.From, sum.Until = page.TreeSize, timeOf(page.FromMs), timeOf(page.UntilMs)
	t.fromMs, sum.AsOfTime, sum.Zone, sum.Sessions = page.FromMs, timeOf(page.AsOfMs), page.Zone, page.Sessions
	sum.Coverage, sum.Names = coverage, names
	if page.Next == nil {
		sum.Reasons = page.Reasons
	}
	for _, note := range page.CodedNotes {
		if note.Text = shown(note.Text); len(sum.Notes) < notesMax && !slices.Contains(sum.Notes, note) {
			sum.Notes = append(sum.Notes, note)
		}
	}
	for _, note := range page.Notes {
		if len(t.notes) < notesMax && !slices.Contains(t.notes, note) {
			t.notes = append(t.notes, note)
		}
	}
	t.streams = streams
	t.hasPage, t.isWhole, t.isEmpty, t.done = true, page.Next == nil, page.Empty, done
	return nil
}

// groupCounts has the results for each value. Adding a page costs only that page's values.
type groupCounts struct {
	counts map[string]uint64
	// The number of values, and their bytes.
	size, length int
}

// add takes all of a page's values, or none.
func (g *groupCounts) add(values []Group) error {
	page, size, length := make(map[string]uint64, len(values)), g.size, g.length
	for _, one := range values {
		page[one.Value] += one.Count
	}
	for value := range page {
		if _, isKnown := g.counts[value]; !isKnown {
			size, length = size+1, length+len(value)
		}
	}
	if size > groupsMax || length > groupBytesMax {
		// A node refuses in the same way if one result has too many.
		return &Refused{
			Code: "invalid_argument", Status: http.StatusBadRequest,
			Detail: fmt.Sprintf("CountBy is limited to %d values or %d MiB, found %d with %d bytes", groupsMax, groupBytesMax>>20, size, length),
			Hint:   "narrow the filter or the period, or count by another field",
		}
	}
	for value, count := range page {
		g.counts[value] += count
	}
	g.size, g.length = size, length
	return nil
}

// erasedMeanwhile records that a result was erased after the node had sent its page.
func (t *tally) erasedMeanwhile(isLost bool) {
	t.sum.Results -= min(t.sum.Results, 1)
	if isLost {
		t.sum.Lost++
	} else {
		t.sum.Erased++
	}
}

func (t *tally) isRole(field FieldCount) bool {
	return t.isDescribed && slices.Contains(roleFields, field.Name)
}

func (t *tally) isMissing(field FieldCount) bool {
	if t.isRole(field) {
		return field.Objects > 0
	}
	// An event without its described time hides nothing: it is undecided if it could match.
	return field.Events == 0 && !(t.isDescribed && field.Name == describedTimeField)
}

func (t *tally) summary() QuerySummary {
	summary := t.sum
	summary.Fields = slices.Clone(summary.Fields)
	isPartial := t.isContinued || !t.isWhole
	if summary.Coverage != nil && !isPartial {
		endMs := summary.AsOfTime.UnixMilli() + 1
		if !summary.Until.IsZero() {
			endMs = min(endMs, summary.Until.UnixMilli())
		}
		summary.Coverage = summary.Coverage.inUnit(summary.Coverage.Unit)
		summary.Coverage.findSilences(t.fromMs, endMs)
	}
	for _, field := range summary.Fields {
		if t.isMissing(field) {
			summary.MissingFields = append(summary.MissingFields, field.Name)
		}
	}
	for value, count := range t.groups.counts {
		summary.Groups = append(summary.Groups, Group{value, count})
	}
	slices.SortFunc(summary.Groups, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Value, b.Value)) })
	open := func(name string, applies bool) {
		if applies {
			summary.Open = append(summary.Open, name)
		}
	}
	open("unproved", true)
	open("partial", isPartial)
	open("empty", t.isEmpty)
	open("missing_field", len(summary.MissingFields) > 0)
	open("undecided", max(summary.Erased, summary.Lost, summary.Unreadable, summary.Untimed) > 0)
	open("recorded_gap", summary.Gaps > 0)
	open("unlisted_session", summary.Names != nil && summary.Names.UnlistedSessions > 0)
	return summary
}

// warnings say what may be a slip of the finger.
func (t *tally) warnings() (texts []string) {
	for _, note := range t.notes {
		texts = append(texts, shown(note))
	}
	// The pages before a cursor may have had the fields that the remaining pages lack.
	if t.isContinued {
		return texts
	}
	if t.isEmpty {
		text := fmt.Sprintf("nothing was written below «%s»", shown(t.prefix))
		if t.prefix != "" && !strings.HasSuffix(t.prefix, "/") {
			text += "; a name needs a / at its end to cover the keys below it"
		}
		return append(texts, text)
	}
	among := "read so far"
	if t.isWhole {
		among = "of this period"
	}
	if len(t.sum.Fields) > 0 && t.sum.Events == 0 {
		return append(texts, fmt.Sprintf("there is no event %s with a value to look at", among))
	}
	for _, field := range t.sum.Fields {
		text := fmt.Sprintf("no event %s has «%s»", among, shown(field.Name))
		if t.isRole(field) {
			text = fmt.Sprintf("«%s» is missing in %d of the events %s", field.Name, field.Objects, among)
		} else if field.Objects > 0 {
			text += "; it is an object: name a field below it"
		}
		if t.isMissing(field) {
			texts = append(texts, text)
		}
	}
	return texts
}
