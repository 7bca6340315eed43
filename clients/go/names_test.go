package scribe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func readClientVectors(t *testing.T, name string, target any) {
	t.Helper()
	if err := json.Unmarshal(must(os.ReadFile("../../testdata/clients/"+name))(t), target); err != nil {
		t.Fatal(err)
	}
}

func showSilence(silence Silence) string {
	if silence.Length == 0 {
		return ""
	}
	return fmt.Sprint(silence.First.Format(time.DateOnly), " ", silence.Length)
}

func expectError(t *testing.T, err error, kind any, text string) {
	t.Helper()
	if !errors.As(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("expected %q, found %v", text, err)
	}
}

func expectEqual(t *testing.T, found, expected any) {
	t.Helper()
	if fmt.Sprint(found) != fmt.Sprint(expected) {
		t.Errorf("expected %v, found %v", expected, found)
	}
}

func TestPages(t *testing.T) {
	type members = map[string]any
	type example struct {
		Error string
		Pages []members
	}
	var vectors struct {
		Base, Summary members
		Valid         []members
		Invalid       []example
	}
	readClientVectors(t, "pages.json", &vectors)
	// add gives `found` the page at this position.
	add := func(found *queryPages, pages []members, at int) error {
		all, summary, page := maps.Clone(vectors.Base), maps.Clone(vectors.Summary), &queryPage{}
		all["progress"], all["summary"], summary["partial"] = members{"done": at + 1}, summary, at+1 < len(pages)
		if at+1 < len(pages) {
			all["next"], all["carry"] = "more", "sums"
		}
		inSummary, _ := pages[at]["in_summary"].(members)
		maps.Copy(summary, inSummary)
		maps.Copy(all, pages[at])
		if err := json.Unmarshal(must(json.Marshal(all))(t), page); err != nil {
			t.Fatal(err)
		}
		return found.add(page)
	}

	t.Run("valid", func(t *testing.T) { // [QUERY-6] [QUERY-18] [QUERY-20] unknown codes are passed on, and a lost result stays out of each later summary
		found := newQueryPages(Query{Time: Described})
		err := add(&found, vectors.Valid, 0)
		found.erasedMeanwhile(true)
		if err = errors.Join(err, add(&found, vectors.Valid, 1)); err != nil {
			t.Fatal(err)
		}
		summary := found.summary()
		expectEqual(t, []any{summary.Results, summary.Lost, summary.Open}, "[4 1 [unproved missing_field undecided newer]]")
		expectEqual(t, []any{summary.Reasons, showSilence(summary.Coverage.Logs[0].Silence)}, "[[newer] 2026-06-01 10]")
		expectEqual(t, summary.Sentences, []string{"5 events.", "", `\u{1b}[2J`})
	})

	t.Run("invalid", func(t *testing.T) { // [QUERY-7] [QUERY-19] [QUERY-21] [QUERY-22] pages that a client refuses
		tooLong := example{"carry is limited", []members{{"carry": strings.Repeat("x", carryBytesMax+1)}, {}}}
		for _, one := range append(vectors.Invalid, tooLong) {
			found, err := newQueryPages(Query{Time: Described}), error(nil)
			for at := 0; at < len(one.Pages) && err == nil; at++ {
				err = add(&found, one.Pages, at)
			}
			expectError(t, err, new(*UnexpectedAnswer), one.Error)
		}
	})
}

// A personLedger is a real node with the events of testdata/clients/logs.json.
type personLedger struct {
	*Ledger
	node *running
	file string
}

var annInMarch = Query{Prefix: "audit/", Who: []string{"ann"}, From: "2026-03-01", Until: "2026-03-15", OnWarning: func(string) {}}

func startPersonLedger(t *testing.T) personLedger {
	node := startNode(t)
	ledger := connect(t, node)
	var writes []struct{ Key, Value string }
	readClientVectors(t, "logs.json", &writes)
	for _, write := range writes {
		must(ledger.Put(context.Background(), write.Key, []byte(write.Value)))(t)
	}
	return personLedger{ledger, node, filepath.Join(t.TempDir(), "result")}
}

