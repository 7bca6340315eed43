package scribe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

func errorOf[T any](_ T, err error) error { return err }

func firstOf[T any](results iter.Seq2[T, error]) (none T, _ error) {
	for result, err := range results {
		return result, err
	}
	return none, nil
}

// scriptedTransport fails the next request for each path in `replies`. The path "" stands for any, and the status 0 for no node.
type scriptedTransport struct {
	node    http.RoundTripper
	replies sync.Map
}

type scriptedReply struct {
	status     int
	code, more string
}

func (s *scriptedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	for _, path := range []string{request.URL.Path, ""} {
		if found, ok := s.replies.LoadAndDelete(path); ok {
			reply := found.(scriptedReply)
			if reply.status == 0 {
				return nil, errors.New("down")
			}
			body := fmt.Sprintf(`{"type":"urn:scribe-ledger:problem:","code":%q%s}`, reply.code, reply.more)
			return &http.Response{StatusCode: reply.status, Body: io.NopCloser(strings.NewReader(body))}, nil
		}
	}
	return s.node.RoundTrip(request)
}

func TestWritesAndWatches(t *testing.T) {
	node, file := startNode(t), filepath.Join(t.TempDir(), "ledger.vkey")
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	must(0, os.WriteFile(file, []byte(node.vkey+"\r\n"), 0o600))(t)
	ledger := must(Connect(node.urls[0], VKey(file), Deadline(1)))(t)
	script := &scriptedTransport{node: ledger.client.nodes[0].http.Transport}
	ledger.client.nodes[0].http.Transport = script
	writes := []func(string, WriteOption) error{
		func(key string, o WriteOption) error { return errorOf(ledger.Put(ctx, key, nil, o)) },
		func(key string, o WriteOption) error { return errorOf(ledger.PutJSON(ctx, key, 1, o)) },
		func(key string, o WriteOption) error { return errorOf(ledger.Delete(ctx, key, o)) },
		func(key string, o WriteOption) error { return errorOf(ledger.Unverified().Put(ctx, key, nil, o)) },
		func(key string, o WriteOption) error { return errorOf(ledger.Unverified().Delete(ctx, key, o)) },
		func(key string, o WriteOption) error {
			return errorOf(ledger.Transaction().Put(key, nil).Commit(ctx, o))
		},
		func(key string, o WriteOption) error {
			return errorOf(firstOf(ledger.PutMany(ctx, slices.Values([]Write{*newWrite(&Write{Key: key}, []WriteOption{o})}), nil, Progress(nil))))
		},
		func(key string, o WriteOption) error { return errorOf(ledger.Append(ctx, key, []any{"e", "f"}, o)) },
	}
	last := must(ledger.Put(ctx, "k", nil))(t).Index

	t.Run("wrong arguments write nothing", func(t *testing.T) { // [WRITE-9]
		found := []error{
			errorOf(ledger.PutJSON(ctx, "k", nil)), errorOf(ledger.PutJSON(ctx, "k", (*int)(nil))), errorOf(ledger.PutJSON(ctx, "k", []byte("{}"))),
			errorOf(firstOf(ledger.PutMany(ctx, nil))), errorOf(ledger.ForgetPlanned(ctx, nil, ForgetOptions{})),
			errorOf(ledger.ConfirmOrder(ctx, "T-1", 0)), errorOf(ledger.CancelOrder(ctx, "\xff", 9)),
			errorOf(ledger.OrderErasure(ctx, ActionRetain, Order{Key: "k", Age: 90})),
		}
		for _, option := range []WriteOption{nil, ContentType("\xff"), ContentType(" a/b"), Metadata("a", "\xff"), Metadata("A", ""), IdempotencyKey("é")} {
			for _, write := range writes {
				found = append(found, write("k", option), write("", IdempotencyKey("a")))
			}
			begin := func() *Transaction { return ledger.Transaction().Put("other", nil) }
			for _, transaction := range []*Transaction{begin().Put("k", nil, option), begin().Delete("k", option), begin().Check("k", option)} {
				found = append(found, errorOf(transaction.Commit(ctx)))
			}
		}
		type embedded struct{ Name string }
		for _, value := range []any{math.NaN(), func() {}, make(chan int), errors.New("a"), struct{ name string }{"ann"}, []string{"\xff"},
			map[string]int{"\xff": 1}, map[string]any{"a": errors.New("a")}, &struct{ embedded }{embedded{"\xff"}}} {
			found = append(found, errorOf(ledger.PutJSON(ctx, "k", value)), errorOf(ledger.Append(ctx, "k", []any{"e", value})),
				errorOf(ledger.Transaction().PutJSON("k", value).Commit(ctx)))
		}
		for _, order := range []Order{{}, {AllKeys: true}, {Key: "k", OnlyIndexes: true}, {Key: "k", Indexes: []uint64{}}, {Key: "k", Reference: "\xff"}} {
			found = append(found, errorOf(ledger.Erase(ctx, order)))
		}
		for _, places := range []Places{{Keys: []string{""}}, {Prefixes: []string{"\xff/"}}, {Searches: []ForgetSearch{{Prefix: "k"}}}, {MayLack: []string{"\xff"}}} {
			found = append(found, errorOf(ledger.Forget(ctx, "T-1", places, ForgetOptions{})))
		}
		for at, err := range found {
			if _, ok := err.(*InvalidArgument); !ok || OutcomeOf(err).Outcome != NotWritten {
				t.Errorf("call %d: found %v", at, err)
			}
		}
		if entry := must(firstOf(ledger.Unverified().Entries(ctx, last+1)))(t); entry != nil {
			t.Errorf("found %+v", entry)
		}
	})
	t.Run("JSON, and a mailed receipt", func(t *testing.T) { // [WRITE-9] [PROOF-11]
		put := must(ledger.PutJSON(ctx, "j", []any{"\ufffd", time.Unix(0, 0).UTC(), struct{}{}}))(t)
		mailed := "\ufeff " + strings.ReplaceAll(strings.TrimSpace(put.Receipt), "\n", "\r\n")
		found := must(ledger.Verify(ctx, "j", []byte("[\"\ufffd\",\"1970-01-01T00:00:00Z\",{}]"), mailed))(t)
		if found.Receipt != put.Receipt || found.ContentType != "application/json" {
			t.Errorf("found %+v", found)
		}
	})
	t.Run("outcomes", func(t *testing.T) { // [ERROR-5]
		for _, row := range []struct {
			reply   scriptedReply
			key     string
			outcome Outcome
		}{
			{scriptedReply{503, "not_published", `,"current_index":7`}, "", Written},
			{scriptedReply{410, "erased", `,"index":7`}, "mine", Written},
			{scriptedReply{422, "idempotency_mismatch", `,"first_outcome":"written","current_index":7`}, "mine", NotWritten},
			{scriptedReply{422, "idempotency_mismatch", `,"first_outcome":"not_written"`}, "mine", NotWritten},
			{scriptedReply{422, "idempotency_mismatch", ""}, "mine", NotWritten},
			{scriptedReply{412, "condition_failed", `,"current_index":7`}, "mine", NotWritten},
			{scriptedReply{503, "unavailable", ""}, "mine", Unknown},
			{scriptedReply{504, "unknown_outcome", ""}, "", Unknown},
			{scriptedReply{}, "", NotWritten}, {scriptedReply{}, "mine", Unknown},
		} {
			for at, write := range writes {
				if at == len(writes)-1 && row.outcome == Written {
					row.outcome = Unknown // one event does not finish an Append
				}
				script.replies.Store("", row.reply)
				err := fmt.Errorf("wrapped: %w", errors.Join(write("k", IdempotencyKey(row.key))))
				if status := row.reply.status; status != 0 && row.outcome != Written && IsRetryable(err) != (status > 501) {
					t.Errorf("write %d, %+v: IsRetryable is %v", at, row, IsRetryable(err))
				}
				found := OutcomeOf(err)
				hasKey := row.key == "" && len(found.IdempotencyKey) == 32 || found.IdempotencyKey == "mine"
				namesFirst := at < len(writes)-1 && strings.Contains(row.reply.more, `"written"`)
				if found.Outcome != row.outcome || !hasKey || (found.Index != nil && *found.Index == 7) != (row.outcome == Written || namesFirst) {
					t.Errorf("write %d, %+v: found %+v", at, row, found)
				}
			}
		}
		_, err := ledger.Append(ctx, "log", []any{"a", make([]byte, 9<<20)})
		if _, ok := err.(*Refused); !ok || OutcomeOf(err).Outcome != Unknown {
			t.Errorf("found %v", err)
		}
	})
	t.Run("a watch of one key", func(t *testing.T) { // [READ-13] [READ-14] begins at the call, outlasts an outage, says where it stopped
		next, stop := iter.Pull2(ledger.Watch(ctx, Key("w")))
		defer stop()
		told := ledger.Unverified().Watch(ctx, Key("w"))
		must(ledger.Put(ctx, "w2", nil))(t)
		first := must(ledger.Put(ctx, "w", nil))(t).Index
		script.replies.Store("/v1/watch", scriptedReply{})
		script.replies.Store("/v1/receipts", scriptedReply{})
		if entry, err, _ := next(); err != nil || entry.Index != first || must(firstOf(told))(t).Index != first {
			t.Fatalf("found %v, %v", entry, err)
		}
		must(ledger.Put(ctx, "w", nil))(t)
		script.replies.Store("/v1/receipts", scriptedReply{403, "forbidden", ""})
		_, refused, _ := next()
		script.replies.Store("/v1/watch", scriptedReply{})
		for _, err := range []error{refused, errorOf(firstOf(ledger.Watch(ctx, FromIndex(first+1))))} {
			if index, ok := NextIndex(err); !ok || index != first+1 {
				t.Errorf("found %d, %v", index, err)
			}
		}
	})
}
