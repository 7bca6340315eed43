package scribe

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	problemLengthMax = 64 << 10
	lineLengthMax    = 48 << 20
	answerLengthMax  = 64 << 20

	// A node says within 10 s why it cannot answer.
	answerTimeout = 12 * time.Second
	bodyTimeout   = 10 * time.Second
)

// A client sends requests and verifies nothing.
type client struct {
	nodes []node
	// The node that is asked: the first one until it cannot be reached or has no leader, then the next.
	current  atomic.Uint32
	deadline time.Duration
	// How many entries the ledger has at least. Nothing older is "latest", "now" or a new write.
	known atomic.Uint64
	// The entries that the ledger's archive holds, as the last response says.
	archived atomic.Uint64
	// A token that a node refuses may have been replaced.
	hasTokenFile bool
}

// learn notes that the ledger has so many entries.
func (c *client) learn(size uint64) {
	for known := c.known.Load(); known < size && !c.known.CompareAndSwap(known, size); {
		known = c.known.Load()
	}
}

// What the code not_found means for a read.
type missing int

const (
	missingUnexpected missing = iota
	missingPossible
	// This node will have it in a moment.
	missingSoon
)

type node struct {
	url       string
	http      *http.Client
	token     tokenSource
	principal string
	// The policy names an outside witness, so checkpoints and receipts must wait for it.
	witnessed bool
}

// A call is a request that can be sent several times.
type call struct {
	method string
	// Encoded, without the query.
	path   string
	query  url.Values
	header http.Header
	body   []byte
	// How long the body of the answer may be silent.
	patience time.Duration
	missing  missing
	// Refusals that a node also gives because it is behind. The other nodes are asked, too.
	doubted []string
}

func newCall(method, path string) *call {
	return &call{method: method, path: path, query: url.Values{}, header: http.Header{}, patience: bodyTimeout,
		doubted: []string{"unauthorized", "forbidden"}}
}