// changing returns a client whose requests and responses have each match of the pattern replaced.
func (p personLedger) changing(t *testing.T, pattern, replacement string) personLedger {
	change := func(text string) string { return regexp.MustCompile(pattern).ReplaceAllString(text, replacement) }
	p.Ledger = must(Connect(forge(t, p.node.urls[0], func(request *http.Request) {
		request.URL.RawQuery = change(request.URL.RawQuery)
	}, func(response *http.Response) {
		replaceBody(&response.Body, response.Header, &response.ContentLength, change)
	}), VKey(p.node.vkey)))(t)
	return p
}

func (p personLedger) command(t *testing.T, arguments ...string) []byte {
	t.Helper()
	program := exec.Command(os.Getenv("SCRIBE"), arguments...)
	program.Env = []string{"SCRIBE_SERVER=" + p.node.urls[0]}
	return must(program.Output())(t)
}

func (p personLedger) download(query Query) error {
	return p.Unverified().DownloadSignedResult(context.Background(), p.file, query)
}

// verdict downloads a signed result, and returns what `scribe verify` says of its results and of what is open.
func (p personLedger) verdict(t *testing.T, query Query) string {
	t.Helper()
	var found struct {
		Results int
		Open    []string
	}
	err := p.download(query)
	if err == nil {
		err = json.Unmarshal(p.command(t, "verify", "--conclusive=false", p.file, "--vkey", p.node.vkey, "--output=json"), &found)
	}
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(found.Results, found.Open)
}

