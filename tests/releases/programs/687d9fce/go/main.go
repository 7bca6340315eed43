// A program written against release 687d9fce. It calls each public function of the Go client. Never change it.
package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"slices"
	"strings"
	"time"

	scribe "github.com/scribe-ledger/scribe-ledger/clients/go"
)

var (
	ctx          = context.Background()
	url, token   = os.Getenv("LEDGER_URL"), os.Getenv("LEDGER_TOKEN")
	vkey, policy = os.Getenv("LEDGER_VKEY"), os.Getenv("LEDGER_POLICY")
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func list(values ...any) []any { return values }

func same(found, wanted any) {
	if fmt.Sprint(found) != fmt.Sprint(wanted) {
		panic(fmt.Sprintf("found %v, wanted %v", found, wanted))
	}
}

func all[T any](items iter.Seq2[T, error], pick func(T) any) (found []any) {
	for item, err := range items {
		found = append(found, pick(must(item, err)))
	}
	return found
}

func failure[E error](_ any, err error) (found E) {
	if !errors.As(err, &found) || found.Error() == "" {
		panic(fmt.Sprintf("found %v, wanted a %T", err, found))
	}
	return found
}

func writes(ledger *scribe.Ledger) (one, two *scribe.Entry) {
	options := []scribe.WriteOption{
		scribe.ContentType("text/plain"), scribe.Metadata("who", "ann"), scribe.IfAbsent(), scribe.IdempotencyKey("first"),
	}
	one = must(ledger.Put(ctx, "a/1", []byte("one"), options...))
	same(list(one.Key, one.Kind, string(one.Value), one.ContentType, one.Metadata), "[a/1 put one text/plain map[who:ann]]")
	same(list(one.Author[:1], one.TreeSize > one.Index, one.Time.IsZero()), "[p true false]")
	same(must(ledger.Put(ctx, "a/1", []byte("one"), options...)).Index, one.Index)
	two = must(ledger.Put(ctx, "a/1", []byte("two"), scribe.IfIndex(one.Index), scribe.Archived()))
	appended := must(ledger.Unverified().Put(ctx, "a/2", []byte("soon gone")))
	same(must(appended.Verify(ctx)).Time.UnixMilli(), appended.Time.UnixMilli())
	same(must(ledger.Delete(ctx, "a/2", scribe.IfIndex(appended.Index))).Kind, scribe.KindDelete)
	same(must(must(ledger.Unverified().Delete(ctx, "b/0")).Verify(ctx)).Kind, scribe.KindDelete)
	done := 0
	many := slices.Values([]scribe.Write{
		{Key: "b/1", Value: []byte("1"), ContentType: "a/b", Metadata: map[string]string{"n": "1"}, IdempotencyKey: "b1"},
		{Key: "b/1", Delete: true},
	})
	results := ledger.PutMany(ctx, many, scribe.Progress(func(count int) { done = count }))
	same(all(results, func(entry *scribe.Entry) any { return entry.Kind }), list(scribe.KindPut, scribe.KindDelete))
	same(done, 2)
	return one, two
}

func reads(ledger *scribe.Ledger, one, two *scribe.Entry) {
	same(string(must(ledger.Get(ctx, "a/1")).Value), "two")
	same(string(must(ledger.Get(ctx, "a/1", scribe.Index(one.Index))).Value), "one")
	same(string(must(ledger.Get(ctx, "a/1", scribe.At(two.Index))).Value), "one")
	_, err := ledger.Get(ctx, "a/1", scribe.AtTime(time.Now().Add(-24*time.Hour)))
	same(errors.Is(err, scribe.ErrNotFound), true)
	latest := must(ledger.Latest(ctx, "a/1"))
	same(list(latest.Entry.Index, latest.Deleted == nil), list(two.Index, true))
	same(must(ledger.Latest(ctx, "a/2")).Deleted.Kind, scribe.KindDelete)
	keys := must(ledger.Keys(ctx, "a/", scribe.At(latest.AsOf)))
	same(list(keys.AsOf, keys.Keys), list(latest.AsOf, "[a/1]"))
	same(all(ledger.History(ctx, "a/1"), func(version *scribe.Version) any { return version.Index }), list(two.Index, one.Index))
	watch := ledger.Watch(ctx, scribe.Prefix("a/1"), scribe.From(two.Index), scribe.UntilNow())
	same(all(watch, func(entry *scribe.Entry) any { return string(entry.Value) }), "[two]")
	checkpoint := must(ledger.Checkpoint(ctx))
	same(strings.HasPrefix(checkpoint.Note, fmt.Sprintf("%s\n%d\n", checkpoint.Origin, checkpoint.Size)), true)
	question := scribe.Question{Claim: scribe.ClaimLatest, Key: "a/1"}
	named := must(must(scribe.ParseTrust(vkey)).VerifyAnswer(latest.Answer, question, latest.AsOf))
	same(list(len(named), named[0].Key, named[0].Index, named[0].Kind), list(1, "a/1", two.Index, scribe.KindPut))

	word, index := ledger.Unverified(), func(entry *scribe.Listed) any { return entry.Index }
	told := must(word.Get(ctx, "a/1", scribe.Index(one.Index)))
	same(list(string(told.Value), told.ValueLength, told.ContentType, told.Metadata), "[one 3 text/plain map[who:ann]]")
	same(all(word.Keys(ctx, "a/"), index), list(two.Index))
	same(all(word.History(ctx, "a/1"), index), list(two.Index, one.Index))
	same(all(word.Entries(ctx, 0), func(entry *scribe.Listed) any { return entry.Kind })[0], scribe.KindSystem)
	same(all(word.Watch(ctx, scribe.Prefix("a/1"), scribe.UntilNow()), index), list(one.Index, two.Index))
	var listed scribe.Listed
	same(listed.UnmarshalJSON([]byte(`{"index":7,"kind":"put","key":"k","timestamp_ms":1,"value":"v","value_length":1}`)), nil)
	same(list(listed.Index, listed.Key, string(listed.Value)), "[7 k v]")
}

func receiptsAndErrors(ledger *scribe.Ledger, one, two *scribe.Entry) {
	same(one.Save("one"), nil)
	value, receipt := must(os.ReadFile("one")), string(must(os.ReadFile("one.tlog-proof")))
	same(must(ledger.Verify(ctx, "a/1", value, receipt)).Index, one.Index)
	version := must(must(scribe.ParseTrust(policy)).Verify(receipt))
	same(list(version.CheckKey("a/1"), must(version.Open(value)).ContentType), list(nil, "text/plain"))
	same(strings.Contains(version.String(), "a/1"), true)
	same(failure[*scribe.VerificationFailed](version.Open([]byte("two"))).Step, "value")
	refused := failure[*scribe.Refused](ledger.Put(ctx, "a/1", nil, scribe.IfAbsent()))
	same(list(refused.Code, refused.Status, *refused.CurrentIndex), list("condition_failed", 412, two.Index))
	same(refused.Is(scribe.ErrNotFound), false)
	same(failure[*scribe.Refused](must(scribe.Connect(url, scribe.VKey(vkey))).Get(ctx, "a/1")).Status, 401)
	failure[*scribe.InvalidArgument](scribe.Connect(url))
	same(failure[*scribe.Unreachable](nil, &scribe.Unreachable{Err: context.Canceled}).Unwrap(), context.Canceled)
	unknown := failure[*scribe.OutcomeUnknown](nil, &scribe.OutcomeUnknown{IdempotencyKey: "key", Last: refused})
	same(unknown.Is(context.Canceled), false)
	failure[*scribe.UnexpectedAnswer](nil, &scribe.UnexpectedAnswer{Detail: "newer"})
}

func transactions(ledger *scribe.Ledger) {
	transaction := ledger.Transaction().Put("t/1", []byte("1"), scribe.IfAbsent()).Delete("t/2").Check("t/3", scribe.IfAbsent())
	entries := must(transaction.Commit(ctx, scribe.IdempotencyKey("together")))
	same(list(string(entries[0].Value), entries[0].Replayed, entries[1].Kind), "[1 false delete]")
	refused := failure[*scribe.Refused](ledger.Transaction().Put("t/4", nil).Check("t/1", scribe.IfIndex(1)).Commit(ctx))
	same(*refused.Operation, 1)
	results := ledger.PutMany(ctx, slices.Values([]scribe.Write{{Key: "t/1", Value: []byte("2")}}), scribe.SendAhead())
	second := all(results, func(entry *scribe.Entry) any { return entry.Index })[0]
	same(must(ledger.Versions(ctx, "t/1")).Indexes, list(second, entries[0].Index))
}

func searches(ledger *scribe.Ledger, trust *scribe.Trust) {
	events := list(`{"user":"ann","at":"2026-03-02T09:30:00Z"}`, `{"user":"ann","at":"2026-04-02T09:30:00Z"}`, "no JSON")
	march := must(ledger.Append(ctx, "audit/shop", events, scribe.IdempotencyKey("events")))[0]
	again := must(ledger.Append(ctx, "audit/shop", events, scribe.IdempotencyKey("events")))[0]
	same(list(again.Index, again.Replayed), list(march.Index, true))
	matches := must(ledger.Find(ctx, "audit/", "user", "ann", scribe.AllVersions()))
	same(list(len(matches.Results), matches.Results[0].Index), list(2, march.Index))
	told := ledger.Unverified().Find(ctx, "audit/", "user", "ann", scribe.AllVersions())
	same(all(told, func(match *scribe.ListedMatch) any { return match.EventTime.Month() }), "[March April]")
	april := time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC)
	period := []scribe.FindOption{scribe.AllVersions(), scribe.Since(april.AddDate(-6, 0, 0)), scribe.Until(april)}
	found := must(ledger.FindComplete(ctx, "audit/", "user", "ann", period...))
	same(list(len(found.Results), found.TimeField, found.Unreadable, found.Erased), "[1 at 1 0]")
	same(found.Save("march.evidence"), nil)
	proved := must(trust.VerifyEvidence(must(os.ReadFile("march.evidence"))))
	same(list(proved.Prefix, proved.Value, proved.AllVersions, proved.Until.Equal(april)), "[audit/ ann true true]")
	same(list(found.Summary.Results, found.Summary.Unreadable), "[1 1]")
	queries(ledger, march)
}

