package scribe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// forge starts a server that passes requests on to the node, and changes requests and answers on the way.
func forge(t *testing.T, node string, request func(*http.Request), answer func(*http.Response)) string {
	t.Helper()
	target := must(url.Parse(node))(t)
	proxy := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(target); request(r.Out) },
		FlushInterval: -1,
		ModifyResponse: func(response *http.Response) error {
			answer(response)
			return nil
		},
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL
}

// serve starts a server that is no ledger.
func serve(t *testing.T, handler http.HandlerFunc) *Ledger {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	const key = "example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"
	ledger := must(Connect(server.URL, VKey(key), Deadline(500*time.Millisecond)))(t)
	// As if it had verified a checkpoint before: writes are sent at once.
	ledger.rememberAccepted(treeID{})
	return ledger
}

func replaceBody(body *io.ReadCloser, header http.Header, length *int64, change func(string) string) {
	text, _ := io.ReadAll(*body)
	changed := change(string(text))
	*body, *length = io.NopCloser(strings.NewReader(changed)), int64(len(changed))
	header.Set("Content-Length", strconv.Itoa(len(changed)))
}

func TestForgingNode(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	honest := connect(t, node)
	old := must(honest.Put(ctx, "a", []byte("9 EUR")))(t)
	other := must(honest.Put(ctx, "b", []byte("100 EUR")))(t)
	newest := must(honest.Put(ctx, "a", []byte("100 EUR")))(t)

	keep := func(*http.Request) {}
	pass := func(*http.Response) {}
	inAnswer := func(path, from, to string) func(*http.Response) {
		return func(response *http.Response) {
			if response.Request.URL.Path == path {
				replaceBody(&response.Body, response.Header, &response.ContentLength, func(text string) string { return strings.Replace(text, from, to, 1) })
			}
		}
	}
	inRequest := func(path, from, to string) func(*http.Request) {
		return func(request *http.Request) {
			if request.URL.Path == path {
				replaceBody(&request.Body, request.Header, &request.ContentLength, func(text string) string { return strings.Replace(text, from, to, 1) })
			}
		}
	}
	index := func(entry *Entry) string { return fmt.Sprintf(`"index":%d`, entry.Index) }
	for name, forged := range map[string]struct {
		request func(*http.Request)
		answer  func(*http.Response)
		step    string
	}{
		"honest":                {keep, pass, "valid"},
		"another value":         {keep, inAnswer("/v1/keys/a", "100", "900"), "value"},                                           // [PROOF-1]
		"another key's receipt": {inRequest("/v1/receipts", `"key":"a",`+index(newest), `"key":"b",`+index(other)), pass, "key"}, // [PROOF-3]
		"an older index":        {inRequest("/v1/receipts", index(newest), index(old)), pass, "key"},                             // [PROOF-3]
		"a changed leaf":        {keep, inAnswer("/v1/receipts", "extra AQ", "extra AR"), "receipt"},
		"a changed size":        {keep, inAnswer("/v1/receipts", `\n`+strconv.FormatUint(newest.TreeSize, 10)+`\n`, `\n99\n`), "inclusion"},
		"a changed origin":      {keep, inAnswer("/v1/receipts", `\n\n`, `\n\nx`), "signature"},
	} {
		// As a node that sends no proof with the value.
		withoutProof := func(request *http.Request) { request.Header.Del("Scribe-Prove"); forged.request(request) }
		ledger := must(Connect(forge(t, node.urls[0], withoutProof, forged.answer), VKey(node.vkey)))(t)
		_, err := ledger.Get(ctx, "a")
		if found := stepOf(t, err); found != forged.step {
			t.Errorf("%s: expected step %s, found %v", name, forged.step, err)
		}
		var failure *VerificationFailed
		if errors.As(err, &failure) && (len(failure.Evidence) != 1 || !strings.HasPrefix(failure.Evidence[0], "c2sp.org/")) {
			t.Errorf("%s: evidence is %q", name, failure.Evidence)
		}
	}

	// [PROOF-6] A node that hides the newest version is not noticed: the older one is in the ledger, and no more is said.
	hiding := must(Connect(forge(t, node.urls[0], func(request *http.Request) {
		if request.URL.Path == "/v1/keys/a" {
			request.URL.RawQuery = "index=" + strconv.FormatUint(old.Index, 10)
		}
	}, pass), VKey(node.vkey)))(t)
	if found := must(hiding.Get(ctx, "a"))(t); found.Index != old.Index {
		t.Errorf("found %+v", found)
	}

	// [PROOF-5] What is in the ledger is not what was sent.
	for name, change := range map[string]func(*http.Request){
		"value":        inRequest("/v1/keys/c", "1", "2"),
		"content type": func(r *http.Request) { r.Header.Set("Content-Type", "text/html") },
		"metadata":     func(r *http.Request) { r.Header.Set("Scribe-Meta-Unit", "lb") },
		"condition":    func(r *http.Request) { r.Header.Del("If-None-Match") },
	} {
		changePut := func(r *http.Request) {
			if r.Method == http.MethodPut {
				change(r)
			}
		}
		ledger := must(Connect(forge(t, node.urls[0], changePut, pass), VKey(node.vkey)))(t)
		_, err := ledger.Put(ctx, "c", []byte("1"), ContentType("text/plain"), Metadata("unit", "kg"), IfAbsent())
		if stepOf(t, err) != "sent" {
			t.Errorf("%s: found %v", name, err)
		}
		must(honest.Delete(ctx, "c"))(t)
	}

	// An answer that is cut off: a write is sent again, and is there once.
	for _, cut := range []int64{0, 1, 100, 250} { // [WRITE-2] [WRITE-4] [RETRY-1]
		var broken atomic.Bool
		ledger := must(Connect(forge(t, node.urls[0], keep, func(response *http.Response) {
			if response.Request.URL.Path == "/v1/entries" && broken.CompareAndSwap(false, true) {
				response.Body = io.NopCloser(io.LimitReader(response.Body, cut))
			}
		}), VKey(node.vkey)))(t)
		key := fmt.Sprintf("cut/%d", cut)
		writes := func(yield func(Write) bool) {
			for at := 0; at < 10 && yield(Write{Key: key, Value: []byte{byte(at)}}); at++ {
			}
		}
		for entry, err := range ledger.PutMany(ctx, writes) {
			must(entry, err)(t)
		}
		var values []byte
		for version, err := range honest.History(ctx, key) {
			values = append(values, must(honest.Get(ctx, key, Index(must(version, err)(t).Index)))(t).Value...)
		}
		if !bytes.Equal(values, []byte{9, 8, 7, 6, 5, 4, 3, 2, 1, 0}) {
			t.Errorf("cut at %d: found %v", cut, values)
		}
	}
}

