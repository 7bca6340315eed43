package scribe

// Checks the pages of a query, and reads the summary that the node sends with each. Only the groups are added up here.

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
	carryBytesMax = 16 << 20
)

// For each unit of a calendar, the day or month that contains 2^48 ms. No event is later.
var calendarEnds = map[string]int64{"day": 3_257_812, "month": 107_035, "none": 0}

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

// Coverage has one log for each description, including those without any event.
type Coverage struct {
	// Unit is the unit of Runs and Silence: "day", or for very many logs and days "month", or else "none".
	Unit string
	Logs []LogCoverage
}

// LogCoverage has the counts of one described log. Only Results, Others and Lacking depend on the filter.
type LogCoverage struct {
	Keys string
	// Events counts the events that are known to lie inside the period.
	Results, Events, Untimed, Erased uint64
	// Gaps counts the gaps that the log's sources have recorded.
	Gaps uint64
	// Others counts the events that are not results, but have one of the names in another field.
	Others uint64
	// Lacking counts the events that are missing each role.
	Lacking struct{ Who, What, Object uint64 }
	// Runs says when it had events: the first day or month of each run, counted from January 1970, and the run's length.
	Runs [][2]int64
	// Silence is the longest one in the period. Its Length is 0 if there is none, and while the summary is partial.
	Silence Silence `json:"-"`
}

// A Silence is a run of whole UTC days, or months, without an event.
type Silence struct {
	First  time.Time
	Length int64
}

// A Session is one that a name opened, such as the access key of an assumed AWS role.
type Session struct {
	Name string
	// OpenedBy is the index of the event that opened it.
	OpenedBy uint64 `json:"index"`
}

// A Mention counts the events of a log that are not results, but have one of the names in this field.
type Mention struct {
	Keys, Field string
	Count       uint64
}

// NameCounts say how the results match the names in the filter. Each result is counted once.
type NameCounts struct {
	Whole uint64
	// LastPart counts the results whose actor ends with a name, such as CORP\ann for ann.
	LastPart uint64 `json:"last_part"`
	// Session counts those that happened in one of the summary's Sessions, and Text the lines of text logs.
	Session, Text uint64
	// UnlistedSessions counts the sessions that a name opened, but that the query does not follow.
	UnlistedSessions uint64 `json:"unlisted_sessions"`
	// Actors has the results of each distinct actor, so that a namesake shows. If a list has 101 items, there may be more.
	Actors   []Group
	Mentions []Mention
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
	// Open says why a result may be missing. QUERY-3 of clients/SPEC.md lists the codes, and later releases may add some.
	Open []string
	// AsOfTime is the time up to which the query covers what the ledger has received.
	AsOfTime time.Time
	// Reasons say why a signed result of this query would be inconclusive. They are nil before the last page, and empty
	// but not nil if it would be conclusive.
	Reasons []string
	Notes   []QueryNote
	// Sentences are the summary for people: the lines that `scribe query` prints. Their wording may change.
	Sentences []string
	// Zone is nil without [Query.Zone].
	Zone *StreamZone
	// Coverage has each log's events and longest silence. It is nil in a plain query, and before the first page.
	Coverage *Coverage
	// Names is nil unless the filter has a name for @who or @object.
	Names *NameCounts
	// Sessions are those that the names in [Query.Who] opened. Their events are results, too.
	Sessions []Session
}

// A queryScope is what all pages of a query have in common, besides their descriptions.
type queryScope struct {
	TreeSize uint64 `json:"tree_size"`
	FromMs   *int64 `json:"from_ms"`
	UntilMs  *int64 `json:"until_ms"`
	AsOfMs   *int64 `json:"as_of_ms"`
	Zone     *StreamZone
	Sessions []Session
}