func queries(ledger *scribe.Ledger, march *scribe.Entry) {
	april := scribe.MomentOf(time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC))
	results := ledger.Query(ctx, scribe.Query{Prefix: "audit/", Filter: "user:ANN", Time: "at", From: "2026-03-01", Until: april})
	found := all(results.All(), func(result *scribe.QueryResult) any { return list(result.Index, result.EventTime.Month()) })
	same(found, list(list(march.Index, time.March)))
	same(list(results.Summary().Results, results.Summary().Unreadable), "[1 1]")
	counted := must(ledger.Query(ctx, scribe.Query{Prefix: "audit/shop", Filter: "user=ann", CountBy: "user"}).Count())
	same(list(counted.Results, counted.Groups[0].Value, counted.Groups[0].Count, counted.Fields[0].Name), "[2 ann 2 user]")
	undecided := ledger.Query(ctx, scribe.Query{Prefix: "audit/", Filter: "user:ann", Undecided: true})
	same(all(undecided.All(), func(result *scribe.QueryResult) any { return result.Undecided }), "[unreadable]")
	oldest := ledger.Unverified().Query(ctx, scribe.Query{Prefix: "audit/", AppendedSince: "24h", OldestFirst: true, Limit: 1})
	same(all(oldest.All(), func(result *scribe.ListedResult) any { return result.Index }), list(march.Index))
	warnings := 0
	mistyped := must(ledger.Query(ctx, scribe.Query{Prefix: "audit/", Filter: "usr:ann", OnWarning: func(string) { warnings++ }}).Count())
	same(list(mistyped.MissingFields, warnings), "[[usr] 1]")
	same(failure[*scribe.Refused](ledger.Query(ctx, scribe.Query{Filter: "user==ann"}).Count()).FilterAt != nil, true)
	var listed scribe.ListedResult
	same(listed.UnmarshalJSON([]byte(`{"index":7,"kind":"put","key":"k","timestamp_ms":1,"value":"v","value_length":1,"event_ms":5}`)), nil)
	same(list(listed.Index, listed.EventTime.UnixMilli()), "[7 5]")
}