func TestOrderOfMany(t *testing.T) { // [WRITE-4] a line that was refused does not replace a later one of its key
	node, ctx, attempts := startNode(t), context.Background(), 0
	url := forge(t, node.urls[0], func(request *http.Request) {
		if request.URL.Path == "/v1/entries" {
			if attempts++; attempts == 1 {
				replaceBody(&request.Body, request.Header, &request.ContentLength, func(text string) string {
					return strings.Join(strings.SplitAfter(text, "\n")[2:], "")
				})
			}
		}
	}, func(response *http.Response) {
		if response.Request.URL.Path == "/v1/entries" && attempts == 1 {
			text, _ := io.ReadAll(response.Body)
			refusal := `"error":{"type":"urn:scribe-ledger:problem:unavailable","code":"unavailable","status":503}}` + "\n"
			answer := `{"line":1,` + refusal + `{"line":2,` + refusal + strings.Replace(string(text), `"line":1`, `"line":3`, 1)
			response.Body, response.ContentLength = io.NopCloser(strings.NewReader(answer)), int64(len(answer))
			response.Header.Del("Content-Length")
		}
	})
	ledger := must(Connect(url, VKey(node.vkey)))(t)
	var found []string
	for entry, err := range ledger.PutMany(ctx, slices.Values([]Write{{Key: "a", Value: []byte("old")}, {Key: "b"}, {Key: "a", Value: []byte("new")}})) {
		if refused, ok := errors.AsType[*Refused](err); ok {
			found = append(found, refused.Code)
		} else {
			found = append(found, string(must(entry, err)(t).Value))
		}
	}
	if newest := must(ledger.Get(ctx, "a"))(t); !slices.Equal(found, []string{"unavailable", "", "new"}) || string(newest.Value) != "new" {
		t.Errorf("found %q, the newest is %q", found, newest.Value)
	}
}

