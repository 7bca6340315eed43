package scribe

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func leafAt(t *testing.T, leaf []byte, index uint64) *Version {
	t.Helper()
	version, later, err := parseLeaf(leaf)
	if later != nil || err != nil {
		t.Fatal(later, err)
	}
	version.Index = index
	return version
}

func TestErasureVectors(t *testing.T) { // [ERASE-1]
	type fields struct {
		Action, Reference          string
		Detail, From, Below, Basis uint64
		AgeMs                      uint64 `json:"age_ms"`
		Requested                  bool
		Key                        hexBytes
		End                        *hexBytes
	}
	var file struct {
		Cases, Pairs []struct {
			Name          string
			Leaf, Erasure hexBytes
			Index         uint64
			ErasureIndex  uint64 `json:"erasure_index"`
			Valid, Covers bool
			Fields        fields
		}
	}
	if err := json.Unmarshal(must(os.ReadFile("../../testdata/vectors/erasure.json"))(t), &file); err != nil || len(file.Pairs) == 0 {
		t.Fatal(err)
	}
	for _, v := range file.Cases {
		e, err := leafAt(t, v.Leaf, v.Index).asErasure()
		if expect(t, v.Name, v.Valid, err); err != nil {
			continue
		}
		f, detail := v.Fields, max(slices.Index(grounds, e.Ground)+1, slices.Index([]string{"none", "replaced", "may_keep_versions"}, e.InArchive))
		if string(e.Action) != f.Action || e.Reference != f.Reference || e.OnlyIndex+e.Ends+e.Principal != f.From || e.Below != f.Below ||
			e.Basis != f.Basis || e.AgeMs != f.AgeMs || e.Requested != f.Requested || e.Start != string(f.Key) ||
			(f.End == nil) != (e.End == "") || f.End != nil && e.End != string(*f.End) ||
			e.Action != ActionGuard && uint64(detail) != f.Detail || e.SecondAuthor != (e.Action == ActionGuard && f.Detail == 1) {
			t.Errorf("%s: found %+v", v.Name, e)
		}
	}
	for _, v := range file.Pairs {
		_, err := leafAt(t, v.Leaf, v.Index).erasedBy(must(leafAt(t, v.Erasure, v.ErasureIndex).asErasure())(t))
		expect(t, v.Name, v.Covers, err)
	}
}

func TestErasure(t *testing.T) {
	node, ctx := startNode(t), context.Background()
	ledger := connect(t, node)

	t.Run("erase, read, watch and verify offline", func(t *testing.T) { // [ERASE-2] [ERASE-3] [ERASE-5] [ERASE-6]
		put := func(key, value string) *Entry { return must(ledger.Put(ctx, key, []byte(value)))(t) }
		old, empty, large := put("p/1/a", "secret"), put("p/2/a", ""), put("p/1/b", strings.Repeat("x", 100_000))
		shown := must(ledger.Erase(ctx, Order{Prefix: "p/1/", DryRun: true}))(t)
		later := put("p/1/a", "later")
		ordered := must(ledger.Erase(ctx, Order{Prefix: "p/1/", Below: &shown.Below, Ground: "mistake", Reference: "T-17"}))(t)
		erasure := ordered.Erasures[0]
		if shown.Written || shown.Values != 2 || ordered.Values != 2 || ordered.Deleted != 1 || erasure.End != "p/10" {
			t.Errorf("found %+v, %+v, %+v", shown, ordered, erasure)
		}
		if shown.WouldDelete != 2 || strings.Join(shown.FirstKeys, " ") != "p/1/a p/1/b" {
			t.Errorf("the dry run found %+v", shown)
		}
		_, byIndex := ledger.Get(ctx, "p/1/a", Index(old.Index))
		_, at := ledger.Get(ctx, "p/1/a", At(old.Index+1))
		_, latest := ledger.Latest(ctx, "p/1/a", At(old.Index+1))
		for _, err := range []error{byIndex, at, latest} {
			if erased := asErased(err); erased == nil || erased.Version.Index != old.Index || erased.Erasure.Index != erasure.Index {
				t.Errorf("found %v", err)
			}
		}
		for version, err := range ledger.History(ctx, "p/1/a") {
			if (must(version, err)(t).Erasure != nil) != (version.Index == old.Index) {
				t.Errorf("entry %d has the erasure %v", version.Index, version.Erasure)
			}
		}
		for _, prefix := range []string{"", "p/"} {
			var erased []uint64
			var watched []string
			for entry, err := range ledger.Watch(ctx, Prefix(prefix), UntilNow(), OnErased(func(e *Erased) { erased = append(erased, e.Version.Index) })) {
				watched = append(watched, string(must(entry, err)(t).Kind)+string(entry.Value))
			}
			if !slices.Equal(erased, []uint64{old.Index, large.Index}) || !slices.Equal(watched, []string{"put", "putlater", "delete"}) {
				t.Errorf("found %v and %v", erased, watched)
			}
		}
		done := must(ledger.WaitErased(ctx, erasure.Index))(t)
		must(ledger.trust.VerifyErasure(old.Receipt, erasure.Receipt, done.Receipt))(t)
		for _, wrong := range [][3]string{{later.Receipt, erasure.Receipt, ""}, {empty.Receipt, erasure.Receipt, ""},
			{old.Receipt, done.Receipt, ""}, {old.Receipt, erasure.Receipt, erasure.Receipt}} {
			if _, err := ledger.trust.VerifyErasure(wrong[0], wrong[1], wrong[2]); stepOf(t, err) != "erasure" {
				t.Errorf("found %v", err)
			}
		}
		if again := must(ledger.Erase(ctx, Order{Key: "p/1/b"}))(t); again.Written || again.Erasures[0].Index != erasure.Index {
			t.Errorf("found %+v", again)
		}
	})
	t.Run("versions, wrong orders, a hold and the guard", func(t *testing.T) { // [ERASE-4] [ERASE-5]
		key := "k\xff"
		one, two := must(ledger.Unverified().Put(ctx, key, []byte("a")))(t), must(ledger.Put(ctx, key, []byte("b")))(t)
		for _, wrong := range []Order{{}, {AllKeys: true}, {Key: key, Prefix: "k"}, {Key: key, OnlyIndexes: true}, {Key: key, Indexes: []uint64{}}} {
			if _, err := ledger.Erase(ctx, wrong); !errors.As(err, new(*InvalidArgument)) {
				t.Errorf("%+v: found %v", wrong, err)
			}
		}
		must(ledger.Erase(ctx, Order{Key: key, OnlyIndexes: true, Indexes: []uint64{one.Index}}))(t)
		if _, err := one.Verify(ctx); asErased(err) == nil {
			t.Errorf("found %v", err)
		}
		hold := must(ledger.OrderErasure(ctx, ActionHold, Order{AllKeys: true}))(t).Erasures[0]
		if _, err := ledger.Erase(ctx, Order{Key: key}); !hasCode(err, "held") {
			t.Errorf("found %v", err)
		}
		must(ledger.OrderErasure(ctx, ActionEnd, Order{Basis: hold.Index}))(t)
		var states []string
		for status, err := range ledger.Unverified().Erasures(ctx, hold.Index) {
			states = append(states, must(status, err)(t).State)
		}
		must(ledger.OrderErasure(ctx, ActionRetain, Order{Prefix: "logs/", Age: 24 * time.Hour}))(t)
		must(ledger.OrderErasure(ctx, ActionGuard, Order{Age: time.Millisecond}))(t)
		asked := must(ledger.Erase(ctx, Order{Key: key}))(t)
		if states[0] != "ended" || !asked.Requested || string(must(ledger.Get(ctx, key))(t).Value) != "b" {
			t.Errorf("found %v, %+v", states, asked)
		}
		must(ledger.OrderErasure(ctx, ActionConfirm, Order{Basis: asked.Erasures[0].Index}))(t)
		if _, err := ledger.Get(ctx, key, Index(two.Index)); asErased(err) == nil {
			t.Errorf("found %v", err)
		}
	})
}

