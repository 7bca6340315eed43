package scribe

// The filter that asks for the names of Query.Who and Query.Object.

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

const (
	filterSpace = " \t\n\f\r"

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
