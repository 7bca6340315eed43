package scribe

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

const tasks = 16

// A recorder lists the requests that pass through a proxy.
type recorder struct {
	sync.Mutex
	asked []string
}

// take returns the requests since its last call.
func (r *recorder) take() (asked []string) {
	r.Lock()
	defer r.Unlock()
	asked, r.asked = r.asked, nil
	return asked
}

// recorded connects through a proxy that lists each request, and lets `change` alter it.
func recorded(t *testing.T, node *running, change func(*http.Request)) (*Ledger, *recorder) {
	requests := &recorder{}
	url := forge(t, node.urls[0], func(request *http.Request) {
		requests.Lock()
		defer requests.Unlock()
		requests.asked = append(requests.asked, request.URL.RequestURI())
		change(request)
	}, func(*http.Response) {})
	return must(Connect(url, VKey(node.vkey)))(t), requests
}

func unchanged(*http.Request) {}

// together runs so many calls at once, and returns their errors.
func together(count int, call func(at int) error) []error {
	errs := make([]error, count)
	var running sync.WaitGroup
	for at := range count {
		running.Go(func() {
			errs[at] = call(at)
		})
	}
	running.Wait()
	return errs
}

// writeTransaction returns the indexes of its events, oldest first.
func writeTransaction(t *testing.T, ledger *Ledger, key string, count int) (indexes []uint64) {
	transaction := ledger.Transaction()
	for n := range count {
		transaction.PutJSON(key, map[string]int{"n": n})
	}
	for _, entry := range must(transaction.Commit(context.Background()))(t) {
		indexes = append(indexes, entry.Index)
	}
	return indexes
}

func TestAuditLogPages(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	writer := connect(t, node)

	t.Run("each event once", func(t *testing.T) { // [QUERY-10] with a new client for each page, inside a transaction and beside a writer
		for _, oldestFirst := range []bool{false, true} {
			query := Query{Prefix: fmt.Sprint("pages/", oldestFirst), Filter: "n:*", From: "24h", Limit: 10, OldestFirst: oldestFirst}
			query.OnWarning = func(text string) { t.Error(text) }
			written, cursor := writeTransaction(t, writer, query.Prefix, 30), ""
			var shown []uint64
			for number := 0; number == 0 || number < 5 && cursor != ""; number++ {
				if number == 1 {
					page := connect(t, node).Unverified().Query(ctx, query).WithCursor(cursor)
					shown = append(shown, must(collect(page, listedIndex))(t)...)
					cursor = must(page.Cursor())(t)
					continue
				}
				page := connect(t, node).Query(ctx, query).WithCursor(cursor)
				shown = append(shown, must(collect(page, resultIndex))(t)...)
				if cursor != "" && !slices.Contains(must(page.Count())(t).Open, "partial") {
					t.Errorf("a continued query has the summary %+v", page.Summary())
				}
				must(writer.PutJSON(ctx, query.Prefix, map[string]string{"n": "later"}))(t)
				cursor = must(page.Cursor())(t)
			}
			if !oldestFirst {
				slices.Reverse(written)
			}
			if cursor != "" || !slices.Equal(shown, written) {
				t.Errorf("expected %v, found %v and the cursor %q", written, shown, cursor)
			}
		}
	})

	t.Run("cursor", func(t *testing.T) { // [QUERY-10] [QUERY-2] none in the middle of a page; Count does not move it; the order is checked across calls
		written, query := writeTransaction(t, writer, "cursor", 4), Query{Prefix: "cursor", Limit: 2}
		page := writer.Query(ctx, query)
		isInvalid := func() bool { _, err := page.Cursor(); return errors.As(err, new(*InvalidArgument)) }
		invalids := append([]bool{isInvalid()}, must(collect(page, func(*QueryResult) bool { return isInvalid() }))(t)...)
		if !slices.Equal(invalids, []bool{true, true, false}) || must(page.Count())(t).Results != 4 {
			t.Errorf("found %v and %+v", invalids, page.Summary())
		}
		cursor := must(page.Cursor())(t)
		if rest := must(collect(writer.Query(ctx, query).WithCursor(cursor), resultIndex))(t); !slices.Equal(rest, []uint64{written[1], written[0]}) {
			t.Errorf("found %v of %v", rest, written)
		}
		if _, err := writer.Query(ctx, Query{Prefix: "cursor", Filter: "n:1"}).WithCursor(cursor).Count(); !hasCode(err, "invalid_argument") {
			t.Errorf("with another filter, found %v", err)
		}
		repeating, _ := recorded(t, node, func(request *http.Request) {
			parameters := request.URL.Query()
			parameters.Del("cursor")
			request.URL.RawQuery = parameters.Encode()
		})
		if _, err := collect(repeating.Query(ctx, query).WithCursor(cursor), resultIndex); stepOf(t, err) != "question" {
			t.Errorf("with a repeated page, found %v", err)
		}
	})

	t.Run("rounded", func(t *testing.T) { // [QUERY-11] it warns once, before the first result
		must(writer.Put(ctx, "rounded", nil))(t)
		written := writeTransaction(t, writer, "rounded", 3)
		for at, expected := range map[uint64]int{written[0]: 0, written[2]: 1} {
			var warned []string
			results := writer.Query(ctx, Query{Prefix: "rounded", At: &at, OnWarning: func(text string) { warned = append(warned, text) }})
			before := must(collect(results, func(*QueryResult) int { return len(warned) }))(t)
			if !slices.Equal(before, []int{expected}) || strings.Count(fmt.Sprint(warned), fmt.Sprint("rounded down to ", written[0])) != expected {
				t.Errorf("at %d: found %v and %q", at, before, warned)
			}
		}
	})
}

