package scribe

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestForgetInZone(t *testing.T) { // [FORGET-3] near the period's end, a time without a zone is undecided unless the search names one
	ledger, ctx, until := connect(t, startNode(t)), context.Background(), time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC)
	must(ledger.Put(ctx, "audit/a", []byte(`{"id":"u1","at":"2020-12-31T23:30:00"}`)))(t)
	for zone, expected := range map[string]string{"": "[0 1]", "UTC": "[1 0]"} {
		search := ForgetSearch{Prefix: "audit/", Filter: "id=u1", Time: "at", Zone: zone, Until: &until}
		plan := must(ledger.PlanForget(ctx, "T-1", Places{Searches: []ForgetSearch{search}}))(t)
		expectEqual(t, []uint64{plan.Values, plan.Undecided}, expected)
	}
}

func TestForget(t *testing.T) { // [FORGET-1]
	ledger, ctx, until := connect(t, startNode(t)), context.Background(), time.Date(2021, 1, 1, 0, 0, 0, 0, time.UTC)
	places := Places{[]string{"m\xff"}, []string{"c/1/"}, []ForgetSearch{{Prefix: "audit/", Filter: "id=u1", Time: "at", Until: &until}}, nil}
	stops := func(reason string, hasFile bool) func(*Forgotten, error) {
		return func(_ *Forgotten, err error) {
			t.Helper()
			if found := new(NotForgotten); !errors.As(err, &found) || found.Reason != reason || hasFile != (found.File != "") {
				t.Fatalf("%s: found %v", reason, err)
			}
		}
	}
	for key, value := range map[string]string{"m\xff": "a", "c/1/name": "b", "c/1/tax/1": "c", "guarded": "d", "audit/a": `{"id":"u1"}`,
		"audit/b": `{"id":"u1","at":"2020-06-01T00:00:00Z"}`, "audit/c": `{"id":"u1","at":"2022-06-01T00:00:00Z"}`} {
		must(ledger.Put(ctx, key, []byte(value)))(t)
	}
	must(ledger.OrderErasure(ctx, ActionHold, Order{Prefix: "c/1/tax/", Reference: "TAX"}))(t)
	stops("nothing_found", false)(ledger.Forget(ctx, "T-0", Places{Keys: []string{"nobody"}}, ForgetOptions{}))
	plan := must(ledger.PlanForget(ctx, "T-1", places))(t)
	must(ledger.Put(ctx, "c/1/late", []byte("late")))(t)
	stops("left", true)(ledger.ForgetPlanned(ctx, plan, ForgetOptions{}))
	must(ledger.Get(ctx, "c/1/late"))(t)
	stops("undecided", true)(ledger.Forget(ctx, "T-1", places, ForgetOptions{}))
	gone := must(ledger.Forget(ctx, "T-1", places, ForgetOptions{KeepUndecided: true}))(t)
	if _, err := ledger.Get(ctx, "audit/b"); asErased(err) == nil || plan.Values != 3 || gone.Values != 4 || gone.Held[0].Reference != "TAX" {
		t.Errorf("found %v, %+v, %+v", err, plan, gone)
	}
	if part := must(ledger.Forget(ctx, "T-1", Places{Keys: places.Keys}, ForgetOptions{}))(t); !part.OtherPlaces || gone.OtherPlaces || gone.MayKeepVersions {
		t.Errorf("found %+v, %+v", part, gone)
	}

	places = Places{Keys: []string{"guarded"}}
	must(ledger.OrderErasure(ctx, ActionGuard, Order{Age: time.Millisecond}))(t)
	for values, decide := range []func(context.Context, string, uint64) (*OrderStatus, error){ledger.CancelOrder, ledger.ConfirmOrder} {
		stops("waiting", false)(ledger.Forget(ctx, "T-2", places, ForgetOptions{}))
		must(ledger.Latest(ctx, "guarded"))(t)
		status := must(decide(ctx, "T-2", must(ledger.OrderStatus(ctx, "T-2"))(t).TreeSize))(t)
		if status.Values != uint64(values) || len(status.Waiting) > 0 {
			t.Errorf("found %+v", status)
		}
	}
	if _, err := ledger.Forget(ctx, "T-2", places, ForgetOptions{Timeout: 1}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("found %v", err)
	}
	must(ledger.Forget(ctx, "T-2", places, ForgetOptions{}))(t)
}