func erasures(ledger *scribe.Ledger, trust *scribe.Trust) {
	address := must(ledger.Put(ctx, "p/address", []byte("1 Main Street")))
	hold := must(ledger.OrderErasure(ctx, scribe.ActionHold, scribe.Order{Prefix: "p/", Reference: "C-1"})).Erasures[0]
	same(failure[*scribe.Refused](ledger.Erase(ctx, scribe.Order{Key: "p/address"})).Code, "held")
	same(must(ledger.OrderErasure(ctx, scribe.ActionEnd, scribe.Order{Basis: hold.Index})).Erasures[0].Ends, hold.Index)
	shown := must(ledger.Erase(ctx, scribe.Order{Prefix: "p/", DryRun: true}))
	same(list(shown.Values, shown.Keys, shown.Current, shown.Written), "[1 1 1 false]")
	same(list(shown.WouldDelete, shown.FirstKeys), "[1 [p/address]]")
	order := scribe.Order{Prefix: "p/", Below: &shown.Below, Ground: "mistake", Reference: "T-17"}
	erasure := must(ledger.Erase(ctx, order)).Erasures[0]
	same(list(erasure.Covers("p/address", address.Index), must(ledger.Erasure(ctx, erasure.Index)).Reference), "[true T-17]")
	done := must(ledger.WaitErased(ctx, erasure.Index))
	gone := failure[*scribe.Erased](ledger.Get(ctx, "p/address", scribe.Index(address.Index)))
	same(list(gone.Erasure.Ground, gone.Lost()), "[mistake false]")
	same(must(trust.VerifyErasure(address.Receipt, erasure.Receipt, done.Receipt)).Version.Index, address.Index)
	same(all(ledger.History(ctx, "p/address"), func(version *scribe.Version) any { return version.Erasure != nil }), "[false true]")
	var skipped []uint64
	skip := scribe.OnErased(func(erased *scribe.Erased) { skipped = append(skipped, erased.Version.Index) })
	watch := ledger.Watch(ctx, scribe.Prefix("p/"), scribe.From(0), scribe.UntilNow(), skip)
	same(all(watch, func(entry *scribe.Entry) any { return entry.Kind }), "[delete]")
	same(skipped, list(address.Index))
	word := ledger.Unverified()
	same(must(word.ErasureStatus(ctx, erasure.Index)).State, "done")
	same(all(word.Erasures(ctx, 0), func(entry *scribe.ErasureStatus) any { return entry.Action }), "[hold end erase done]")
}