type queryPage struct {
	queryScope
	Entries     []ListedResult
	Next, Carry *string
	Progress    struct{ Done, Total uint64 }
	// Unlike the summary's reasons, these also cover the pages before a cursor.
	Reasons []string
	// Raw, because encoding/json would merge two members of this name into a list that the node never sent.
	Streams json.RawMessage
	Summary *pageSummary
	Groups  *struct {
		Values  []Group
		Without uint64
	}
}

type pageSummary struct {
	Partial bool
	Counts  *struct {
		QueryCounts
		EarlyCounts
	}
	MissingFields             []string `json:"missing_fields"`
	Open, Warnings, Sentences []string
	Notes                     []QueryNote
	Coverage                  *pageCoverage
	Names                     *NameCounts
}

type pageCoverage struct {
	Unit string
	Logs []struct {
		LogCoverage
		Silence *[2]int64
	}
}

// queryPages is what a query keeps of the pages that it has read: the last summary, and the groups of all.
type queryPages struct {
	zone                              string
	isContinued, isDescribed, isWhole bool
	// Nil before the first page.
	scope    *queryScope
	streams  []StreamDescription
	done     uint64
	told     QuerySummary
	early    EarlyCounts
	warnings []string
	// Its counts are nil without CountBy.
	groups  groupCounts
	without uint64
	// The results that were erased or lost after their page. Each later summary of the node still counts them.
	erased, lost uint64
}

func newQueryPages(query Query) queryPages {
	p := queryPages{zone: query.Zone, isDescribed: query.Time == Described, told: QuerySummary{Open: []string{"unproved", "partial"}}}
	if query.CountBy != "" {
		p.groups.counts = map[string]uint64{}
	}
	return p
}

// isZone ignores case, which the node corrects in a zone's name. The offsets are not verified.
func isZone(found *StreamZone, asked string) bool {
	if asked == "" {
		return found == nil
	}
	return found != nil && strings.EqualFold(found.Name, asked)
}

// check says whether a page with these descriptions can follow those that were read.
func (p *queryPages) check(page *queryPage, streams []StreamDescription) error {
	switch done, isLast := page.Progress.Done, page.Next == nil; {
	case page.Summary == nil:
		return unexpected("a page has no summary; hint: upgrade the node to 0.1.7 or later")
	case page.Summary.Counts == nil || page.Summary.Open == nil:
		return unexpected("a summary must have counts and open")
	case page.AsOfMs == nil:
		return unexpected("a page has no as_of_ms")
	case *page.AsOfMs < 0 || *page.AsOfMs >= timeEnd:
		return unexpected("as_of_ms is not a time, found %d", *page.AsOfMs)
	case !isZone(page.Zone, p.zone):
		return unexpected("a page has another zone than the query")
	case p.scope != nil && !reflect.DeepEqual(page.queryScope, *p.scope):
		return unexpected("a page differs from the first in its tree size, period, zone or sessions")
	case p.scope != nil && !reflect.DeepEqual(streams, p.streams):
		return unexpected("a page differs from the first in its streams")
	case isLast && page.Reasons == nil:
		return unexpected("the last page has no reasons")
	// So a query has no more pages than the ledger has entries.
	case !isLast && (done <= p.done || done > page.TreeSize):
		return unexpected("a page does not lead to a next one: %d leaves are done, after %d", done, p.done)
	case !isLast && page.Carry == nil:
		return unexpected("a page has a next one, but no carry")
	case !isLast && len(*page.Carry) > carryBytesMax:
		return unexpected("a carry is limited to %d bytes, found %d", carryBytesMax, len(*page.Carry))
	// If a proxy drops the carry, the node counts from the cursor on.
	case page.Summary.Partial != (p.isContinued || !isLast):
		return unexpected("a summary does not cover the pages that were read")
	case p.groups.counts != nil && page.Groups == nil:
		return unexpected("a page has no groups")
	}
	return nil
}