func TestOrderAfterLostRefusal(t *testing.T) { // [WRITE-4] the node refuses a line, appends the others, and its response is lost
	node, ctx, attempts := startNode(t), context.Background(), 0
	url := forge(t, node.urls[0], func(request *http.Request) {
		if request.URL.Path == "/v1/entries" {
			if attempts++; attempts == 1 {
				replaceBody(&request.Body, request.Header, &request.ContentLength, func(text string) string {
					return strings.SplitAfterN(text, "\n", 2)[1]
				})
			}
		}
	}, func(response *http.Response) {
		if response.Request.URL.Path == "/v1/entries" && attempts == 1 {
			replaceBody(&response.Body, response.Header, &response.ContentLength, func(string) string { return "" })
		}
	})
	ledger := must(Connect(url, VKey(node.vkey)))(t)
	var last *Entry
	for entry, err := range ledger.PutMany(ctx, slices.Values([]Write{{Key: "a", Value: []byte("old")}, {Key: "b"}, {Key: "a", Value: []byte("new")}})) {
		last = must(entry, err)(t)
	}
	if newest := must(ledger.Get(ctx, "a"))(t); newest.Index != last.Index || string(newest.Value) != "new" {
		t.Errorf("the newest is %q", newest.Value)
	}
}

func TestCompleteHistory(t *testing.T) { // [READ-12] also where the first answer begins inside a transaction
	node, ctx := startNode(t), context.Background()
	ledger := must(Connect(node.urls[0], VKey(node.vkey)))(t)
	var written []uint64
	for range 2 {
		transaction := ledger.Transaction().Put("beside", nil)
		for range 520 {
			transaction.Put("long", nil)
		}
		for _, entry := range must(transaction.Commit(ctx))(t)[1:] {
			written = append(written, entry.Index)
		}
	}
	slices.Reverse(written)
	if found := must(ledger.Versions(ctx, "long"))(t); !slices.Equal(found.Indexes, written) || len(found.Answers) != 2 {
		t.Errorf("found %d versions in %d answers", len(found.Indexes), len(found.Answers))
	}
}