func keyCall(method, key, suffix string, inBase64 bool) (*call, error) {
	if len(key) == 0 || len(key) > 1024 {
		return nil, invalid("a key has 1 to 1024 bytes, found %d", len(key))
	}
	// URLs and proxies remove these segments, even percent-encoded, and the request would reach another key.
	isRemoved := func(segment string) bool { return segment == "" || segment == "." || segment == ".." }
	if inBase64 || slices.ContainsFunc(strings.Split(strings.ReplaceAll(key, `\`, "/"), "/"), isRemoved) {
		call := newCall(method, "/v1/keys/"+base64.RawURLEncoding.EncodeToString([]byte(key))+suffix)
		call.query.Set("key_encoding", "base64url")
		return call, nil
	}
	return newCall(method, "/v1/keys/"+url.PathEscape(key)+suffix), nil
}

func jsonCall(path string, body any) (*call, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return nil, invalid("the request cannot be written as JSON: %v", err)
	}
	call := newCall(http.MethodPost, path)
	call.header.Set("Content-Type", "application/json")
	call.body = text
	return call, nil
}

// attempt sends a call once. `read` gets the answer and closes its body. After a failure the next node is asked, if that
// may do better.
func (c *client) attempt(ctx context.Context, call *call, read func(*http.Response) *failure) *failure {
	current := c.current.Load()
	at := int(current) % len(c.nodes)
	response, failed := c.nodes[at].open(ctx, call)
	if failed == nil {
		if archived, err := strconv.ParseUint(response.Header.Get("Scribe-Archived"), 10, 64); err == nil {
			c.archived.Store(archived)
		}
		failed = read(response)
	}
	if failed == nil {
		return nil
	}
	if isRead := call.header.Get("Idempotency-Key") == ""; isRead && call.missing != missingPossible && errors.Is(failed.err, ErrNotFound) {
		soon := call.missing == missingSoon
		failed = &failure{err: notMissing(failed.err), effect: effectNone, retryable: soon, elsewhere: soon}
	}
	failed.node, failed.doubted = at, hasCode(failed.err, call.doubted...)
	if len(c.nodes) == 1 {
		// The same node would show the same certificate.
		failed.retryable = failed.retryable && !errors.As(failed.err, new(*tls.CertificateVerificationError))
	}
	if (failed.elsewhere || failed.doubted) && ctx.Err() == nil {
		c.leave(current)
	}
	return failed
}

// leave moves on to the next node. Of several requests that failed here, only the first does. Later requests open new
// connections: behind a balancer, the same address then leads to another node.
func (c *client) leave(current uint32) {
	c.nodes[int(current)%len(c.nodes)].http.CloseIdleConnections()
	c.current.CompareAndSwap(current, current+1)
}

// open sends a call and returns the answer when it begins.
func (n *node) open(ctx context.Context, call *call) (*http.Response, *failure) {
	token := n.token(false)
	response, failed := n.openWith(ctx, call, token)
	if failed != nil && hasCode(failed.err, "unauthorized") {
		if newer := n.token(true); newer != token {
			return n.openWith(ctx, call, newer)
		}
	}
	return response, failed
}

func (n *node) openWith(ctx context.Context, call *call, token string) (*http.Response, *failure) {
	ctx, cancel := context.WithCancelCause(ctx)
	timeout := answerTimeout + time.Duration(len(call.body)>>10)*time.Second/1024
	timer := time.AfterFunc(timeout, func() { cancel(errSilent) })
	stop := func() { timer.Stop(); cancel(nil) }

	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	target := n.url + call.path
	if len(call.query) > 0 {
		target += "?" + call.query.Encode()
	}
	request, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), call.method, target, bytes.NewReader(call.body))
	if err != nil {
		stop()
		return nil, &failure{err: invalid("the request cannot be sent: %v", err), effect: effectNone}
	}
	request.Header = call.header.Clone()
	request.Header.Set("User-Agent", "scribe-go")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if n.principal != "" {
		request.Header.Set("Scribe-Principal", n.principal)
	}
	if n.witnessed {
		request.Header.Set("Scribe-Witnessed", "1")
	}
	response, err := n.http.Do(request)
	if err != nil {
		failed := transportFailure(ctx, err, connected.Load())
		stop()
		return nil, failed
	}
	timer.Stop()
	response.Body = &patientBody{response.Body, ctx, timer, call.patience, stop}
	if response.StatusCode/100 == 2 {
		return response, nil
	}
	defer response.Body.Close()
	if response.StatusCode < 400 {
		return nil, &failure{err: unexpected("status %s", response.Status), effect: effectUnknown}
	}
	return nil, readProblem(response).failure()
}

func transportFailure(ctx context.Context, err error, connected bool) *failure {
	failed := &failure{effect: effectNone, retryable: true, elsewhere: true, silent: context.Cause(ctx) == errSilent}
	if connected {
		failed.effect = effectUnknown
	}
	// The URL in the error's text would only repeat what the program knows.
	if inURL, ok := errors.AsType[*url.Error](err); ok {
		err = inURL.Err
	}
	if failed.silent {
		err = errSilent
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = fmt.Errorf("%w; hint: connect with the whole line of `scribe access add NAME --url`, it names the ledger's own CA", err)
	}
	failed.err = &Unreachable{Err: err}
	return failed
}

// lostConnection is the failure of an answer that had begun.
func lostConnection(err error) *failure {
	return &failure{err: &Unreachable{Err: err}, effect: effectUnknown, retryable: true, elsewhere: true, silent: err == errSilent}
}

// readProblem reads a refusal. A proxy or another web server sends none: then it is made from the status.
func readProblem(response *http.Response) *problem {
	text, _ := io.ReadAll(io.LimitReader(response.Body, problemLengthMax))
	found := &problem{}
	if json.Unmarshal(text, found) != nil || found.Code == "" {
		found = &problem{
			Code:   fmt.Sprintf("status_%d", response.StatusCode),
			Detail: strings.TrimSpace(http.StatusText(response.StatusCode) + " " + string(text[:min(len(text), 200)])),
			Hint:   "no node of a ledger sent this answer: check the address and any proxy before it",
		}
	}
	found.Status = response.StatusCode
	if seconds, err := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16); err == nil && found.RetryAfterMs == 0 {
		found.RetryAfterMs = seconds * 1000
	}
	return found
}

// A patientBody breaks the connection when nothing arrives for some time while it is read.
type patientBody struct {
	io.ReadCloser
	ctx      context.Context
	timer    *time.Timer
	patience time.Duration
	stop     func()
}

func (b *patientBody) Read(buffer []byte) (int, error) {
	b.timer.Reset(b.patience)
	read, err := b.ReadCloser.Read(buffer)
	b.timer.Stop()
	if err != nil && context.Cause(b.ctx) == errSilent {
		err = errSilent
	}
	return read, err
}

func (b *patientBody) Close() error {
	b.stop()
	return b.ReadCloser.Close()
}

// send sends a call, again if that is safe, and reads the whole answer. Reads have no idempotency key.
func (c *client) send(ctx context.Context, call *call, idempotencyKey string, lengthMax int64) (body []byte, header http.Header, err error) {
	if idempotencyKey != "" {
		call.header.Set("Idempotency-Key", idempotencyKey)
	}
	read := func(response *http.Response) *failure {
		defer response.Body.Close()
		text, err := io.ReadAll(io.LimitReader(response.Body, lengthMax+1))
		if err != nil {
			return lostConnection(err)
		}
		if int64(len(text)) > lengthMax {
			err := unexpected("the answer to %s %s has more than %d bytes", call.method, call.path, lengthMax)
			return &failure{err: err, effect: effectUnknown}
		}
		body, header = text, response.Header
		return nil
	}
	err = c.retry(ctx, idempotencyKey, func() *failure { return c.attempt(ctx, call, read) })
	return body, header, err
}

// read sends a call that changes nothing, and reads the answer as JSON.
func (c *client) read(ctx context.Context, call *call, answer any) error {
	text, _, err := c.send(ctx, call, "", answerLengthMax)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, answer); err != nil {
		return unexpected("the answer to %s %s cannot be read: %v", call.method, call.path, err)
	}
	return nil
}

// newNodes makes the client's side of each address.
func newNodes(chosen *settings) ([]node, error) {
	token := ""
	var addresses []*address
	var cas [][]byte
	for _, text := range chosen.addresses {
		address, err := parseAddress(text)
		if err != nil {
			return nil, err
		}
		addresses = append(addresses, address)
		if token == "" {
			token = address.token
		}
		if address.ca != nil {
			cas = append(cas, address.ca)
		}
	}
	source, err := newTokenSource(chosen, token)
	if err != nil {
		return nil, err
	}
	token = source(false)
	var nodes []node
	for _, address := range addresses {
		if token != "" && !address.keepsSecrets() {
			return nil, invalid("a token goes to another machine only over https, found %s", address.url)
		}
		// A proxy would read the token of a request that is not encrypted.
		direct := token != "" && address.url.Scheme == "http"
		nodes = append(nodes, node{
			url: address.url.String(),
			http: &http.Client{
				Transport: newTransport(address.url.Hostname(), cas, direct),
				// A redirect could take a write to a server that the program did not name.
				CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			},
			token:     source,
			principal: chosen.principal,
		})
	}
	return nodes, nil
}