func TestAuditLogRequests(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	writer := connect(t, node)

	t.Run("beside a writer", func(t *testing.T) { // [PROOF-12] [WRITE-10] a put and an event take one request, and a query of 300 results three
		writeTransaction(t, writer, "requests", 300)
		ledger, requests := recorded(t, node, unchanged)
		must(ledger.Put(ctx, "first", nil))(t)
		expect := func(count int, call func()) {
			must(writer.Put(ctx, "other", nil))(t)
			requests.take()
			call()
			if asked := requests.take(); len(asked) != count {
				t.Errorf("expected %d requests, found %v", count, asked)
			}
		}
		expect(1, func() { must(ledger.Put(ctx, "a", nil))(t) })
		expect(1, func() { must(ledger.Append(ctx, "log", []any{1}, Metadata("user_id", "é")))(t) })
		expect(3, func() { must(collect(ledger.Query(ctx, Query{Prefix: "requests"}), resultIndex))(t) })
	})

	t.Run("shared comparisons", func(t *testing.T) { // [PROOF-12] a checkpoint costs one proof, however many calls meet it, and however often
		ledger, requests := recorded(t, node, unchanged)
		var entries []*Entry
		for range tasks + 2 {
			entries = append(entries, must(writer.Put(ctx, "a", nil))(t))
		}
		expect := func(proofs int, batch []*Entry) {
			errs := together(len(batch), func(at int) error { _, err := ledger.Verify(ctx, "a", nil, batch[at].Receipt); return err })
			if asked := requests.take(); errors.Join(errs...) != nil || len(asked) != proofs {
				t.Errorf("expected %d proofs, found %v and %v", proofs, asked, errors.Join(errs...))
			}
		}
		expect(0, entries[:1])
		expect(1, slices.Repeat(entries[1:2], tasks))
		expect(tasks, slices.Repeat(entries[2:], 2))
		expect(0, entries)
	})

	t.Run("many tasks", func(t *testing.T) { // [PROOF-12] [WRITE-10] one put for each event, and at most one proof for each checkpoint
		ledger, requests := recorded(t, node, unchanged)
		must(ledger.Put(ctx, "first", nil))(t)
		requests.take()
		sizes := make([]uint64, tasks)
		errs := together(tasks, func(at int) error {
			entries, err := ledger.Append(ctx, "tasks", []any{at})
			if err == nil {
				sizes[at] = entries[0].TreeSize
			}
			return err
		})
		asked := requests.take()
		proofs := strings.Count(fmt.Sprint(asked), "/consistency")
		if slices.Sort(sizes); errors.Join(errs...) != nil || len(asked)-proofs != tasks || proofs > len(slices.Compact(sizes)) {
			t.Errorf("found %v and %v", asked, errors.Join(errs...))
		}
	})
}

