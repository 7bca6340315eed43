package scribe

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
)

// A gatewayRule responds instead of the node. It may call forward, which passes the request on.
type gatewayRule func(response http.ResponseWriter, forward func(http.ResponseWriter))

// A gateway decodes each path, as nginx does if proxy_pass has a path.
type gateway struct {
	recorder
	*httptest.Server
	// By method and path prefix.
	rules sync.Map
}

func behindGateway(t *testing.T, node *running, options ...Option) (*Ledger, *gateway) {
	found, target := &gateway{}, must(url.Parse(node.urls[0]))(t)
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(target)
		r.Out.URL.Path, r.Out.URL.RawPath = strings.ReplaceAll(r.In.URL.Path, "//", "/"), ""
	}}
	found.Server = httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		name := request.Method + " " + request.RequestURI
		found.Lock()
		found.asked = append(found.asked, name)
		found.Unlock()
		response.Header().Set("Connection", "close")
		forward := func(to http.ResponseWriter) { proxy.ServeHTTP(to, request) }
		for prefix, rule := range found.rules.Range {
			if strings.HasPrefix(name, prefix.(string)) {
				rule.(gatewayRule)(response, forward)
				return
			}
		}
		forward(response)
	}))
	t.Cleanup(found.Close)
	return must(Connect(found.URL, append(options, VKey(node.vkey))...))(t), found
}

func (g *gateway) on(prefix string, rule gatewayRule) { g.rules.Store(prefix, rule) }

// takeWrites returns the methods of the puts and uploads since its last call.
func (g *gateway) takeWrites() string {
	var methods []string
	for _, name := range g.take() {
		if strings.HasPrefix(name, "PUT") || strings.HasPrefix(name, "POST /v1/entries") {
			methods = append(methods, strings.Fields(name)[0])
		}
	}
	return strings.Join(methods, " ")
}

func rejectWith(status int, body string) gatewayRule {
	return func(response http.ResponseWriter, _ func(http.ResponseWriter)) { http.Error(response, body, status) }
}