// slowAnswers answers one route with a line of progress and a given line. The node answers the others.
type slowAnswers struct {
	node  http.RoundTripper
	path  string
	lines []string
	sent  int
}

func (s *slowAnswers) RoundTrip(request *http.Request) (*http.Response, error) {
	s.sent++
	if request.URL.Path != "/v1/erasures/"+s.path || request.Header.Get("Accept") != "application/x-ndjson" {
		return s.node.RoundTrip(request)
	}
	body := strings.NewReader("{\"progress\":{}}\n" + s.lines[0] + "\n")
	s.lines = s.lines[1:]
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
}

func TestForgetWithWrongAnswersAndArguments(t *testing.T) { // [FORGET-2] [FORGET-3] [FORGET-4]
	ledger, ctx := connect(t, startNode(t), Deadline(0)), context.Background()
	answers := &slowAnswers{node: ledger.client.nodes[0].http.Transport}
	ledger.client.nodes[0].http.Transport = answers
	file := func(reference, key string) []string {
		must(ledger.Put(ctx, key, []byte("secret")))(t)
		return strings.SplitAfter(must(ledger.Forget(ctx, reference, Places{Keys: []string{key}}, ForgetOptions{}))(t).File, "\n")
	}
	forget := func(path string, lines ...string) (*Forgotten, error) {
		answers.path, answers.lines = path, lines
		return ledger.Forget(ctx, "T-1", Places{Keys: []string{"c"}}, ForgetOptions{})
	}
	page := func(text, rest string) string {
		return `{"text":` + string(must(json.Marshal(text))(t)) + "," + rest + "}"
	}
	other, earlier, whole := file("T-0", "a"), file("T-1", "b"), file("T-1", "c")
	one, two, done := whole[0], whole[1], whole[2]
	if gone := must(forget("files", page(one, `"next":"x"`), page(two+done, `"remains":{"other_places":true}`)))(t); gone.File != one+two+done {
		t.Errorf("found %+v", gone)
	}
	for at, text := range []string{"", earlier[0] + earlier[1], one + two, two + done, two + two + done,
		strings.ReplaceAll(other[0], "T-0", "T-1") + two + done,
		one + two + strings.ReplaceAll(earlier[1], `"lines":2`, `"lines":3`),
		one + two + strings.ReplaceAll(done, `"left":0`, `"left":1`)} {
		if _, err := forget("files", page(text, `"remains":{"other_places":true}`)); stepOf(t, err) != "erasure" {
			t.Errorf("file %d: found %v", at, err)
		}
	}
	if _, err := forget("orders", `{"error":{"type":"urn:scribe-ledger:problem:held","code":"held","status":409}}`); !hasCode(err, "held") {
		t.Errorf("found %v", err)
	}
	for path, kind := range map[string]any{"plans": new(*Unreachable), "orders": new(*OutcomeUnknown), "files": new(*OutcomeUnknown)} {
		if _, err := forget(path, ""); !errors.As(err, kind) || strings.Contains(err.Error(), "idempotency") {
			t.Errorf("%s: found %v", path, err)
		}
	}

	answers.sent = 0
	refuses := func(_ any, err error) {
		t.Helper()
		if !errors.As(err, new(*InvalidArgument)) || answers.sent > 0 {
			t.Errorf("found %v after %d requests", err, answers.sent)
		}
	}
	for _, wrong := range []Places{{Keys: []string{""}}, {Prefixes: []string{"\xff/"}}, {Searches: []ForgetSearch{{Prefix: "a/"}}},
		{Searches: []ForgetSearch{{Prefix: "a/", Filter: "id=1", From: &time.Time{}}}}} {
		refuses(ledger.Forget(ctx, "T-1", wrong, ForgetOptions{}))
	}
	refuses(ledger.ForgetPlanned(ctx, &ForgetPlan{}, ForgetOptions{}))
	refuses(ledger.ConfirmOrder(ctx, "T-1", 0))
	refuses(ledger.OrderStatus(ctx, ".."))
}