func TestAuditLogFork(t *testing.T) { // [PROOF-12] [PROOF-4] two histories extend an accepted checkpoint, and arrive together: only one is ever accepted
	parent := func(left, right [32]byte) [32]byte { return sha256.Sum256(slices.Concat([]byte{1}, left[:], right[:])) }
	common, one, two, three := [32]byte{0}, [32]byte{1}, [32]byte{2}, [32]byte{3}
	heads := []*Checkpoint{{Size: 2, Root: parent(common, one), note: &note{}}, {Size: 3, Root: parent(parent(common, two), three), note: &note{}}}
	// Each proof is true for the history that has the larger of the two trees.
	proofs := map[string]string{
		"new=2&old=1": fmt.Sprintf(`"%x"`, one), "new=3&old=1": fmt.Sprintf(`"%x","%x"`, two, three), "new=3&old=2": fmt.Sprintf(`"%x"`, three),
	}
	ledger, ctx := serve(t, func(response http.ResponseWriter, request *http.Request) {
		fmt.Fprintf(response, `{"hashes":[%s]}`, proofs[request.URL.Query().Encode()])
	}), context.Background()
	if err := ledger.accept(ctx, &Checkpoint{Size: 1, Root: common, note: &note{}}, 0, nil); err != nil {
		t.Fatal(err)
	}
	var accepted [2]int
	for range 2 {
		for at, err := range together(tasks, func(at int) error { return ledger.accept(ctx, heads[at%2], 0, nil) }) {
			if err == nil {
				accepted[at%2]++
			} else if stepOf(t, err) != "consistency" {
				t.Errorf("found %v", err)
			}
		}
	}
	if accepted != [2]int{tasks, 0} && accepted != [2]int{0, tasks} {
		t.Errorf("the two histories were accepted %v times", accepted)
	}
}

func TestAuditLogWentBack(t *testing.T) { // [PROOF-12] [PROOF-4] a read notices a ledger that has gone back to an accepted checkpoint
	node, ctx := startNode(t), context.Background()
	var old atomic.Pointer[Entry]
	var isLost atomic.Bool
	url := forge(t, node.urls[0], func(request *http.Request) {
		if parameters := request.URL.Query(); parameters.Has("new") && isLost.Load() {
			parameters.Set("new", "1000000")
			request.URL.RawQuery = parameters.Encode()
		}
	}, func(response *http.Response) {
		if response.Request.URL.Path == "/v1/receipts" {
			body := fmt.Sprintf(`{"receipts":[{"receipt":%q}]}`, old.Load().Receipt)
			response.Body = io.NopCloser(strings.NewReader(body))
			response.Header.Del("Content-Length")
		}
	})
	ledger := must(Connect(url, VKey(node.vkey)))(t)
	old.Store(must(ledger.Put(ctx, "a", nil))(t))
	must(ledger.Put(ctx, "b", nil))(t)
	read := func() (err error) {
		for _, err = range ledger.History(ctx, "a") {
			break
		}
		return err
	}
	if err := read(); err != nil {
		t.Fatalf("with a node that is only behind, found %v", err)
	}
	isLost.Store(true)
	if err := read(); stepOf(t, err) != "consistency" {
		t.Errorf("found %v", err)
	}
}

