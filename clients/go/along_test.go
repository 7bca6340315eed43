package scribe

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

func TestOneRequest(t *testing.T) { // [PROOF-10] also when the pin moves; a node that sends no proof is asked for receipt and consistency proof
	node, ctx := startNode(t), context.Background()
	other := connect(t, node)
	for omitsProof, expected := range map[bool]int32{false: 1, true: 3} {
		var requests atomic.Int32
		ledger := must(Connect(forge(t, node.urls[0], func(request *http.Request) {
			if requests.Add(1); omitsProof {
				request.Header.Del("Scribe-Prove")
			}
		}, func(*http.Response) {}), VKey(node.vkey)))(t)
		must(ledger.Put(ctx, "a", []byte("1"), ContentType("a/b")))(t)
		for name, call := range map[string]func(){
			"put":         func() { must(ledger.Put(ctx, "b", []byte("2")))(t) },
			"delete":      func() { must(ledger.Delete(ctx, "b"))(t) },
			"transaction": func() { must(ledger.Transaction().Put("b", nil).Put("c", nil).Commit(ctx))(t) },
			"get": func() {
				if found := must(ledger.Get(ctx, "a"))(t); string(found.Value) != "1" || found.ContentType != "a/b" {
					t.Errorf("found %+v", found)
				}
			},
		} {
			moved := must(other.Put(ctx, "other", nil))(t)
			requests.Store(0)
			if call(); requests.Load() != expected || ledger.pinned.Load().Size < moved.TreeSize {
				t.Errorf("%s: expected %d requests and a new pin, found %d", name, expected, requests.Load())
			}
		}
	}
}

func TestForgedProofInResponse(t *testing.T) { // [PROOF-10] [PROOF-4]
	node, ctx, firstHash := startNode(t), context.Background(), regexp.MustCompile(`"hashes":\["\w{64}`)
	ledger := must(Connect(forge(t, node.urls[0], func(*http.Request) {}, func(response *http.Response) {
		if strings.HasPrefix(response.Request.URL.Path, "/v1/keys/") {
			replaceBody(&response.Body, response.Header, &response.ContentLength, func(text string) string {
				return firstHash.ReplaceAllString(text, `"hashes":["`+strings.Repeat("0", 64))
			})
		}
	}), VKey(node.vkey)))(t)
	must(ledger.Put(ctx, "a", nil))(t)
	_, put := ledger.Put(ctx, "a", nil)
	_, get := ledger.Get(ctx, "a")
	if stepOf(t, put) != "consistency" || stepOf(t, get) != "consistency" {
		t.Errorf("found %v and %v", put, get)
	}
}

func TestSendAhead(t *testing.T) { // [WRITE-7] [WRITE-4] only if it is asked for, and in order
	node, ctx := startNode(t), context.Background()
	ledger := connect(t, node)
	var writes []Write
	for at := range 2_100 {
		writes = append(writes, Write{Key: "k", Value: []byte(strconv.Itoa(at))})
	}
	for newest, options := range map[string][]ManyOption{"999": nil, "1999": {SendAhead()}} {
		var indexes []uint64
		for entry, err := range ledger.PutMany(ctx, slices.Values(writes), options...) {
			if indexes = append(indexes, must(entry, err)(t).Index); len(indexes) == 1 {
				if found := must(ledger.Unverified().Get(ctx, "k"))(t); string(found.Value) != newest {
					t.Errorf("expected the value %s at the first result, found %s", newest, found.Value)
				}
			}
		}
		if len(indexes) != len(writes) || !slices.IsSorted(indexes) {
			t.Errorf("found %d results, or another order", len(indexes))
		}
	}
}
