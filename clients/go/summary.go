package scribe

import (
	"cmp"
	"slices"
	"strings"
)

// A SearchSummary says what a search found, and what it leaves open. With [Ledger.Find], the counts are the node's word.
type SearchSummary struct {
	// Replaced counts the matches that are no results because only current versions were asked for.
	Results, Replaced uint64
	// Unreadable and Erased count the versions that were not searched, from the period's beginning on: those without a
	// readable field, and those whose value is erased or lost.
	Unreadable, Erased uint64
	// Lost is how many of Erased are lost, or nil if that is not known. An evidence file does not tell the two apart.
	Lost *uint64
	// TimeField is the field whose time counted. If it is empty, the ledger's time did.
	TimeField string
	// Untimed counts the results whose time field has no readable time. The ledger's time counted for them.
	Untimed uint64
	// Open says why an event may be missing: unproved, empty, unreadable, erased, time, period. See docs/indexes.md.
	Open []string
}

// summarize completes the summary. `proved` is the first page of the evidence, if there is any.
func (m *Matches) summarize(asked search, proved *page) {
	summary, hasEnd := &m.Summary, asked.untilMs < timeEnd
	summary.Results, summary.TimeField = uint64(len(m.Results)), m.TimeField
	for _, match := range m.Results {
		if _, isTimed := finerDigits(match.Value, m.TimeField); !isTimed {
			summary.Untimed++
		}
	}
	if summary.Erased == 0 {
		summary.Lost = new(uint64)
	}
	open := func(name string, applies bool) {
		if applies {
			summary.Open = append(summary.Open, name)
		}
	}
	open("unproved", proved == nil)
	open("empty", proved != nil && proved.indexed == 0)
	open("unreadable", summary.Unreadable > 0)
	open("erased", summary.Erased > 0)
	open("time", m.TimeField != "" && (asked.fromMs > 0 || hasEnd))
	open("period", proved != nil && hasEnd && uint64(proved.time.UnixMilli()) < asked.untilMs)
}

// sort orders the results of one millisecond: an index has them in random order.
func (m *Matches) sort() {
	finer := make(map[*Match]string, len(m.Results))
	for _, match := range m.Results {
		finer[match], _ = finerDigits(match.Value, m.TimeField)
	}
	slices.SortFunc(m.Results, func(a, b *Match) int {
		return cmp.Or(a.EventTime.Compare(b.EventTime), cmp.Compare(finer[a], finer[b]), cmp.Compare(a.Index, b.Index))
	})
}

// finerDigits returns the six digits that an index cuts off an event's time, and false if the time field has no time.
func finerDigits(value []byte, timeField string) (string, bool) {
	const none = "000000"
	if timeField == "" {
		return none, true
	}
	path := parsePath(timeField)
	text, timeMs, isReadable := readField(value, path, path)
	if !isReadable || timeMs < 0 {
		return none, false
	}
	_, fraction, _ := strings.Cut(text, ".")
	zone := strings.TrimLeft(fraction, "0123456789")
	return (strings.TrimSuffix(fraction, zone) + "000" + none)[3:9], true
}