func TestAuditLogEvent(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	writer := connect(t, node)

	t.Run("replay", func(t *testing.T) { // [WRITE-10] of the upload that release 0a537a7f sends for the same call
		line := `{"key":"replayed","value":"{\"n\":1}","content_type":"application/json","metadata":{"by":"me"},"idempotency_key":"mine.0"}`
		request := must(http.NewRequest(http.MethodPost, node.urls[0]+"/v1/entries", strings.NewReader(line+"\n")))(t)
		request.Header = http.Header{"Content-Type": {"application/x-ndjson"}, "Scribe-In-Order": {"1"}}
		response := must(http.DefaultClient.Do(request))(t)
		defer response.Body.Close()
		var uploaded struct{ Index uint64 }
		var value struct{ N int }
		ledger, requests := recorded(t, node, unchanged)
		err := json.NewDecoder(response.Body).Decode(&uploaded)
		found := must(ledger.Append(ctx, "replayed", []any{map[string]int{"n": 1}}, Metadata("by", "me"), IdempotencyKey("mine")))(t)[0]
		if err = errors.Join(err, found.JSON(&value)); err != nil || value.N != 1 || found.Index != uploaded.Index || !found.Replayed {
			t.Errorf("uploaded %+v, found %+v and %v", uploaded, found, err)
		}
		if asked := requests.take(); slices.Contains(asked, "/v1/entries") {
			t.Errorf("found %v", asked)
		}
	})

	t.Run("errors", func(t *testing.T) { // [WRITE-10] [WRITE-8] [ERROR-5] they are those of an upload
		must(writer.Append(ctx, "errors", []any{"first"}, IdempotencyKey("used")))(t)
		if _, err := writer.Put(ctx, "errors", nil, IfAbsent(), IdempotencyKey("failed.0")); !hasCode(err, "condition_failed") {
			t.Fatal(err)
		}
		for _, each := range []struct {
			event, key, code string
			outcome          Outcome
		}{
			{"other", "used", "idempotency_mismatch", Unknown},
			{"other", "failed", "idempotency_mismatch", Unknown},
			{strings.Repeat("x", 9<<20), "large", "value_too_large", NotWritten},
		} {
			_, err := writer.Append(ctx, "errors", []any{each.event}, IdempotencyKey(each.key))
			refused, ok := err.(*Refused)
			if !ok || refused.Code != each.code || *refused.Operation != 0 || OutcomeOf(err) != (WriteOutcome{Outcome: each.outcome, IdempotencyKey: each.key}) {
				t.Errorf("%s: found %v and %+v", each.key, err, OutcomeOf(err))
			}
		}
	})

	t.Run("no checkpoint", func(t *testing.T) { // [WRITE-10] an event that is appended but not signed has an unknown outcome
		ledger := serve(t, func(response http.ResponseWriter, _ *http.Request) {
			response.Header().Set("Content-Type", "application/problem+json")
			response.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(response, `{"type":"urn:scribe-ledger:problem:not_published","code":"not_published","status":503,"current_index":7}`)
		})
		_, err := ledger.Append(ctx, "log", []any{"a"}, IdempotencyKey("mine"))
		if unknown, ok := err.(*OutcomeUnknown); !ok || unknown.IdempotencyKey != "mine" || OutcomeOf(err).Outcome != Unknown {
			t.Errorf("found %v", err)
		}
	})

	t.Run("dropped header", func(t *testing.T) { // [WRITE-10] an event whose metadata the headers would lose is uploaded
		ledger, _ := recorded(t, node, func(request *http.Request) { request.Header.Del("Scribe-Meta-User_id") })
		found := must(ledger.Append(ctx, "dropped", []any{"a"}, Metadata("user_id", "7")))(t)[0]
		if all := must(collect(writer.Query(ctx, Query{Prefix: "dropped"}), resultIndex))(t); found.Metadata["user_id"] != "7" || len(all) != 1 {
			t.Errorf("found %+v and %v", found, all)
		}
	})
}
