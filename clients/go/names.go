package scribe

// The names of Query.Who and Query.Object: the filter that asks for them, and how the results match them.

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// One more than 100, so that a full list shows that it was cut.
	namesListedMax  = 101
	nameBytesMax    = 256
	sessionsMax     = 10_000
	sessionBytesMax = 128
	filterSpace     = " \t\n\f\r"

	bytePattern     = `\+?0*(25[0-5]|2[0-4]\d|1?\d?\d)`
	rangeEndPattern = `(-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d{1,3})?|\d{4}-\d\d-\d\d)`
)

var (
	plainName = regexp.MustCompile(`^[\w.@/+-]+$`)
	// Without quotes, these would be a negation or a keyword, or look like a regular expression, a range or a network.
	ambiguousName = regexp.MustCompile(`(?i)^(-.*|and|or|not|null|/.*\.\+.*/|` + rangeEndPattern + `\.\.` + rangeEndPattern +
		`|(` + bytePattern + `\.){3}` + bytePattern + `/` + bytePattern + `)$`)
	escapedInName       = regexp.MustCompile(`["\\\x00-\x1f]`)
	stringOrParenthesis = regexp.MustCompile(`(?s)"(?:\\.|[^"\\])*"|[()]`)
)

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

// writtenName returns a name as a filter must have it (NAME-3 of clients/SPEC.md).
func writtenName(name, role string) (string, error) {
	switch {
	case !utf8.ValidString(name) || strings.Trim(name, filterSpace+"\v") == "":
		return "", invalid("a name in %s must be UTF-8 that is not blank, found %q", role, shown(name))
	case strings.Contains(name, "*"):
		return "", invalid("a name in %s cannot contain *, found %q; hint: put a pattern in the filter, as in @%s:svc-*",
			role, shown(name), strings.ToLower(role))
	case plainName.MatchString(name) && !ambiguousName.MatchString(name):
		return name, nil
	}
	return `"` + escapedInName.ReplaceAllStringFunc(name, func(one string) string {
		if one[0] < ' ' {
			return fmt.Sprintf(`\u%04x`, one[0])
		}
		return `\` + one
	}) + `"`, nil
}

func termOf(role string, names []string) (term string, err error) {
	if len(names) == 0 {
		return "", invalid("%s has no names; hint: to select all events, leave it nil", role)
	}
	written := make([]string, len(names))
	for at, name := range names {
		if written[at], err = writtenName(name, role); err != nil {
			return "", err
		}
	}
	if term = strings.Join(written, " OR "); len(names) > 1 {
		term = "(" + term + ")"
	}
	return "@" + strings.ToLower(role) + ":" + term, nil
}

// withNames moves Who and Object into the filter, which becomes the one that `scribe query --who` builds.
func (q Query) withNames() (Query, error) {
	var terms []string
	for at, names := range [][]string{q.Who, q.Object} {
		if names == nil {
			continue
		}
		role := []string{"Who", "Object"}[at]
		if q.Time != "" && q.Time != Described {
			return q, invalid("Time and %s cannot be used together; hint: each description names its time field", role)
		}
		term, err := termOf(role, names)
		if err != nil {
			return q, err
		}
		terms = append(terms, term)
	}
	if terms == nil {
		return q, nil
	}
	filter, depth := strings.Trim(q.Filter, filterSpace), 0
	for _, token := range stringOrParenthesis.FindAllString(filter, -1) {
		if depth += map[string]int{"(": 1, ")": -1}[token]; depth < 0 {
			return q, invalid("the filter closes a parenthesis that it has not opened: %s", shown(filter))
		}
	}
	if filter != "" {
		terms = append(terms, "("+filter+")")
	}
	q.Filter, q.Time, q.Who, q.Object = strings.Join(terms, " "), Described, nil, nil
	return q, nil
}

func checkSessions(sessions []Session) error {
	if len(sessions) > sessionsMax {
		return unexpected("a page is limited to %d sessions, found %d", sessionsMax, len(sessions))
	}
	for _, session := range sessions {
		if session.Name == "" || len(session.Name) > sessionBytesMax {
			return unexpected("a name in a page must have 1 to %d bytes, found %d", sessionBytesMax, len(session.Name))
		}
	}
	return nil
}

// addNames changes neither argument. Each is nil if its pages have no names.
func addNames(before, added *NameCounts) (*NameCounts, error) {
	if added == nil {
		return before, nil
	}
	if length := max(len(added.Actors), len(added.Mentions)); length > namesListedMax {
		return nil, unexpected("a page is limited to %d actors and mentions, found %d", namesListedMax, length)
	}
	if slices.ContainsFunc(added.Actors, func(one Group) bool { return len(one.Value) > nameBytesMax }) ||
		slices.ContainsFunc(added.Mentions, func(one Mention) bool { return len(one.Field) > nameBytesMax }) {
		return nil, unexpected("an actor or a field in a page must have 0 to %d bytes", nameBytesMax)
	}
	before = cmp.Or(before, &NameCounts{})
	return &NameCounts{
		Whole: before.Whole + added.Whole, LastPart: before.LastPart + added.LastPart,
		Session: before.Session + added.Session, Text: before.Text + added.Text,
		UnlistedSessions: before.UnlistedSessions + added.UnlistedSessions,
		Actors: firstCounts(slices.Concat(before.Actors, added.Actors),
			func(a, b Group) int { return cmp.Compare(a.Value, b.Value) },
			func(sum *Group, one Group) { sum.Count += one.Count }),
		Mentions: firstCounts(slices.Concat(before.Mentions, added.Mentions),
			func(a, b Mention) int { return cmp.Or(cmp.Compare(a.Keys, b.Keys), cmp.Compare(a.Field, b.Field)) },
			func(sum *Mention, one Mention) { sum.Count += one.Count }),
	}, nil
}

// firstCounts adds up the counts of equal items, and keeps the first ones.
func firstCounts[T any](items []T, compare func(a, b T) int, add func(sum *T, one T)) (united []T) {
	slices.SortFunc(items, compare)
	for _, item := range items {
		if last := len(united) - 1; last >= 0 && compare(united[last], item) == 0 {
			add(&united[last], item)
		} else {
			united = append(united, item)
		}
	}
	return united[:min(len(united), namesListedMax)]
}
