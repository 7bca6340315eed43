package scribe

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEvents(t *testing.T) {
	node, ctx := startNode(t, "--value-length-max", "1KiB"), context.Background()
	ledger := connect(t, node)
	command := func(t *testing.T, arguments ...string) {
		t.Helper()
		run := exec.Command(os.Getenv("SCRIBE"), arguments...)
		run.Env = []string{"SCRIBE_SERVER=" + node.urls[0]}
		if output, err := run.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
	}
	texts := func(key string) (found []string) {
		for entry, err := range ledger.Unverified().Entries(ctx, 0) {
			if must(entry, err)(t).Key == key {
				found = append(found, string(entry.Value))
			}
		}
		return found
	}
	// lossy connects through a server that loses the response to one upload, whose first line the node may not get.
	lossy := func(t *testing.T, lost int, dropsLine bool, options ...Option) *Ledger {
		uploads := 0
		url := forge(t, node.urls[0], func(request *http.Request) {
			if request.URL.Path == "/v1/entries" {
				if uploads++; uploads == lost && dropsLine {
					replaceBody(&request.Body, request.Header, &request.ContentLength, func(text string) string { return strings.SplitAfterN(text, "\n", 2)[1] })
				}
			}
		}, func(response *http.Response) {
			if response.Request.URL.Path == "/v1/entries" && uploads == lost {
				replaceBody(&response.Body, response.Header, &response.ContentLength, func(string) string { return "" })
			}
		})
		return must(Connect(url, append(options, VKey(node.vkey))...))(t)
	}
	indexes := func(matches []*Match) (found []uint64) {
		for _, match := range matches {
			found = append(found, match.Index)
		}
		return found
	}

	t.Run("append", func(t *testing.T) { // [WRITE-8] in order, also equal events; a wrong one is found first; the caller's key appends once
		found := must(ledger.Append(ctx, "log", []any{[]byte{0xff}, "same", "same", map[string]int{"a": 1}, nil}, Metadata("by", "me")))(t)
		if !slices.Equal(texts("log"), []string{"\xff", "same", "same", `{"a":1}`, "null"}) || len(found) != 5 ||
			found[2].ContentType != "" || found[3].ContentType != "application/json" || found[0].Metadata["by"] != "me" {
			t.Errorf("found %v, the ledger has %q", found, texts("log"))
		}
		_, wrongEvent := ledger.Append(ctx, "wrong", []any{"a", math.NaN()})
		_, wrongOption := ledger.Append(ctx, "wrong", []any{"a"}, IfAbsent())
		if !errors.As(wrongEvent, new(*InvalidArgument)) || !errors.As(wrongOption, new(*InvalidArgument)) || texts("wrong") != nil {
			t.Errorf("found %v and %v", wrongEvent, wrongOption)
		}
		for _, isAgain := range []bool{false, true} {
			if found := must(ledger.Append(ctx, "once", []any{"a", "a"}, IdempotencyKey("mine")))(t); found[1].Replayed != isAgain || len(texts("once")) != 2 {
				t.Errorf("found %v", found)
			}
		}
	})

	t.Run("refused", func(t *testing.T) { // [WRITE-8] an error names the event, and no later event is appended
		found, err := ledger.Append(ctx, "refused", append([]any{"a", strings.Repeat("b", 2000)}, slices.Repeat([]any{"c"}, 1100)...))
		var refused *Refused
		if !errors.As(err, &refused) || refused.Code != "value_too_large" || *refused.Operation != 1 || len(found) != 1 || len(texts("refused")) != 1 {
			t.Errorf("found %d events and %v", len(found), err)
		}
	})

	t.Run("lost response", func(t *testing.T) { // [WRITE-8] nothing is doubled, also if the node had refused an event in it
		must(lossy(t, 1, false).Append(ctx, "lost", []any{"a", "a", "b"}))(t)
		_, err := lossy(t, 1, true).Append(ctx, "late", []any{"a", "b", "c"})
		if stepOf(t, err) != "sent" || !slices.Equal(texts("lost"), []string{"a", "a", "b"}) || !slices.Equal(texts("late"), []string{"b", "c", "a"}) {
			t.Errorf("found %v, the ledger has %q and %q", err, texts("lost"), texts("late"))
		}
	})

	t.Run("many", func(t *testing.T) { // [WRITE-8] [FIND-2] [FIND-3] a call is finished under its key; more results than one page has
		command(t, "index", "add", "many", "who")
		events := slices.Repeat([]any{`{"who":"ann"}`}, 1100)
		var unknown *OutcomeUnknown
		if _, err := lossy(t, 2, false, Deadline(0)).Append(ctx, "many", events); !errors.As(err, &unknown) {
			t.Fatalf("found %v", err)
		}
		must(ledger.Append(ctx, "many", events, IdempotencyKey(unknown.IdempotencyKey)))(t)
		found, complete := must(ledger.Find(ctx, "many", "who", "ann", AllVersions()))(t), must(ledger.FindComplete(ctx, "many", "who", "ann", AllVersions()))(t)
		if len(found.Results) != 1100 || !slices.Equal(indexes(found.Results), indexes(complete.Results)) {
			t.Errorf("found %d and %d", len(found.Results), len(complete.Results))
		}
	})

	t.Run("find", func(t *testing.T) { // [FIND-2] [FIND-3] [FIND-4] [FIND-5] current and all versions, periods, counts, and a file for `scribe verify`
		if _, err := ledger.Find(ctx, "cars/", "owner.id", "17"); !hasCode(err, "no_index") {
			t.Errorf("found %v", err)
		}
		command(t, "index", "add", "cars/", "owner.id", "--time", "at")
		march := func(day int) time.Time { return time.Date(2026, 3, day, 2, 0, 0, 0, time.FixedZone("", 7200)) }
		put := func(key, id string, day int) uint64 {
			return must(ledger.Put(ctx, key, fmt.Appendf(nil, `{"owner":{"id":%s},"at":%q}`, id, march(day).Format(time.RFC3339))))(t).Index
		}
		sold, kept, early, odd := put("cars/a", "17", 3), put("cars/b", `"17"`, 4), put("cars/c", "17", 2), put("cars/a", `"a b+é&"`, 5)
		put("carsx", "17", 1)
		put("cars/d", `17,"id":18`, 1)
		all := AllVersions()
		for _, asked := range []struct {
			value    string
			options  []FindOption
			expected []uint64
		}{
			{"17", nil, []uint64{early, kept}},
			{"17", []FindOption{all}, []uint64{early, sold, kept}},
			{"17", []FindOption{all, FromTime(march(3)), Until(march(4))}, []uint64{sold}},
			{"a b+é&", []FindOption{all}, []uint64{odd}},
			{"", []FindOption{all}, nil},
		} {
			found := must(ledger.Find(ctx, "cars/", "owner.id", asked.value, asked.options...))(t)
			complete := must(ledger.FindComplete(ctx, "cars/", "owner.id", asked.value, asked.options...))(t)
			var told []uint64
			for match, err := range ledger.Unverified().Find(ctx, "cars/", "owner.id", asked.value, asked.options...) {
				if must(match, err)(t).EventTime != found.Results[len(told)].EventTime {
					t.Errorf("the node tells %v", match)
				}
				told = append(told, match.Index)
			}
			if !slices.Equal(indexes(found.Results), asked.expected) || !slices.Equal(indexes(complete.Results), asked.expected) ||
				!slices.Equal(told, asked.expected) || complete.Unreadable != 1 || complete.TimeField != "at" || found.TimeField != "at" {
				t.Errorf("%v: found %v, %v and %v", asked, found.Results, complete.Results, told)
			}
		}
		last := put("cars/e", "17", 9)
		complete, file := must(ledger.FindComplete(ctx, "cars/", "owner.id", "17"))(t), filepath.Join(t.TempDir(), "cars.evidence")
		if match := complete.Results[2]; match.Index != last || !match.EventTime.Equal(march(9)) || complete.AsOf <= last || complete.Save(file) != nil {
			t.Errorf("found %v as of %d", match, complete.AsOf)
		}
		command(t, "verify", "--conclusive=false", file, "--vkey", node.vkey)
	})

	t.Run("summary", func(t *testing.T) { // [FIND-6] [FIND-7] the counts, what is open, and the order within a millisecond
		command(t, "index", "add", "sum", "who", "--time", "at")
		both := func(options ...FindOption) [2]*Matches {
			complete := must(ledger.FindComplete(ctx, "sum", "who", "ann", options...))(t)
			return [2]*Matches{must(ledger.Find(ctx, "sum", "who", "ann", options...))(t), &complete.Matches}
		}
		if open := both()[1].Summary.Open; !slices.Equal(open, []string{"empty"}) {
			t.Errorf("found %v", open)
		}
		var events []any
		for _, micro := range []string{"2", "11", "", "", "", ""} {
			events = append(events, `{"who":"ann","at":"2026-03-01T00:00:00.000`+micro+`Z"}`)
		}
		at := must(ledger.Append(ctx, "sum", append(events, `{"who":["ann"]}`, `{"who":"ann","at":17}`)))(t)
		command(t, "erase", "sum", "--index", fmt.Sprint(at[5].Index), "--ground", "lost", "--yes")
		order := []uint64{at[2].Index, at[3].Index, at[4].Index, at[1].Index, at[0].Index, at[7].Index}
		found, current := both(AllVersions(), Until(time.Now().AddDate(1, 0, 0))), both()
		if lost := found[0].Summary.Lost; lost == nil || *lost != 1 {
			t.Errorf("found %v lost", lost)
		}
		found[0].Summary.Lost = nil
		for n, open := range []string{"unproved unreadable erased time", "unreadable erased time period"} {
			if fmt.Sprint(found[n].Summary) != "{6 0 1 1 <nil> at 1 ["+open+"]}" || current[n].Summary.Replaced != 5 ||
				!slices.Equal(indexes(found[n].Results), order) {
				t.Errorf("found %v in the order %v, and %v", found[n].Summary, indexes(found[n].Results), current[n].Summary)
			}
		}
	})

	t.Run("wrong question", func(t *testing.T) { // [FIND-5] it is not sent
		errorOf := func(_ *Matches, err error) error { return err }
		for _, err := range []error{
			errorOf(ledger.Find(ctx, "", "a", "b")), errorOf(ledger.Find(ctx, "a/", "a..b", "c")), errorOf(ledger.Find(ctx, "a/", "b", "\xff")),
			errorOf(ledger.Find(ctx, "a/", "b", "c", Until(time.Time{}))), errorOf(ledger.Find(ctx, "a/", "b", "c", FromTime(time.Unix(5, 0)), Until(time.Unix(5, 0)))),
		} {
			if !errors.As(err, new(*InvalidArgument)) {
				t.Errorf("found %v", err)
			}
		}
	})
}
