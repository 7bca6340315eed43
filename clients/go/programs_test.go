package scribe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"type":"urn:scribe-ledger:problem:%s","code":%q}`, code, code)
}

func TestInPrograms(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	ledger := connect(t, node)
	defer ledger.Close()
	old := must(ledger.Put(ctx, "old", []byte("1")))(t)

	t.Run("transaction", func(t *testing.T) { // [WRITE-6] [FRESH-2] all or nothing, verified; the same key appends once
		transaction := ledger.Transaction().Put("new", []byte{0xff}, Metadata("m", "1")).Check("none", IfAbsent()).Delete("old", IfIndex(old.Index))
		entries, again := must(transaction.Commit(ctx, IdempotencyKey("t")))(t), must(transaction.Commit(ctx, IdempotencyKey("t")))(t)
		if len(entries) != 2 || entries[0].Metadata["m"] != "1" || entries[1].Kind != KindDelete || entries[0].Replayed ||
			!again[0].Replayed || again[1].Index != entries[1].Index {
			t.Errorf("found %v, then %v", entries, again)
		}
		var refused *Refused
		if _, err := transaction.Commit(ctx); !errors.As(err, &refused) || refused.Operation == nil || *refused.Operation != 2 {
			t.Errorf("found %v", err)
		}
		large := ledger.Transaction()
		for number := range operationsMax {
			large.Put(fmt.Sprint("large/", number), nil)
		}
		if entries := must(large.Commit(ctx))(t); len(entries) != operationsMax {
			t.Errorf("found %d entries", len(entries))
		}
	})

	t.Run("options", func(t *testing.T) { // [LIFE-3] none is dropped
		write := Write{Key: "new"}
		IfAbsent()(&write)
		var errs []error
		for _, err := range ledger.PutMany(ctx, slices.Values([]Write{write})) {
			errs = append(errs, err)
		}
		_, inOperation := ledger.Transaction().Put("a", nil, Archived()).Commit(ctx)
		_, inCommit := ledger.Transaction().Put("a", nil).Commit(ctx, IfAbsent())
		for _, err := range []error{errs[0], inOperation, inCommit} {
			if !errors.As(err, new(*InvalidArgument)) {
				t.Errorf("found %v", err)
			}
		}
		if _, err := ledger.Unverified().Put(ctx, "a", nil, Archived()); !hasCode(err, "not_supported") {
			t.Errorf("found %v", err)
		}
	})

	t.Run("cancel", func(t *testing.T) { // [LIFE-1] also while another call compares a checkpoint
		client := connect(t, node)
		client.turn <- struct{}{}
		ended, cancel := context.WithCancel(ctx)
		cancel()
		if _, err := client.Verify(ended, "old", old.Value, old.Receipt); !errors.Is(err, context.Canceled) {
			t.Errorf("found %v", err)
		}
	})

	t.Run("later formats", func(t *testing.T) { // [ERROR-4] a later version line is no forgery; a later leaf counts only if it is proved
		_, err := ledger.Verify(ctx, "old", old.Value, strings.Replace(old.Receipt, "@v1", "@v2", 1))
		if !errors.As(err, new(*NeedsNewerVersion)) || !strings.Contains(err.Error(), "needs a newer version") {
			t.Errorf("found %v", err)
		}
		at := strings.Index(old.Receipt, "extra ") + 10
		_, err = ledger.Verify(ctx, "old", old.Value, old.Receipt[:at]+"C"+old.Receipt[at+1:])
		if errors.As(err, new(*NeedsNewerVersion)) || stepOf(t, err) != "inclusion" {
			t.Errorf("found %v", err)
		}
	})

	t.Run("behind", func(t *testing.T) {
		code := "unauthorized"
		behind := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { refuse(w, 400, code) }))
		defer behind.Close()
		// [RETRY-6] A node that does not know a token does not decide alone.
		must(must(Connect(behind.URL, Nodes(node.urls[0]), VKey(node.vkey)))(t).Get(ctx, "new"))(t)

		// [PROOF-4] One node with fewer entries is behind. If all have fewer, the ledger lost entries.
		code = "future"
		down := httptest.NewServer(nil)
		down.Close()
		for other, isAlarm := range map[string]bool{down.URL: false, behind.URL: true} {
			client := must(Connect(behind.URL, Nodes(other), VKey(node.vkey)))(t)
			client.pinned.Store(ledger.pinned.Load())
			_, err := client.Verify(ctx, "old", old.Value, old.Receipt)
			if errors.As(err, new(*VerificationFailed)) != isAlarm || errors.As(err, new(*Unreachable)) == isAlarm {
				t.Errorf("found %v", err)
			}
		}
	})
}

func TestBalancer(t *testing.T) { // [RETRY-5] [LIFE-4] the first connection leads to a node that is cut off; the token is a line of a file
	var once sync.Once
	var first string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if once.Do(func() { first = r.RemoteAddr }); r.RemoteAddr == first {
			refuse(w, 503, "unavailable")
			return
		}
		w.Header().Set("Scribe-Index", "1")
		io.WriteString(w, r.Header.Get("Authorization"))
	}))
	defer server.Close()
	token := "scribe_" + strings.Repeat("a", 38)
	ledger := must(Connect(server.URL, VKey("example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"), Token(token+"\n")))(t)
	if found := must(ledger.Unverified().Get(context.Background(), "a"))(t); string(found.Value) != "Bearer "+token {
		t.Errorf("found %q", found.Value)
	}
}

func TestBundlePath(t *testing.T) { // [READ-11]
	if found := bundlePath(1_234_067*256, 1_234_067*256+9); found != "/tile/entries/x001/x234/067.p/9" {
		t.Errorf("found %s", found)
	}
}
