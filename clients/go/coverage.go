package scribe

// What each log of a described query had in the period: its counts, its days with events, and its longest silence.

import (
	"cmp"
	"slices"
	"time"
)

const (
	// The days or months of all logs together.
	calendarMax = 100_000
	dayMs       = 86_400_000
)

var calendarUnits = []string{"day", "month", "none"}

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

// calendarNumber returns the day or month of a time, counted from January 1970.
func calendarNumber(ms int64, unit string) int64 {
	if ms < 0 {
		return -1
	}
	if unit == "day" {
		return ms / dayMs
	}
	year, month, _ := time.UnixMilli(ms).UTC().Date()
	return int64(year-1970)*12 + int64(month-1)
}

func uniteRuns(runs [][2]int64) (united [][2]int64) {
	slices.SortFunc(runs, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
	for _, run := range runs {
		if last := len(united) - 1; last >= 0 && run[0] <= united[last][0]+united[last][1] {
			united[last][1] = max(united[last][1], run[0]+run[1]-united[last][0])
		} else {
			united = append(united, run)
		}
	}
	return united
}

func (c *Coverage) length() (sum int64) {
	for _, log := range c.Logs {
		for _, run := range log.Runs {
			sum += run[1]
		}
	}
	return sum
}

// inUnit returns a copy in this unit, which is no finer than that of c.
func (c *Coverage) inUnit(unit string) *Coverage {
	logs := slices.Clone(c.Logs)
	for at := range logs {
		runs := slices.Clone(logs[at].Runs)
		if unit == "none" {
			runs = nil
		} else if unit != c.Unit {
			for at, run := range runs {
				first := calendarNumber(run[0]*dayMs, unit)
				runs[at] = [2]int64{first, calendarNumber((run[0]+run[1]-1)*dayMs, unit) + 1 - first}
			}
			runs = uniteRuns(runs)
		}
		logs[at].Runs = runs
	}
	return &Coverage{unit, logs}
}

// check validates the coverage of a page.
func (c *Coverage) check() error {
	if c == nil {
		return unexpected("a page of a described query has no coverage")
	}
	if !slices.Contains(calendarUnits, c.Unit) {
		return unexpected("the coverage of a page has an unknown unit: %s", shown(c.Unit))
	}
	last := calendarNumber(timeEnd, c.Unit)
	for _, log := range c.Logs {
		var end int64
		for _, run := range log.Runs {
			if c.Unit == "none" || run[0] < end || run[1] <= 0 || run[1] > last-run[0] {
				return unexpected("the coverage of a page has an invalid run: %v", run)
			}
			end = run[0] + run[1]
		}
	}
	if c.length() > calendarMax {
		return unexpected("the coverage of a page is limited to %d %ss, found %d", calendarMax, c.Unit, c.length())
	}
	return nil
}

// noCoverage returns the coverage before the first page.
func noCoverage(streams []StreamDescription) *Coverage {
	coverage := &Coverage{Unit: "day"}
	for _, stream := range streams {
		if !stream.Ignore {
			coverage.Logs = append(coverage.Logs, LogCoverage{Keys: stream.Keys})
		}
	}
	slices.SortFunc(coverage.Logs, func(a, b LogCoverage) int { return cmp.Compare(a.Keys, b.Keys) })
	return coverage
}

// plus returns the coverage after another page.
func (c *Coverage) plus(added *Coverage) (*Coverage, error) {
	if err := added.check(); err != nil {
		return nil, err
	}
	sum := c.inUnit(calendarUnits[max(slices.Index(calendarUnits, c.Unit), slices.Index(calendarUnits, added.Unit))])
	for _, one := range added.inUnit(sum.Unit).Logs {
		at, isKnown := slices.BinarySearchFunc(sum.Logs, one.Keys, func(log LogCoverage, keys string) int { return cmp.Compare(log.Keys, keys) })
		if !isKnown {
			return nil, unexpected("the coverage of a page has a log without a description: %s", shown(one.Keys))
		}
		log := &sum.Logs[at]
		log.Results += one.Results
		log.Events += one.Events
		log.Untimed += one.Untimed
		log.Erased += one.Erased
		log.Gaps += one.Gaps
		log.Others += one.Others
		log.Lacking.Who += one.Lacking.Who
		log.Lacking.What += one.Lacking.What
		log.Lacking.Object += one.Lacking.Object
		log.Runs = uniteRuns(append(log.Runs, one.Runs...))
	}
	for sum.length() > calendarMax {
		sum = sum.inUnit(calendarUnits[slices.Index(calendarUnits, sum.Unit)+1])
	}
	return sum, nil
}

// findSilences sets each log's longest silence among the days or months that lie wholly between these times. Without
// fromMs, it counts from the log's first event.
func (c *Coverage) findSilences(fromMs *int64, endMs int64) {
	if c.Unit == "none" {
		return
	}
	end := calendarNumber(endMs, c.Unit)
	for at := range c.Logs {
		runs := append(slices.Clone(c.Logs[at].Runs), [2]int64{end, 0})
		start, silence := runs[0][0], &c.Logs[at].Silence
		if fromMs != nil {
			start = calendarNumber(*fromMs-1, c.Unit) + 1
		}
		for _, run := range runs {
			if length := min(run[0], end) - start; length > silence.Length {
				*silence = Silence{time.UnixMilli(start * dayMs).UTC(), length}
				if c.Unit == "month" {
					silence.First = time.Unix(0, 0).UTC().AddDate(0, int(start), 0)
				}
			}
			start = max(start, run[0]+run[1])
		}
	}
}
