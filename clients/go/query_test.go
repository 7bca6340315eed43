package scribe

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// collect returns what `take` makes of each result, up to the error.
func collect[T, V any](results *QueryResults[T], take func(*T) V) (found []V, err error) {
	for result, err := range results.All() {
		if err != nil {
			return found, err
		}
		found = append(found, take(result))
	}
	return found, nil
}

func resultIndex(result *QueryResult) uint64  { return result.Index }
func listedIndex(result *ListedResult) uint64 { return result.Index }

func TestQuery(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	direct := connect(t, node)
	written := must(direct.Append(ctx, "log/a", []any{`{"user":"ann","did":"login","at":"2026-03-02T09:30:00Z"}`}))(t)
	// The ledger's time must differ between the first event and the others.
	time.Sleep(2 * time.Millisecond)
	written = append(written, must(direct.Append(ctx, "log/a", []any{
		`{"user":"bob","did":"login","at":"2026-03-03T00:00:00Z","org":{"id":1}}`,
		`{"user":"ann","did":"refund","at":"2026-03-04 08:00:00"}`,
		`{"user":"ann","did":"login","at":"2026-04-01T00:00:00Z"}`,
		`{"user":"ann","at":"soon"}`, "no JSON", `{"user":"ann","did":"erased"}`, `{"user":"ann","did":"lost"}`,
	}))(t)...)
	must(direct.Put(ctx, "log/ab", []byte("{}")))(t)
	must(direct.Erase(ctx, Order{Key: "log/a", OnlyIndexes: true, Indexes: []uint64{written[6].Index}, NoTombstones: true}))(t)
	must(direct.Erase(ctx, Order{Key: "log/a", OnlyIndexes: true, Indexes: []uint64{written[7].Index}, NoTombstones: true, Ground: "lost"}))(t)
	written = append(written, must(direct.Delete(ctx, "log/a"))(t))
	second, end := MomentOf(written[1].Time), &written[8].Index
	march := Query{Prefix: "log/a", Filter: "user:ann", Time: "at", From: "2026-03-01", Until: MomentOf(time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC))}

	type object = map[string]any
	// through connects through a server that makes pages of two results, drops a parameter, and changes each page.
	through := func(t *testing.T, dropped string, change func(object)) *Ledger {
		url := forge(t, node.urls[0], func(request *http.Request) {
			if query := request.URL.Query(); request.URL.Path == "/v1/query" {
				if query.Del(dropped); len(query.Get("limit")) > 1 {
					query.Set("limit", "2")
				}
				request.URL.RawQuery = query.Encode()
			}
		}, func(response *http.Response) {
			if change != nil && response.Request.URL.Path == "/v1/query" {
				replaceBody(&response.Body, response.Header, &response.ContentLength, func(text string) string {
					var page object
					json.Unmarshal([]byte(text), &page)
					change(page)
					changed, _ := json.Marshal(page)
					return string(changed)
				})
			}
		})
		return must(Connect(url, VKey(node.vkey)))(t)
	}
	ledger := through(t, "", nil)

	t.Run("options", func(t *testing.T) { // [QUERY-1] [QUERY-2] each of them, over several pages, verified or not
		for _, asked := range []struct {
			Query
			places []int
		}{
			{Query{}, []int{4, 3, 2, 0}},
			{Query{OldestFirst: true, Limit: 3}, []int{0, 2, 3}},
			{Query{Since: written[2].Index, At: end}, []int{4, 3, 2}},
			{Query{AtTime: written[0].Time}, []int{0}},
			{Query{AppendedSince: second, From: "24h"}, []int{4, 3, 2}},
			{Query{From: MomentOf(written[0].Time), Until: second[:len(second)-1]}, []int{0}},
			{march, []int{2, 0}},
		} {
			asked.Prefix, asked.Filter = "log/a", "user:ann"
			var expected []uint64
			for _, place := range asked.places {
				expected = append(expected, written[place].Index)
			}
			proved := must(collect(ledger.Query(ctx, asked.Query), resultIndex))(t)
			told := must(collect(ledger.Unverified().Query(ctx, asked.Query), listedIndex))(t)
			if !slices.Equal(proved, expected) || !slices.Equal(told, expected) {
				t.Errorf("%+v: found %v and %v", asked, proved, told)
			}
		}
		contents := must(collect(ledger.Query(ctx, Query{Prefix: "log/a", Limit: 4}), func(result *QueryResult) string {
			return fmt.Sprintf("%s %s %t", result.Kind, result.Value, result.Erasure != nil)
		}))(t)
		undecided := march
		undecided.Undecided = true
		reasons := must(collect(ledger.Query(ctx, undecided), func(result *QueryResult) string { return result.Undecided }))(t)
		if fmt.Sprint(contents, reasons) != "[delete  false put  true put  true put no JSON false] [lost erased unreadable untimed]" {
			t.Errorf("found %q and %q", contents, reasons)
		}
	})

	t.Run("summary", func(t *testing.T) { // [QUERY-1] [QUERY-3] [QUERY-5] [LIFE-1] a caller stops early, counts the rest, or cancels
		var left []uint64
		progress := func(done, total uint64) { left = append(left, total-done) }
		results := ledger.Query(ctx, Query{Prefix: "log/a", Filter: "user:ann", CountBy: "did", OldestFirst: true, Progress: progress})
		for first, err := range results.All() {
			if !bytes.Equal(must(first, err)(t).Value, written[0].Value) || first.EventTime != written[0].Time {
				t.Errorf("found %v", first)
			}
			break
		}
		before, whole := results.Summary(), must(results.Count())(t)
		_, again := collect(results, resultIndex)
		if found := fmt.Sprint(before.Results, before.Open, whole.Results, whole.Groups, whole.Without, whole.Open); len(left) != 2 || left[1] != 0 ||
			found != "2 [unproved partial] 4 [{login 2} {refund 1}] 1 [unproved undecided]" || !errors.As(again, new(*InvalidArgument)) {
			t.Errorf("found %s, %v left, and %v", found, left, again)
		}
		results = ledger.Query(ctx, march)
		days := must(collect(results, func(result *QueryResult) int { return result.EventTime.Day() }))(t)
		if summary := results.Summary(); fmt.Sprint(days, summary.QueryCounts) != "[4 2] {2 5 1 1 1 1 1 0 0 [{user 4 0} {at 4 0}]}" || MomentOf(summary.Until) != march.Until {
			t.Errorf("found %v and %+v", days, summary)
		}
		ended, cancel := context.WithCancel(ctx)
		defer cancel()
		found, err := collect(ledger.Query(ended, march), func(*QueryResult) bool { cancel(); return true })
		if len(found) != 1 || !errors.Is(err, context.Canceled) {
			t.Errorf("found %v and %v", found, err)
		}
	})

	t.Run("mistakes", func(t *testing.T) { // [QUERY-4] [QUERY-8] a mistyped name is no clean zero; a wrong question is refused
		var logged bytes.Buffer
		log.SetOutput(&logged)
		defer log.SetOutput(os.Stderr)
		for _, asked := range []struct{ prefix, filter, said, open string }{
			{"log/a", "usr:ann", "No event has “usr”", "missing_field"},
			{"log/a", "org:1", "it is an object", "missing_field"},
			{"log", "", "Nothing was written to log. Add a trailing", "empty"},
		} {
			query, told := Query{Prefix: asked.prefix, Filter: asked.filter}, ""
			found := must(collect(ledger.Query(ctx, query), resultIndex))(t)
			query.OnWarning = func(text string) { told += text }
			summary := must(ledger.Unverified().Query(ctx, query).Count())(t)
			if found != nil || strings.Count(logged.String(), asked.said) != 1 || !strings.Contains(told, asked.said) || !slices.Contains(summary.Open, asked.open) {
				t.Errorf("found %v, %q, %q and %v", found, logged.String(), told, summary.Open)
			}
		}
		var refused *Refused
		if _, err := ledger.Query(ctx, Query{Filter: "user:ann did!=login"}).Count(); !errors.As(err, &refused) || refused.FilterAt[0] < 9 {
			t.Errorf("found %v", err)
		}
		for _, wrong := range []Query{
			{From: "yesterday"}, {Until: MomentOf(time.Time{})}, {From: "2026-03-01", Until: "2026-03-01"}, {Limit: -1}, {At: end, AtTime: time.Now()},
		} {
			if _, err := collect(ledger.Query(ctx, wrong), resultIndex); !errors.As(err, new(*InvalidArgument)) {
				t.Errorf("%+v: found %v", wrong, err)
			}
		}
	})

	t.Run("lies", func(t *testing.T) { // [QUERY-2] [QUERY-7] [QUERY-8] a node that drops a bound, never ends, or is old
		for _, asked := range []struct {
			dropped string
			Query
		}{
			{"since", Query{Since: written[1].Index}}, {"at", Query{At: end}}, {"at", Query{AtTime: written[0].Time}}, {"from", Query{From: second}},
			{"until", Query{Until: MomentOf(written[8].Time)}}, {"appended_since", Query{AppendedSince: second, Time: "at"}},
		} {
			asked.Prefix = "log/a"
			if _, err := collect(through(t, asked.dropped, nil).Query(ctx, asked.Query), resultIndex); stepOf(t, err) != "question" {
				t.Errorf("without %s: found %v", asked.dropped, err)
			}
		}
		count := 1_000_000
		next := func() int { count++; return count }
		for said, change := range map[string]func(object){
			"1 leaves are done, after 1": func(page object) { page["progress"] = object{"done": 1} },
			"leaves are done, after 0":   func(page object) { page["progress"] = object{"done": next()} },
			"differs from the first":     func(page object) { page["tree_size"] = next() },
			"may have 1000 entries":      func(page object) { page["entries"] = slices.Repeat(page["entries"].([]any), 501) },
		} {
			_, err := collect(through(t, "", change).Unverified().Query(ctx, Query{Prefix: "log/a", CountBy: "did"}), listedIndex)
			if err == nil || !strings.Contains(err.Error(), said) {
				t.Errorf("%s: found %v", said, err)
			}
		}
		routeless := serve(t, func(w http.ResponseWriter, _ *http.Request) { refuse(w, 404, "no_such_path") })
		if _, err := routeless.Query(ctx, march).Count(); !hasCode(err, "no_such_path") {
			t.Errorf("found %v", err)
		}
	})

	t.Run("many values", func(t *testing.T) { // [QUERY-5] pages are added up, and one beyond a limit adds nothing
		pages := uint64(0)
		many := func(page object) {
			values := []object{{"value": "ann", "count": 1}}
			for n := range 6000 {
				values = append(values, object{"value": fmt.Sprint(pages, ".", n), "count": 1})
			}
			page["groups"] = object{"values": values}
			pages++
		}
		results := through(t, "", many).Unverified().Query(ctx, Query{Prefix: "log/a", CountBy: "did"})
		must(collect(results, listedIndex))(t)
		if found := results.Summary().Groups; pages < 2 || len(found) != 6000*int(pages)+1 || found[0] != (Group{"ann", pages}) {
			t.Errorf("found %d values in %d pages, first %v", len(found), pages, found[0])
		}

		long := groupCounts{counts: map[string]uint64{}, length: groupBytesMax - 2}
		full := groupCounts{counts: map[string]uint64{}, size: groupsMax - 2}
		for _, groups := range []groupCounts{long, full} {
			fitting := []Group{{"a", 1}, {"b", 1}}
			if err := errors.Join(groups.add(fitting), groups.add(fitting)); err != nil {
				t.Error(err)
			}
			if err := groups.add([]Group{{"a", 1}, {"c", 1}}); !hasCode(err, "invalid_argument") || groups.counts["a"] != 2 {
				t.Errorf("found %v, and a count of %d", err, groups.counts["a"])
			}
		}
	})

	t.Run("erased meanwhile", func(t *testing.T) { // [QUERY-6] it is counted, and no alarm
		raced := must(direct.Append(ctx, "raced", []any{`{"a":1}`, `{"a":1}`}))(t)
		erase := func(object) {
			direct.Erase(ctx, Order{Key: "raced", OnlyIndexes: true, Indexes: []uint64{raced[1].Index}, NoTombstones: true})
		}
		results := through(t, "", erase).Query(ctx, Query{Prefix: "raced", Filter: "a:1"})
		found := must(collect(results, resultIndex))(t)
		if summary := results.Summary(); !slices.Equal(found, []uint64{raced[0].Index}) || summary.Results != 1 || summary.Erased != 1 {
			t.Errorf("found %v and %+v", found, summary)
		}
	})

	t.Run("early and ahead", func(t *testing.T) { // [QUERY-8] [QUERY-9] of all pages; the forms of time that logs use
		const due, untimed = `{"at":"2999-01-02"}`, `{"at":"soon"}`
		must(direct.Append(ctx, "due", []any{due, untimed, due, untimed, due}))(t)
		for _, from := range []Moment{"2999-01-01 00:00:00,5 UTC", "2999-01-01 01:00:00.500 +01:00", "2998-12-31 23:00:00,500 -0100"} {
			results := ledger.Unverified().Query(ctx, Query{Prefix: "due", Time: "at", From: from})
			must(collect(results, listedIndex))(t)
			if results.EarlyCounts() != (EarlyCounts{Early: 2, Ahead: 3}) || MomentOf(results.Summary().From) != "2999-01-01T00:00:00.500Z" {
				t.Errorf("%s: found %+v, %+v", from, results.EarlyCounts(), results.Summary())
			}
		}
	})
}
