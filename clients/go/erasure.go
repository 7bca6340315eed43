package scribe

import (
	"errors"
	"fmt"
	"regexp"
	"time"
)

// An Action says what an erasure entry does, or what an [Order] asks for.
type Action string

// The actions. ActionConfirm and ActionRun are only ordered: they write entries of other actions.
const (
	ActionErase   Action = "erase"
	ActionHold    Action = "hold"
	ActionRetain  Action = "retain"
	ActionGuard   Action = "guard"
	ActionEnd     Action = "end"
	ActionDone    Action = "done"
	ActionAllow   Action = "allow"
	ActionConfirm Action = "confirm"
	ActionRun     Action = "run"
)

var (
	grounds       = []string{"request", "mistake", "retention", "lost", "again"}
	referenceForm = regexp.MustCompile(`^[A-Za-z0-9._-]{0,64}$`)
)

// An Erasure is an erasure entry that was proved to be in the ledger: see docs/format-erasure.md. What its action does not
// use is zero.
type Erasure struct {
	Index  uint64
	Time   time.Time
	Author string
	Action Action
	// Requested says that it is only a request, and has no effect.
	Requested bool
	// Start is the first key of its range. End is the first key after it, or empty.
	Start, End string
	Reference  string
	// Basis is the request that it confirms, or the rule of retention that it follows.
	Basis uint64
	// Ground is request, mistake, retention, lost or again.
	Ground string
	// It erases puts below this index, or only the one at OnlyIndex. A done entry reports the erasures below it.
	Below, OnlyIndex uint64
	AgeMs            uint64
	SecondAuthor     bool
	Ends, Principal  uint64
	// InArchive is none, replaced or may_keep_versions.
	InArchive string
	// Receipt proves the same to anyone, offline.
	Receipt string
}

// Covers says whether it erases the value of a put with this key and index.
func (e *Erasure) Covers(key string, index uint64) bool {
	inRange := e.Start <= key && (e.End == "" || key < e.End)
	return e.Action == ActionErase && !e.Requested && inRange && e.OnlyIndex <= index && index < e.Below
}

// Erased means that the value of an entry is gone for good. Entry and erasure are both proved. After a write, all of it
// is appended.
type Erased struct {
	Version *Version
	Erasure *Erasure

	attachment
}

// Lost says whether the erasure records a loss, and is no order.
func (e *Erased) Lost() bool {
	return e.Erasure.Ground == "lost"
}

func (e *Erased) Error() string {
	why := e.Erasure.Ground
	if e.Erasure.Reference != "" {
		why += ", " + e.Erasure.Reference
	}
	if e.Lost() {
		return fmt.Sprintf("the value of entry %d is lost, as entry %d records (%s)", e.Version.Index, e.Erasure.Index, why)
	}
	return fmt.Sprintf("the value of entry %d was erased by entry %d (%s)", e.Version.Index, e.Erasure.Index, why)
}

// erasedBy is the only place that makes an Erased: after the erasure is seen to cover the entry.
func (v *Version) erasedBy(erasure *Erasure) (*Erased, error) {
	if v.Kind != KindPut || !erasure.Covers(v.Key, v.Index) {
		return nil, failed("erasure", fmt.Errorf("entry %d does not erase entry %d", erasure.Index, v.Index), v.Receipt, erasure.Receipt)
	}
	v.Erasure = erasure
	return &Erased{Version: v, Erasure: erasure}, nil
}

// checkDone verifies that this entry reports the erasure as carried out.
func (e *Erasure) checkDone(erasure *Erasure) error {
	if e.Action != ActionDone || e.Below <= erasure.Index {
		return failed("erasure", fmt.Errorf("entry %d does not report erasure %d as done", e.Index, erasure.Index), e.Receipt)
	}
	return nil
}

// asErasure reads the version as an erasure entry.
func (v *Version) asErasure() (*Erasure, error) {
	input := &reader{rest: []byte(v.body)}
	format, action, detail, requested := input.number(1), input.number(1), input.number(1), input.number(1)
	if v.subtype == 5 && format > 1 {
		return nil, newer("erasure", fmt.Sprintf("erasure entry %d is in the ledger, but of a later format", v.Index), nil, v.Receipt)
	}
	from, below, basis, ageMs := input.number(8), input.number(8), input.number(8), input.number(8)
	e := &Erasure{Index: v.Index, Time: v.Time, Author: v.Author, Requested: requested == 1, Start: v.Key, End: string(input.sized(2)),
		Reference: string(input.sized(1)), Basis: basis, Below: below, AgeMs: ageMs, Receipt: v.Receipt}
	fits, isPlain, hasKeys := false, requested|basis == 0, e.Start+e.End != ""
	switch {
	case action == 1 && detail >= 1 && detail <= 5:
		e.Action, e.Ground, e.OnlyIndex = ActionErase, grounds[detail-1], from
		fits = e.Start != "" && below >= 2 && (from == 0 || from == below-1) && ageMs == 0
	case action == 2:
		e.Action, fits = ActionHold, isPlain && detail|from|below == 0
	case action == 3:
		e.Action, fits = ActionRetain, e.Start != "" && ageMs > 0 && detail|from|below == 0
	case action == 4 && detail <= 1:
		e.Action, e.SecondAuthor, fits = ActionGuard, detail == 1, !hasKeys && from|below == 0
	case action == 5:
		e.Action, e.Ends, fits = ActionEnd, from, !hasKeys && detail|below|ageMs == 0
	case action == 6 && detail <= 2:
		e.Action, e.InArchive = ActionDone, []string{"none", "replaced", "may_keep_versions"}[detail]
		fits = isPlain && !hasKeys && from|ageMs == 0
	case action == 7:
		e.Action, e.Principal, fits = ActionAllow, from, isPlain && detail|below|ageMs == 0
	}
	isWhole := v.subtype == 5 && format == 1 && input.end() == nil && referenceForm.MatchString(e.Reference)
	isRange := e.End == "" || e.Start < e.End && len(e.End) <= 1025
	isEarlier := below <= v.Index && max(from, basis) < v.Index
	if !fits || !isWhole || !isRange || !isEarlier || requested > 1 || e.Requested && basis != 0 {
		return nil, v.failed("erasure", fmt.Errorf("entry %d is no erasure entry", v.Index))
	}
	return e, nil
}

// VerifyErasure checks without a network that the entry of `receipt` was erased by that of `erasure`. Unless `done` is
// empty, its entry must report the erasure as carried out.
func (t *Trust) VerifyErasure(receipt, erasure, done string) (*Erased, error) {
	put, signed, err := verifyReceipt(restore(receipt), t.check)
	if err != nil {
		return nil, err
	}
	read := func(text string) (*Erasure, error) {
		version, checkpoint, err := verifyReceipt(restore(text), t.check)
		if err != nil {
			return nil, err
		}
		if checkpoint.Origin != signed.Origin {
			return nil, version.failed("origin", errors.New("the receipts are of different ledgers"))
		}
		return version.asErasure()
	}
	order, err := read(erasure)
	if err == nil && done != "" {
		var report *Erasure
		if report, err = read(done); err == nil {
			err = report.checkDone(order)
		}
	}
	if err != nil {
		return nil, err
	}
	return put.erasedBy(order)
}