func TestHoldOnANearNameAndTheOrderThatItsEndOpens(t *testing.T) { // [ERASE-8] [FORGET-5]
	ledger, ctx := connect(t, startNode(t)), context.Background()
	must(ledger.Put(ctx, "near/okta", []byte("event")))(t)
	if _, err := ledger.OrderErasure(ctx, ActionHold, Order{Prefix: "near/okta/"}); !hasCode(err, "invalid_argument") {
		t.Errorf("found %v", err)
	}
	must(ledger.OrderErasure(ctx, ActionHold, Order{Prefix: "near/okta/", Exact: true}))(t)
	unfinished := Order{Prefix: "near/ok", Age: time.Millisecond, Exact: true}
	if _, err := ledger.OrderErasure(ctx, ActionRetain, unfinished); !hasCode(err, "invalid_argument") {
		t.Errorf("found %v", err)
	}
	held := must(ledger.OrderErasure(ctx, ActionHold, Order{Key: "near/okta", Exact: true}))(t)
	must(ledger.Forget(ctx, "H-1", Places{Keys: []string{"near/okta"}}, ForgetOptions{}))(t)
	if status := must(ledger.OrderStatus(ctx, "H-1"))(t); status.HeldValues != 1 || held.Archived != nil {
		t.Errorf("found %+v, %+v", status, held)
	}
	ended := must(ledger.OrderErasure(ctx, ActionEnd, Order{Basis: held.Erasures[0].Index}))(t)
	status := must(ledger.OrderStatus(ctx, "H-1"))(t)
	if !slices.Equal(ended.OpenOrders, []string{"H-1"}) || status.State != "open" || status.ReleasedValues != 1 {
		t.Errorf("found %+v, %+v", ended, status)
	}
	if forgotten := must(ledger.Forget(ctx, "H-1", Places{}, ForgetOptions{}))(t); forgotten.Values != 1 {
		t.Errorf("found %+v", forgotten)
	}
}

func TestLossIsCalledLoss(t *testing.T) { // [ERASE-7]
	ledger, ctx := connect(t, startNode(t)), context.Background()
	for ground, words := range map[string]string{"lost": "is lost", "request": "was erased"} {
		put, isLost := must(ledger.Put(ctx, ground, []byte("value")))(t), ground == "lost"
		must(ledger.Erase(ctx, Order{Key: ground, Ground: ground}))(t)
		_, err := ledger.Get(ctx, ground, Index(put.Index))
		if erased := asErased(err); erased == nil || erased.Lost() != isLost || !strings.Contains(err.Error(), words) {
			t.Errorf("found %v", err)
		}
		_, err = ledger.Unverified().Get(ctx, ground, Index(put.Index))
		if refused := saidErased(err); refused == nil || refused.Lost != isLost {
			t.Errorf("found %v", err)
		}
		for version, err := range ledger.Unverified().History(ctx, ground) {
			if must(version, err)(t).Lost != (isLost && version.Index == put.Index) {
				t.Errorf("found %+v", version)
			}
		}
	}
}