func TestAppendBehindGateway(t *testing.T) {
	const page = "<html>Rejected</html>"
	node, ctx, event := startNode(t), context.Background(), []any{"a"}
	direct := connect(t, node)
	expectStored := func(t *testing.T, key string, indexes ...uint64) {
		t.Helper()
		found := must(direct.Versions(ctx, key))(t).Indexes
		if slices.Reverse(found); !slices.Equal(found, indexes) {
			t.Errorf("%q: expected the versions %v, found %v", key, indexes, found)
		}
	}

	t.Run("decoded paths", func(t *testing.T) { // [WRITE-10] an event reaches its key in one put, and other calls keep their paths
		ledger, gateway := behindGateway(t, node)
		for _, key := range []string{"/orders", "audit/app", "a/../b", "..", "\xfb\xff/", strings.Repeat("k", 1024)} {
			expectStored(t, key, must(ledger.Append(ctx, key, event))(t)[0].Index)
			if writes := gateway.takeWrites(); writes != "PUT" {
				t.Errorf("%q: found %s", key, writes)
			}
		}
		expectStored(t, "orders")
		must(ledger.Put(ctx, "a b", nil))(t)
		if asked := gateway.take(); !slices.Equal(asked, []string{"PUT /v1/keys/a%20b?wait=published"}) {
			t.Errorf("found %v", asked)
		}
	})

	t.Run("rejected put", func(t *testing.T) { // [WRITE-10] after a gateway's 4xx status, the event is uploaded under the same idempotency key
		ledger, gateway := behindGateway(t, node, Deadline(0))
		rules := []gatewayRule{rejectWith(403, `{"type":"about:blank","code":"forbidden"}`)}
		for _, status := range []int{400, 403, 404, 405, 414, 429} {
			rules = append(rules, rejectWith(status, page))
		}
		var written []uint64
		for number, rule := range rules {
			gateway.on("PUT", rule)
			key := IdempotencyKey(fmt.Sprint("call-", number))
			found := must(ledger.Append(ctx, "rejected/app", event, key))(t)[0]
			again := must(direct.Append(ctx, "rejected/app", event, key))(t)[0]
			if writes := gateway.takeWrites(); writes != "PUT POST" || found.Replayed || again.Index != found.Index {
				t.Errorf("rule %d: found %s, %+v and %+v", number, writes, found, again)
			}
			written = append(written, found.Index)
		}
		expectStored(t, "rejected/app", written...)
	})

	t.Run("forwarded put", func(t *testing.T) { // [WRITE-10] [FRESH-2] the upload replays it, even if the client has seen later entries since
		ledger, gateway := behindGateway(t, node)
		gateway.on("PUT", func(response http.ResponseWriter, forward func(http.ResponseWriter)) {
			forward(httptest.NewRecorder())
			if _, err := ledger.Checkpoint(ctx); err != nil {
				t.Error(err)
			}
			http.Error(response, page, http.StatusForbidden)
		})
		expectStored(t, "forwarded/app", must(ledger.Append(ctx, "forwarded/app", event))(t)[0].Index)
	})

	t.Run("failed upload", func(t *testing.T) { // [WRITE-10] [ERROR-5] the outcome is unknown if the put may have been forwarded; a node's rejection is final
		ledger, gateway := behindGateway(t, node, Deadline(0))
		byNode := rejectWith(403, `{"type":"urn:scribe-ledger:problem:forbidden","code":"forbidden"}`)
		gateway.on("POST /v1/entries", byNode)
		for _, each := range []struct {
			rule    gatewayRule
			writes  string
			outcome Outcome
		}{{rejectWith(403, page), "PUT POST", Unknown}, {rejectWith(413, page), "PUT POST", NotWritten}, {byNode, "PUT", NotWritten}} {
			gateway.on("PUT", each.rule)
			_, err := ledger.Append(ctx, "failed/app", event)
			refused, ok := err.(*Refused)
			if writes := gateway.takeWrites(); !ok || refused.Code != "forbidden" || OutcomeOf(err).Outcome != each.outcome || writes != each.writes {
				t.Errorf("expected %s after %s, found %v, %s after %s", each.outcome, each.writes, err, OutcomeOf(err).Outcome, writes)
			}
		}
	})

	t.Run("unreachable upload", func(t *testing.T) { // [WRITE-10] [RETRY-3] Unreachable would say that a put which may have been forwarded wrote nothing
		ledger, gateway := behindGateway(t, node, Deadline(0))
		gateway.on("PUT", func(response http.ResponseWriter, _ func(http.ResponseWriter)) {
			gateway.Listener.Close()
			http.Error(response, page, http.StatusForbidden)
		})
		_, err := ledger.Append(ctx, "unreachable/app", event, IdempotencyKey("mine"))
		if unknown, ok := err.(*OutcomeUnknown); !ok || unknown.IdempotencyKey != "mine" || !errors.As(unknown.Last, new(*Unreachable)) {
			t.Errorf("found %v", err)
		}
	})

	t.Run("erased event", func(t *testing.T) { // [WRITE-10] [ERASE-4] the request for an event that was erased before its receipt reaches its key
		ledger, gateway := behindGateway(t, node)
		gateway.on("POST /v1/receipts", func(response http.ResponseWriter, forward func(http.ResponseWriter)) {
			if _, err := direct.Erase(ctx, Order{Key: "erased/app"}); err != nil {
				t.Error(err)
			}
			forward(response)
		})
		_, err := ledger.Append(ctx, "erased/app", []any{"a", "b"})
		if erased := asErased(err); erased == nil || erased.Version.Key != "erased/app" || OutcomeOf(err).Outcome != Written {
			t.Errorf("found %v", err)
		}
	})
}