func jsonAndOutcomes(ledger *scribe.Ledger) {
	order := must(ledger.PutJSON(ctx, "j/1", map[string]int{"eur": 40}))
	same(list(order.ContentType, string(order.Value)), `[application/json {"eur":40}]`)
	must(ledger.Transaction().PutJSON("j/10", list(1)).Commit(ctx))
	watch := ledger.Watch(ctx, scribe.Key("j/1"), scribe.FromIndex(0), scribe.UntilNow())
	same(all(watch, func(entry *scribe.Entry) any { return entry.Index }), list(order.Index))
	_, err := ledger.Put(ctx, "j/1", nil, scribe.IfAbsent())
	same(list(scribe.OutcomeOf(err).Outcome, scribe.IsRetryable(err)), list(scribe.NotWritten, false))
	same(list(scribe.NextIndex(err)), "[0 false]")
}

func auditLog(ledger *scribe.Ledger) {
	single := []scribe.WriteOption{scribe.Metadata("by", "app"), scribe.IdempotencyKey("single")}
	first := must(ledger.Append(ctx, "log/app", list(map[string]int{"n": 1}), single...))[0]
	again := must(ledger.Append(ctx, "log/app", list(map[string]int{"n": 1}), single...))[0]
	var event struct{ N int }
	same(first.JSON(&event), nil)
	same(list(first.Key, event.N, again.Index, again.Replayed), list("log/app", 1, first.Index, true))
	second := must(ledger.Append(ctx, "log/app", list(`{"n":2}`)))[0]
	same(must(ledger.Append(ctx, "/log", list("rooted")))[0].Key, "/log")
	query := scribe.Query{Prefix: "log/", AppendedSince: "18mo", OldestFirst: true, Limit: 1}
	page, index := ledger.Query(ctx, query), func(result *scribe.QueryResult) any { return result.Index }
	same(all(page.All(), index), list(first.Index))
	query.Limit = 0
	rest := ledger.Query(ctx, query).WithCursor(must(page.Cursor()))
	same(all(rest.All(), index), list(second.Index))
	same(must(rest.Cursor()), "")
}

