package scribe

import (
	"fmt"
	"regexp"
	"strconv"
)

// A cursor is the node's cursor, a dot, and the index of the last result before it. With that index, the next call checks
// the order of results across calls (QUERY-10 of clients/SPEC.md).
var cursorForm = regexp.MustCompile(`(?s)^(.*)\.([0-9]{1,20})$`)

// WithCursor makes the query continue after earlier results, whose [QueryResults.Cursor] this is. Call it before All or
// Count, on the same [Query]; Limit may differ. An empty cursor begins with the first result.
func (r *QueryResults[T]) WithCursor(cursor string) *QueryResults[T] {
	scan := r.scan
	if scan.hasBegun || scan.pages.isContinued {
		scan.invalid = invalid("WithCursor is allowed once, before the results are read; hint: call Query again")
		return r
	}
	if cursor == "" {
		return r
	}
	if parts := cursorForm.FindStringSubmatch(cursor); parts != nil {
		last, err := strconv.ParseUint(parts[2], 10, 64)
		if err != nil {
			scan.invalid = invalid("the index in a cursor is out of range, found %s", parts[2])
		}
		cursor, scan.last = parts[1], &last
	}
	scan.call.query.Set("cursor", cursor)
	scan.pages.isContinued = true
	return r
}

// Cursor returns what [QueryResults.WithCursor] takes to get the next page, also in another process. It is empty if nothing
// is left to read. Set [Query.Limit] and read all results first: in the middle of a page, the error is [InvalidArgument].
func (r *QueryResults[T]) Cursor() (string, error) {
	switch scan := r.scan; {
	case !scan.canResume:
		return "", invalid("the cursor is available only at the end of a page; hint: set Limit, and read all results")
	case scan.resumeAt == nil:
		return "", nil
	case scan.last == nil:
		return *scan.resumeAt, nil
	default:
		return fmt.Sprintf("%s.%d", *scan.resumeAt, *scan.last), nil
	}
}