func TestNames(t *testing.T) {
	direct, ctx := startPersonLedger(t), context.Background()

	t.Run("whole person", func(t *testing.T) { // [NAME-1] [QUERY-18] [QUERY-19] [QUERY-20] [QUERY-21] all ways to match a name
		results := direct.Query(ctx, annInMarch)
		var days []int
		found := must(collect(results, func(one *QueryResult) *QueryResult { days = append(days, one.EventTime.Day()); return one }))(t)
		summary := results.Summary()
		expectEqual(t, days, []int{10, 5, 3, 2, 1})
		expectEqual(t, *summary.Names, NameCounts{2, 1, 1, 1, 0, []Group{{"Ops/ANN", 1}, {"ann", 2}}, []Mention{{"audit/okta", "target", 1}}})
		expectEqual(t, summary.Sessions, []Session{{"K1", found[len(found)-1].Index}})
		var logs []string
		for _, log := range summary.Coverage.Logs {
			logs = append(logs, fmt.Sprint([]any{log.Keys, log.Results, log.Events, log.Others, showSilence(log.Silence)}))
		}
		expectEqual(t, logs, "[[audit/auth 1 1 0 2026-03-06 9] [audit/aws 3 5 0 2026-03-03 7] [audit/okta 1 2 1 2026-03-04 11] [audit/quiet 0 0 0 2026-03-01 14]]")
		if !reflect.DeepEqual(summary.Reasons, []string{}) || summary.AsOfTime.Before(found[0].Time) || summary.AsOfTime.After(time.Now()) {
			t.Errorf("found %+v", summary)
		}
		var stored, shown any
		err := errors.Join(json.Unmarshal(direct.command(t, "describe", "audit/", "--output=json"), &stored),
			json.Unmarshal(must(json.Marshal(results.Streams()))(t), &shown))
		if err != nil || !reflect.DeepEqual(stored, shown) {
			t.Errorf("found %v and %v", err, shown)
		}

		query := annInMarch
		query.Prefix, query.Filter, query.Who, query.Object = "audit/aws", "user:role OR user:bob", []string{"ann", "cy"}, []string{"payroll"}
		expectEqual(t, must(collect(direct.Query(ctx, query), resultIndex))(t), []uint64{found[3].Index})
	})

	t.Run("any split", func(t *testing.T) { // [QUERY-3] [QUERY-5] [QUERY-18] any split into pages gives the same summary
		gone := must(direct.Put(ctx, "gapped/app", []byte(`{"at":"2026-03-02T10:00:00Z","user":"ann"}`)))(t)
		must(direct.Erase(ctx, Order{Key: "gapped/app", OnlyIndexes: true, Indexes: []uint64{gone.Index}, NoTombstones: true}))(t)
		query, pagesBefore := annInMarch, math.MaxInt
		// At the ledger's end, each query would cover another time.
		query.Prefix, query.CountBy, query.At = "", "user", new(gone.Index+1)
		whole := must(direct.Query(ctx, query).Count())(t)
		for _, size := range []string{"1", "2", "4"} {
			pages := 0
			query.Progress = func(_, _ uint64) { pages++ }
			results := direct.changing(t, "limit=1000", "limit="+size).Query(ctx, query)
			found := must(collect(results, resultIndex))(t)
			if len(found) != 6 || pages < 2 || pages >= pagesBefore || !reflect.DeepEqual(results.Summary(), whole) {
				t.Errorf("expected %+v, found %+v in %d pages", whole, results.Summary(), pages)
			}
			pagesBefore = pages
		}
		hasNote := slices.ContainsFunc(whole.Notes, func(note QueryNote) bool { return note.Code == "undescribed" && note.Key == "gapped/new" })
		expectEqual(t, []any{whole.Reasons, whole.Open, hasNote}, "[[undecided recorded_gap] [unproved undecided recorded_gap] true]")
		expectEqual(t, []any{whole.Erased, whole.Gaps, whole.Coverage.Logs[4].Gaps, whole.Names.Session, whole.Groups[0]}, "[1 1 1 1 {ann 2}]")
		expectEqual(t, []any{showSilence(whole.Coverage.Logs[0].Silence), whole.Sentences[0][:8]}, "[2026-03-06 9 6 events]")
	})

	t.Run("continued", func(t *testing.T) { // [QUERY-10] [QUERY-18] [QUERY-20] a query that is continued from a cursor is partial, but has the reasons of all pages
		query := annInMarch
		query.Limit = 2
		first := direct.Query(ctx, query)
		must(collect(first, resultIndex))(t)
		rest := must(direct.Query(ctx, query).WithCursor(must(first.Cursor())(t)).Count())(t)
		expectEqual(t, []any{rest.Results, rest.Open, rest.Reasons}, "[3 [unproved partial] []]")
		hasSilence := func(log LogCoverage) bool { return log.Silence.Length > 0 }
		if first.Summary().Reasons != nil || rest.Reasons == nil || slices.ContainsFunc(slices.Concat(first.Summary().Coverage.Logs, rest.Coverage.Logs), hasSilence) {
			t.Errorf("found %+v and %+v", first.Summary(), rest)
		}
	})

	t.Run("filter text", func(t *testing.T) { // [NAME-2] [NAME-3] the command builds the same text
		var names []struct{ Name, Written string }
		readClientVectors(t, "names.json", &names)
		query, theirs := Query{Prefix: "audit/", Filter: " a:\")\" OR (b:1)\n", Object: []string{"payroll"}}, direct.file+".theirs"
		arguments := []string{"query", "audit/", query.Filter, "--object=payroll", "--out", theirs}
		for _, one := range names {
			expectEqual(t, must(writtenName(one.Name, "Who"))(t), one.Written)
			query.Who, arguments = append(query.Who, one.Name), append(arguments, "--who="+one.Name)
		}
		direct.verdict(t, query)
		direct.command(t, arguments...)
		filterOf := func(path string) string {
			var first struct{ Filter string }
			if err := json.NewDecoder(strings.NewReader(string(must(os.ReadFile(path))(t)))).Decode(&first); err != nil {
				t.Fatal(err)
			}
			return first.Filter
		}
		expectEqual(t, filterOf(direct.file), filterOf(theirs))
	})

	t.Run("wrong arguments", func(t *testing.T) { // [NAME-1] [NAME-2] [QUERY-17] nothing widens a question by mistake
		for _, one := range []struct {
			query Query
			said  string
		}{
			{Query{Who: []string{"ann", ""}}, "not blank"},
			{Query{Who: []string{" \t"}}, "not blank"},
			{Query{Who: []string{"\xff"}}, "UTF-8"},
			{Query{Object: []string{}}, "no names"},
			{Query{Who: []string{"svc-*"}}, "cannot contain"},
			{Query{Who: []string{"ann"}, Filter: "a:1) OR (b:2"}, "closes a parenthesis"},
			{Query{Who: []string{"ann"}, Filter: `a:"\\") OR (b:"2"`}, "closes a parenthesis"},
			{Query{Who: []string{"ann"}, Time: "at"}, "Time and Who"},
			{Query{Zone: "UTC"}, "requires a field"},
			{Query{Zone: "UTC", Time: Described}, "requires a field"},
			{Query{CountsOnly: true, Limit: 1}, "CountsOnly and Limit"},
		} {
			_, err := collect(direct.Query(ctx, one.query), resultIndex)
			expectError(t, err, new(*InvalidArgument), one.said)
			expectError(t, direct.download(one.query), new(*InvalidArgument), one.said)
		}
	})
}