func signedResults(ledger *scribe.Ledger) {
	query := scribe.Query{Prefix: "audit/shop", Filter: "user:ann", Time: "at", From: "2026-03-01"}
	same(ledger.Unverified().DownloadSignedResult(ctx, "ann.evidence", query), nil)
	same(strings.Contains(string(must(os.ReadFile("ann.evidence"))), "user:ann"), true)
	results := ledger.Query(ctx, query)
	same(must(results.Count()).Results, 2)
	same(results.EarlyCounts().Early, 0)
	april := scribe.FromTime(time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC))
	same(len(must(ledger.Find(ctx, "audit/", "user", "ann", scribe.AllVersions(), april)).Results), 1)
}

func forgetting(ledger *scribe.Ledger) {
	for _, key := range []string{"mail/1", "mail/2", "people/1/name"} {
		must(ledger.Put(ctx, key, []byte("personal")))
	}
	must(ledger.Append(ctx, "visits/web", list(`{"user":"u-1"}`, `{"user":"u-2"}`)))
	plan := must(ledger.PlanForget(ctx, "T-1", scribe.Places{
		Keys:     []string{"mail/1"},
		Prefixes: []string{"people/1/"},
		Searches: []scribe.ForgetSearch{{Prefix: "visits/", Filter: "user=u-1"}},
	}))
	gone := must(ledger.ForgetPlanned(ctx, plan, scribe.ForgetOptions{Timeout: 2 * time.Minute}))
	same(list(plan.Values, gone.Values, gone.Held, gone.OtherPlaces, strings.Contains(gone.File, "T-1")), "[3 3 [] false true]")
	same(must(ledger.OrderStatus(ctx, "T-1")).State, "done")
	// The guard makes each order wait for a confirmation, which its own author may not give before a day has passed.
	must(ledger.OrderErasure(ctx, scribe.ActionGuard, scribe.Order{Age: 24 * time.Hour}))
	places := scribe.Places{Keys: []string{"mail/2"}}
	same(failure[*scribe.NotForgotten](ledger.Forget(ctx, "T-2", places, scribe.ForgetOptions{})).Reason, "waiting")
	status := must(ledger.OrderStatus(ctx, "T-2"))
	failure[*scribe.Refused](ledger.ConfirmOrder(ctx, "T-2", status.TreeSize))
	same(list(status.State, must(ledger.CancelOrder(ctx, "T-2", status.TreeSize)).State), "[requested cancelled]")
}

func main() {
	ledger := must(scribe.Connect(url, scribe.VKey(vkey), scribe.Token(token), scribe.Pin("pin"), scribe.Deadline(time.Minute)))
	one, two := writes(ledger)
	reads(ledger, one, two)
	receiptsAndErrors(ledger, one, two)
	for _, trust := range []scribe.Option{scribe.Policy(policy), scribe.FirstUse("ledger.key")} {
		other := must(scribe.Connect(url, trust, scribe.Nodes(url), scribe.Token(token), scribe.Pin("pin")))
		same(string(must(other.Get(ctx, "a/1")).Value), "two")
	}
	same(strings.TrimSpace(string(must(os.ReadFile("ledger.key")))), vkey)
	transactions(ledger)
	ledger.Close()
	key := os.Getenv("INDEXED_VKEY")
	indexed := must(scribe.Connect(os.Getenv("INDEXED_URL"), scribe.VKey(key), scribe.Deadline(time.Minute)))
	searches(indexed, must(scribe.ParseTrust(key)))
	erasures(indexed, must(scribe.ParseTrust(key)))
	signedResults(indexed)
	forgetting(indexed)
	same(os.WriteFile("token", []byte(token), 0o600), nil)
	workload := []scribe.Option{scribe.VKey("ledger.key"), scribe.TokenFile("token"), scribe.Principal("program")}
	jsonAndOutcomes(must(scribe.Connect(url, append(workload, scribe.Deadline(time.Minute))...)))
	auditLog(must(scribe.Connect(url, scribe.VKey(vkey), scribe.Token(token), scribe.Deadline(time.Minute))))
}