func TestUploadEnds(t *testing.T) { // [WRITE-4] a code that ends the upload: what has no result was not sent
	ledger := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"line":1,"error":{"type":"urn:scribe-ledger:problem:disk_full","code":"disk_full","status":507}}
{"line":2,"index":5}
{"done":true,"lines":2,"failed":1}
`)
	})
	var part []*line
	for _, key := range []string{"a", "b", "c", "d"} {
		part = append(part, newLine(Write{Key: key}))
	}
	goOn, found := ledger.upload(context.Background(), part), ""
	for _, line := range part {
		found += fmt.Sprint(errors.As(line.err, new(*Refused)), line.appended != nil, " ")
	}
	if goOn || found != "true false false true true false false false " {
		t.Errorf("found %s", found)
	}
}

func TestFork(t *testing.T) { // [PROOF-4] two ledgers signed by one key
	node, ctx := startNode(t), context.Background()
	// Before the first checkpoint: later a node refuses keys without their data.
	keys := t.TempDir()
	for _, name := range must(filepath.Glob(node.keys + "/*"))(t) {
		if info := must(os.Lstat(name))(t); info.Mode().IsRegular() {
			copied := os.WriteFile(filepath.Join(keys, filepath.Base(name)), must(os.ReadFile(name))(t), 0o600)
			if copied != nil {
				t.Fatal(copied)
			}
		}
	}
	pin := filepath.Join(t.TempDir(), "pin")
	ledger := connect(t, node, Pin(pin))
	must(ledger.Put(ctx, "a", []byte("1")))(t)
	before := must(os.ReadFile(pin))(t)
	fork := startNode(t, "--key-dir", keys)
	if fork.vkey != node.vkey {
		t.Fatalf("the fork has key %s", fork.vkey)
	}
	forked := must(Connect(fork.urls[0], VKey(node.vkey), Pin(pin)))(t)
	for _, key := range []string{"a", "b", "c"} {
		_, err := forked.Put(ctx, key, []byte("2"))
		var failure *VerificationFailed
		if stepOf(t, err) != "consistency" || !errors.As(err, &failure) || len(failure.Evidence) != 2 || failure.Evidence[0] != string(before) {
			t.Errorf("found %+v", err)
		}
	}
	if after := must(os.ReadFile(pin))(t); !bytes.Equal(before, after) {
		t.Error("the remembered checkpoint was replaced")
	}
}

func TestRefusals(t *testing.T) {
	ctx := context.Background()
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status); io.WriteString(w, body) }
	}
	problem := func(status int, code string) http.HandlerFunc {
		detail := `a\u001b[31mb` + strings.Repeat("x", 5000)
		return answer(status, fmt.Sprintf(`{"type":"urn:scribe-ledger:problem:%s","code":%q,"detail":"%s"}`, code, code, detail))
	}
	var refused *Refused
	var unknown *OutcomeUnknown

	_, err := serve(t, problem(404, "no_such_path")).Get(ctx, "a") // [READ-2]
	if !errors.As(err, &refused) || refused.Code != "no_such_path" || errors.Is(err, ErrNotFound) {
		t.Errorf("found %v", err)
	}
	if !strings.Contains(err.Error(), `a\u{1b}[31mb`) || len([]rune(refused.Detail)) != 1000 { // [ERROR-3]
		t.Errorf("found %q", err)
	}
	_, err = serve(t, answer(404, "no such page")).Get(ctx, "a") // [READ-2] another web server
	if !errors.As(err, &refused) || refused.Code != "status_404" || errors.Is(err, ErrNotFound) {
		t.Errorf("found %v", err)
	}
	ledger := serve(t, answer(502, "<html>")) // [RETRY-3] a proxy that may have passed the write on
	if _, err = ledger.Get(ctx, "a"); !errors.As(err, &refused) || refused.Status != 502 {
		t.Errorf("found %v", err)
	}
	_, err = ledger.Put(ctx, "a", nil, IdempotencyKey("mine"))
	if !errors.As(err, &unknown) || unknown.IdempotencyKey != "mine" || errors.As(err, new(*Refused)) {
		t.Errorf("found %v", err)
	}
	for _, err := range ledger.PutMany(ctx, slices.Values([]Write{{Key: "a", IdempotencyKey: "1"}, {Key: "b", IdempotencyKey: "2"}})) {
		if !errors.As(err, &unknown) {
			t.Errorf("found %v", err)
		}
	}
	attempts := 0
	_, err = serve(t, func(w http.ResponseWriter, r *http.Request) { // [RETRY-3] settled by a later refusal for good
		if attempts++; attempts == 1 {
			answer(502, "")(w, r)
			return
		}
		problem(412, "condition_failed")(w, r)
	}).Put(ctx, "a", nil)
	if !errors.As(err, &refused) || refused.Code != "condition_failed" || attempts != 2 {
		t.Errorf("found %v after %d attempts", err, attempts)
	}
	_, err = serve(t, answer(201, "hello")).Put(ctx, "a", nil) // [ERROR-1] the write was done, its index is unknown
	if !errors.As(err, &unknown) {
		t.Errorf("found %v", err)
	}
	_, err = serve(t, answer(200, "hello")).Checkpoint(ctx) // [ERROR-1] not this API
	if !errors.As(err, new(*UnexpectedAnswer)) {
		t.Errorf("found %v", err)
	}
	_, err = serve(t, answer(200, strings.Repeat("x", noteLengthMax+1))).Checkpoint(ctx) // [LIMIT-2]
	if !errors.As(err, new(*UnexpectedAnswer)) {
		t.Errorf("found %v", err)
	}
}

func TestUnreachable(t *testing.T) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	closed := "http://" + listener.Addr().String()
	listener.Close()
	key := "example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"

	t.Run("deadline", func(t *testing.T) { // [RETRY-1] [ERROR-1] nothing was done, after pauses until the deadline
		t.Parallel()
		begin := time.Now()
		_, err := must(Connect(closed, VKey(key), Deadline(time.Second)))(t).Put(context.Background(), "a", nil)
		if taken := time.Since(begin); !errors.As(err, new(*Unreachable)) || taken < 500*time.Millisecond || taken > 2*time.Second {
			t.Errorf("found %v after %s", err, taken)
		}
	})
	t.Run("next node", func(t *testing.T) { // [RETRY-1] the next node is asked at once
		t.Parallel()
		node := startNode(t)
		ledger := must(Connect(closed, Nodes(closed, node.urls[0]), VKey(node.vkey), Deadline(50*time.Millisecond)))(t)
		must(ledger.Put(context.Background(), "a", nil))(t)
	})
	t.Run("silence", func(t *testing.T) { // [RETRY-2] 12 s for the answer to begin
		t.Parallel()
		silent := must(net.Listen("tcp", "127.0.0.1:0"))(t)
		defer silent.Close()
		begin := time.Now()
		_, err := must(Connect("http://"+silent.Addr().String(), VKey(key), Deadline(0)))(t).Unverified().Put(context.Background(), "a", nil)
		if taken := time.Since(begin); !errors.As(err, new(*OutcomeUnknown)) || taken < 12*time.Second || taken > 15*time.Second {
			t.Errorf("found %v after %s", err, taken)
		}
	})
	t.Run("retry after", func(t *testing.T) { // [RETRY-1] a pause as the node asks
		t.Parallel()
		var asked []time.Time
		ledger := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			asked = append(asked, time.Now())
			w.WriteHeader(429)
			io.WriteString(w, `{"type":"urn:scribe-ledger:problem:rate_limited","code":"rate_limited","retry_after_ms":400}`)
		})
		_, err := ledger.Get(context.Background(), "a")
		if !errors.As(err, new(*Refused)) || len(asked) != 2 || asked[1].Sub(asked[0]) < 400*time.Millisecond {
			t.Errorf("found %v, asked at %v", err, asked)
		}
	})
}

func TestArguments(t *testing.T) { // [ERROR-1] [TRUST-1] [TRUST-3] [TRUST-4] refused before a request is sent
	const key = "example.com/ledger+3481d542+AYqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c"
	token := "scribe_" + strings.Repeat("a", 38)
	for name, options := range map[string][]Option{
		"no trust": nil, "two": {VKey(key), FirstUse("file")}, "empty": {VKey("")},
		"a cosigner's key": {VKey("example.com/ledger+80cc0cb7+BIqI4910CfGV/VLbLTy6XXLKZwm/HZQSG/N0iAG0D29c")},
		"no URL":           {VKey(key), Nodes("127.0.0.1:8001")}, "a token in the open": {VKey(key), Nodes("http://192.0.2.1"), Token(token)},
		"a bad token": {VKey(key), Token("scribe_x\n")}, "another fragment": {VKey(key), Nodes("https://" + token + "@host/#ca=12")},
		"a query": {VKey(key), Nodes("https://host/?token=" + token)}, "a password": {VKey(key), Nodes("https://a:b@host")},
	} {
		_, err := Connect("http://127.0.0.1:1", options...)
		if !errors.As(err, new(*InvalidArgument)) || strings.Contains(err.Error(), token) {
			t.Errorf("%s: found %v", name, err)
		}
		if name == "no trust" && !strings.Contains(err.Error(), "public key") {
			t.Errorf("the error does not say where to get a key: %v", err)
		}
	}
	ledger := must(Connect("http://127.0.0.1:1", VKey(key+"\n")))(t)
	for name, options := range map[string][]WriteOption{
		"content type": {ContentType("a\nb")}, "name": {Metadata("A", "b")}, "value": {Metadata("a", " b")},
		"conditions": {IfAbsent(), IfIndex(1)}, "idempotency key": {IdempotencyKey("a b")},
	} {
		if _, err := ledger.Put(context.Background(), "a", nil, options...); !errors.As(err, new(*InvalidArgument)) {
			t.Errorf("%s: found %v", name, err)
		}
	}
	if _, err := ledger.Get(context.Background(), strings.Repeat("a", 1025)); !errors.As(err, new(*InvalidArgument)) {
		t.Errorf("found %v", err)
	}
}

func TestWatchIsCut(t *testing.T) { // [READ-4] cut at every byte, then repeated from the start or from the next entry
	var events []string
	for at := range 4 {
		entry := "id: %d-ab\nevent: entry\ndata: {\"index\":%d,\"kind\":\"put\",\ndata: \"key\":\"a\",\"value\":\"%d\"}\n\n"
		events = append(events, ": silence\n\n"+fmt.Sprintf(entry, at*2, at*2, at))
		events = append(events, fmt.Sprintf("id: %d-cd\r\nevent: progress\r\ndata: {\"index\":%d}\r\n\r\n", at*2+1, at*2+1))
	}
	whole := strings.Join(events, "")
	for cut := range len(whole) {
		stream, found := &eventStream{end: 99}, ""
		read := func(text string) error {
			response := &http.Response{Body: io.NopCloser(strings.NewReader(text))}
			return stream.read(response, func(entry *Listed) bool { found += string(entry.Value); return true })
		}
		err := errors.Join(read(whole[:cut]), read(strings.Join(events[cut%2*int(stream.next):], "")))
		if found != "0123" || stream.lastID != "7-cd" || !errors.Is(err, errLost) {
			t.Fatalf("cut at %d: found %q, %+v, %v", cut, found, stream, err)
		}
	}
}

func TestLargeNumbers(t *testing.T) { // [LIMIT-1] numbers above 2^53 are exact
	entry := &Listed{}
	if err := entry.UnmarshalJSON([]byte(`{"index":9007199254740993}`)); err != nil || entry.Index != 1<<53+1 {
		t.Errorf("found %d, %v", entry.Index, err)
	}
}

func TestEndlessLine(t *testing.T) { // [LIMIT-2] a line of a stream ends at 48 MiB
	ledger := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		for piece := bytes.Repeat([]byte("x"), 1<<20); ; {
			if _, err := w.Write(piece); err != nil {
				return
			}
		}
	})
	for _, err := range ledger.Watch(context.Background(), FromIndex(0)) {
		if !errors.As(err, new(*UnexpectedAnswer)) {
			t.Errorf("found %v", err)
		}
	}
}