// add takes all of the page, or nothing.
func (p *queryPages) add(page *queryPage) error {
	streams, err := readStreams(page.Streams, p.isDescribed)
	if err == nil {
		err = p.check(page, streams)
	}
	if err != nil {
		return err
	}
	sent := page.Summary
	told := QuerySummary{
		QueryCounts: sent.Counts.QueryCounts, MissingFields: append([]string(nil), sent.MissingFields...),
		TreeSize: page.TreeSize, From: timeOf(page.FromMs), Until: timeOf(page.UntilMs), AsOfTime: timeOf(page.AsOfMs),
		Open: shownAll(sent.Open), Sentences: shownAll(sent.Sentences), Zone: page.Zone, Sessions: page.Sessions,
	}
	if page.Next == nil {
		told.Reasons = shownAll(page.Reasons)
	}
	var warnings []string
	for _, note := range sent.Notes {
		note.Text = shown(note.Text)
		told.Notes, warnings = append(told.Notes, note), append(warnings, note.Text)
	}
	if p.isDescribed {
		told.Names = sent.Names
		if told.Coverage, err = sent.Coverage.read(); err != nil {
			return err
		}
	}
	if p.groups.counts != nil {
		if err := p.groups.add(page.Groups.Values); err != nil {
			return err
		}
		p.without += page.Groups.Without
	}
	// A copy, because a pointer into the page would keep its entries in memory.
	p.scope, p.streams = new(page.queryScope), streams
	p.told, p.early, p.warnings = told, sent.Counts.EarlyCounts, append(warnings, shownAll(sent.Warnings)...)
	p.done, p.isWhole = page.Progress.Done, page.Next == nil
	return nil
}

func shownAll(texts []string) []string {
	all := make([]string, len(texts))
	for at, text := range texts {
		all[at] = shown(text)
	}
	return all
}

func (c *pageCoverage) read() (*Coverage, error) {
	if c == nil {
		return nil, unexpected("a page of a described query has no coverage")
	}
	end, isKnown := calendarEnds[c.Unit]
	if !isKnown {
		return nil, unexpected("the coverage of a page has an unknown unit: %s", shown(c.Unit))
	}
	isInvalid := func(run [2]int64) bool { return run[0] < 0 || run[1] <= 0 || run[1] > end-run[0] }
	coverage := &Coverage{Unit: c.Unit}
	for _, log := range c.Logs {
		if slices.ContainsFunc(log.Runs, isInvalid) || log.Silence != nil && isInvalid(*log.Silence) {
			return nil, unexpected("the coverage of a page has an invalid run in %s", shown(log.Keys))
		}
		if run := log.Silence; run != nil {
			months, days := 0, int(run[0])
			if c.Unit == "month" {
				months, days = days, 0
			}
			log.LogCoverage.Silence = Silence{time.Unix(0, 0).UTC().AddDate(0, months, days), run[1]}
		}
		coverage.Logs = append(coverage.Logs, log.LogCoverage)
	}
	return coverage, nil
}

// erasedMeanwhile records that a result was erased after the node had sent its page.
func (p *queryPages) erasedMeanwhile(isLost bool) {
	if isLost {
		p.lost++
	} else {
		p.erased++
	}
}

func (p *queryPages) summary() QuerySummary {
	summary, gone := p.told, p.erased+p.lost
	summary.Results -= min(summary.Results, gone)
	summary.Erased += p.erased
	summary.Lost += p.lost
	if gone > 0 && !slices.Contains(summary.Open, "undecided") {
		// The node puts it after the first code, and after those for a page that is left and for missing fields.
		at := 1 + min(len(summary.MissingFields), 1)
		if p.isContinued || !p.isWhole {
			at++
		}
		summary.Open = slices.Insert(slices.Clone(summary.Open), min(at, len(summary.Open)), "undecided")
	}
	summary.Without = p.without
	for value, count := range p.groups.counts {
		summary.Groups = append(summary.Groups, Group{value, count})
	}
	slices.SortFunc(summary.Groups, func(a, b Group) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Value, b.Value)) })
	return summary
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