func TestRules(t *testing.T) {
	direct, ctx := startPersonLedger(t), context.Background()

	t.Run("older rules", func(t *testing.T) { // [QUERY-16] older rules give no result and no file
		_, err := direct.changing(t, `"as_of_ms"`, `"other"`).Query(ctx, annInMarch).Count()
		expectError(t, err, new(*UnexpectedAnswer), "as_of_ms")
		expectError(t, direct.changing(t, `"rules":3`, `"rules":1`).download(Query{}), new(*VerificationFailed), "another question")
		expectError(t, direct.changing(t, `"rules":3`, `"rules":2`).download(annInMarch), new(*VerificationFailed), "another question")
		if _, err := os.Stat(direct.file); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("a file is left: %v", err)
		}
	})

	t.Run("zone", func(t *testing.T) { // [QUERY-17] [SIGNED-2] a time without a zone is undecided near an edge, unless the query names one
		query := annInMarch
		query.Prefix, query.Who, query.Time = "local", nil, "at"
		for zone, expected := range map[string]string{"": "[0 1 ]", "europe/berlin": "[0 0 Europe/Berlin]", "-02:00": "[1 0 -02:00]"} {
			query.Zone = zone
			summary := must(direct.Query(ctx, query).Count())(t)
			expectEqual(t, []any{summary.Results, summary.Untimed, cmp.Or(summary.Zone, &StreamZone{}).Name}, expected)
			expectEqual(t, direct.verdict(t, query), fmt.Sprint(summary.Results, summary.Reasons))
		}
		query.Zone = "UTC"
		for _, changed := range []string{"&zone=Asia%2FTokyo", ""} {
			ledger := direct.changing(t, "&zone=UTC", changed)
			_, err := ledger.Query(ctx, query).Count()
			expectError(t, err, new(*UnexpectedAnswer), "another zone")
			expectError(t, ledger.download(query), new(*VerificationFailed), "another question")
		}
	})

	t.Run("only counts", func(t *testing.T) { // [SIGNED-1] [SIGNED-2] [SIGNED-3] the file has no event, and covers all leaves
		query := annInMarch
		query.CountsOnly = true
		results := direct.Query(ctx, query)
		expectEqual(t, []any{must(collect(results, resultIndex))(t), results.Summary().Results}, "[[] 5]")
		expectEqual(t, direct.verdict(t, query), "5 []")
		expectEqual(t, strings.Count(string(must(os.ReadFile(direct.file))(t)), `{"entry"`), 0)
		expectError(t, direct.changing(t, `\{"result".*\n`, "").download(query), new(*UnexpectedAnswer), "not whole")
		expectError(t, direct.changing(t, "&limit=0", "").download(query), new(*VerificationFailed), "another question")
		expectError(t, direct.changing(t, "&proves=", "&limit=0&proves=").download(annInMarch), new(*VerificationFailed), "another question")
	})

	t.Run("collecting sessions", func(t *testing.T) { // [QUERY-21] [QUERY-22] the client waits meanwhile, and repeats a POST with its carry
		var requests atomic.Int64
		busy := direct
		busy.Ledger = must(Connect(forge(t, direct.node.urls[0], func(request *http.Request) {
			request.URL.RawQuery = strings.Replace(request.URL.RawQuery, "limit=1000", "limit=3", 1)
		}, func(response *http.Response) {
			if requests.Add(1)%3 != 0 {
				response.StatusCode = http.StatusTooManyRequests
				response.Header.Set("Content-Type", "application/problem+json")
				replaceBody(&response.Body, response.Header, &response.ContentLength, func(string) string { return `{"status":429,"code":"overloaded"}` })
			}
		}), VKey(direct.node.vkey)))(t)
		results := busy.Unverified().Query(ctx, annInMarch)
		found := must(collect(results, listedIndex))(t)
		expectEqual(t, []any{len(found), results.Summary().Results, busy.verdict(t, annInMarch), requests.Load() >= 9}, "[5 5 5 [] true]")
	})
}
