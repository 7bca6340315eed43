package scribe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	erasedIndexesMax = 1_024
	erasurePoll      = 250 * time.Millisecond
)

// An Order says what to erase, or sets a rule for erasures. docs/api.md says which action takes which field.
type Order struct {
	// Key is one key, Prefix all keys that begin so. AllKeys is for a hold or a right.
	Key     string `json:"-"`
	Prefix  string `json:"-"`
	AllKeys bool   `json:"-"`
	// Exact accepts a hold or a retention rule on KEY although KEY/ has values, and the reverse.
	Exact bool `json:"-"`
	// OnlyIndexes erases only the versions in Indexes, 1 to 1,024. Without it, a list that is empty by mistake would erase all.
	OnlyIndexes bool     `json:"-"`
	Indexes     []uint64 `json:"indexes,omitempty"`
	// Ground is request, unless it is mistake, lost or again.
	Ground string `json:"ground,omitempty"`
	// Reference is a ticket or a case number. It stays in the ledger for ever.
	Reference string `json:"reference,omitempty"`
	// DryRun only counts. With the Below of its result, no more is erased than it has counted.
	DryRun bool    `json:"dry_run,omitempty"`
	Below  *uint64 `json:"below,omitempty"`
	// NoTombstones does not delete the keys whose newest version is erased.
	NoTombstones bool `json:"-"`
	// Age is that of a hold or a rule of retention, or the guard's delay.
	Age          time.Duration `json:"-"`
	SecondAuthor bool          `json:"second_author,omitempty"`
	Principal    uint64        `json:"principal,omitempty"`
	// Basis is the entry that ends, or the request that is confirmed.
	Basis uint64 `json:"basis,omitempty"`
	// IdempotencyKey is random if empty.
	IdempotencyKey string `json:"-"`
}

// Ordered is what an order has done, or would do. Erasures are proved; the rest is the node's word.
type Ordered struct {
	// Values counts those that were not erased before, and Current those that are the newest of their key.
	Values, Keys, Current, Deleted uint64
	Below                          uint64
	// Requested says that a guard is in force: nothing is erased before the request is confirmed.
	Requested, Written bool
	// Erasures are the entries that were written. If nothing was left to erase, the earlier ones.
	Erasures []*Erasure `json:"-"`
	// WouldDelete counts the keys that the order would delete. Only a dry run has it; Deleted is 0 there.
	WouldDelete uint64 `json:"would_delete,omitempty"`
	// FirstKeys are the first few of the keys.
	FirstKeys []string `json:"first_keys,omitempty"`
	// Archived is set after a hold is set or ended, if the ledger has an archive. If false, a loss of all nodes would undo the change.
	Archived *bool `json:"archived,omitempty"`
	// OpenOrders are the references of the orders that the end of a hold leaves open. Forget finishes each.
	OpenOrders []string `json:"open_orders,omitempty"`
}

// Erase erases values for good. Names, times and authors stay. It returns when the erasure is in force, and its entries
// are verified. [Ledger.WaitErased] waits until the bytes are gone.
func (l *Ledger) Erase(ctx context.Context, order Order) (*Ordered, error) {
	return l.OrderErasure(ctx, ActionErase, order)
}

// OrderErasure sets or ends a hold, a rule of retention, the guard or a right, confirms a request, or runs retention.
func (l *Ledger) OrderErasure(ctx context.Context, action Action, order Order) (_ *Ordered, err error) {
	call, err := order.call(action)
	// As a write, for its idempotency key.
	write := &Write{Key: "erasure", IdempotencyKey: order.IdempotencyKey}
	if err = cmp.Or(err, write.check()); err != nil {
		return nil, err
	}
	progress := write.progress(nil)
	defer func() { err = progress.label(err) }()
	if err := l.meet(ctx); err != nil {
		return nil, err
	}
	if order.DryRun {
		write.IdempotencyKey = ""
	}
	text, _, err := l.client.send(ctx, call, write.IdempotencyKey, answerLengthMax)
	if err != nil {
		return nil, err
	}
	found, err := l.proveOrder(ctx, action, &order, text)
	if order.DryRun {
		return found, err
	}
	progress.isPartial = true
	return found, unproved(err, write)
}

func (l *Ledger) proveOrder(ctx context.Context, action Action, order *Order, text []byte) (*Ordered, error) {
	var told struct {
		Ordered
		Entries []uint64
	}
	if json.Unmarshal(text, &told) != nil || told.Entries == nil {
		return nil, unexpected("the answer to an order cannot be read")
	}
	if told.Written && len(told.Entries) == 0 {
		return nil, failed("sent", errors.New("the node says that it wrote the order, and names no entry"))
	}
	for _, index := range told.Entries {
		found, err := l.Erasure(ctx, index)
		if err != nil {
			return nil, err
		}
		if !order.isOrdered(action, found, told.Written) || told.Written && found.Requested != told.Requested {
			return nil, failed("sent", fmt.Errorf("entry %d is not what was ordered", index), found.Receipt)
		}
		told.Erasures = append(told.Erasures, found)
	}
	// The requests of one transaction end together.
	if told.Written && action == ActionEnd && !slices.ContainsFunc(told.Erasures, func(e *Erasure) bool { return e.Ends == order.Basis }) {
		return nil, failed("sent", errors.New("the node has ended another entry"), told.Erasures[0].Receipt)
	}
	return &told.Ordered, nil
}

func (o *Order) call(action Action) (*call, error) {
	named := 0
	for _, isGiven := range []bool{o.Key != "", o.Prefix != "", o.AllKeys} {
		if isGiven {
			named++
		}
	}
	destroys := action == ActionErase || action == ActionRetain
	hasKeys := destroys || action == ActionHold || action == ActionAllow
	switch {
	case named > 1 || hasKeys != (named == 1) || destroys && o.AllKeys:
		return nil, invalid("erase and retain take a Key or a Prefix that is not empty; hold and allow also AllKeys; the others none")
	case o.OnlyIndexes != (o.Indexes != nil) || o.OnlyIndexes && (len(o.Indexes) == 0 || len(o.Indexes) > erasedIndexesMax):
		return nil, invalid("OnlyIndexes comes with 1 to %d Indexes; leave both out to erase all versions", erasedIndexesMax)
	case !referenceForm.MatchString(o.Reference):
		return nil, invalid("a reference has at most 64 of A-Z a-z 0-9 - _ . found %q", shown(o.Reference))
	case o.Age < 0 || o.Age%time.Millisecond != 0:
		return nil, invalid("an age is a number of milliseconds, such as 90 * 24 * time.Hour; found %v", o.Age)
	}
	body := struct {
		*Order
		keyMembers
		Action       Action  `json:"action"`
		PrefixBase64 *[]byte `json:"prefix_base64,omitempty"`
		StartBase64  []byte  `json:"start_base64,omitempty"`
		EndBase64    []byte  `json:"end_base64,omitempty"`
		Tombstones   *bool   `json:"tombstones,omitempty"`
		AgeMs        *int64  `json:"age_ms,omitempty"`
	}{Order: o, keyMembers: toMembers(o.Key), Action: action}
	if start, end := o.bounds(); o.Exact && (o.Key != "" || strings.HasSuffix(o.Prefix, "/")) {
		// The node checks a name, but not a range.
		body.keyMembers, body.StartBase64, body.EndBase64 = keyMembers{}, []byte(start), []byte(end)
	} else if prefix := append([]byte{}, o.Prefix...); hasKeys && o.Key == "" {
		body.PrefixBase64 = &prefix
	}
	if o.NoTombstones {
		body.Tombstones = new(bool)
	}
	if ageMs := o.Age.Milliseconds(); ageMs > 0 || action == ActionGuard {
		body.AgeMs = &ageMs
	}
	return jsonCall("/v1/erasures", body)
}

// bounds returns the first key of the order, and the first key after it.
func (o *Order) bounds() (start, end string) {
	if o.Key != "" {
		return o.Key, o.Key + "\x00"
	}
	return o.Prefix, endOf(o.Prefix)
}

func (o *Order) isOrdered(action Action, found *Erasure, written bool) bool {
	start, end := o.bounds()
	overlaps := (end == "" || found.Start < end) && (found.End == "" || start < found.End)
	fits := found.Start == start && found.End == end && found.OnlyIndex == 0
	switch {
	case action == ActionConfirm:
		return found.Basis != 0
	case action == ActionRun || found.Ground == "retention":
		// A new rule of retention runs at once.
		return found.Action == ActionErase && (action == ActionRun || action == ActionRetain || action == ActionErase && !written)
	case !written:
		return found.Action == action && overlaps
	case o.OnlyIndexes:
		fits = overlaps && found.OnlyIndex != 0 && slices.Contains(o.Indexes, found.OnlyIndex)
	}
	return fits && found.Action == action && found.Reference == o.Reference && found.AgeMs == uint64(o.Age.Milliseconds()) &&
		(action != ActionErase || found.Ground == cmp.Or(o.Ground, "request")) &&
		found.SecondAuthor == o.SecondAuthor && found.Principal == o.Principal
}

// Erasure returns the erasure entry at an index, verified.
func (l *Ledger) Erasure(ctx context.Context, index uint64) (*Erasure, error) {
	kept := l.lastErasure.Load()
	if kept == nil || kept.Index != index {
		known := l.client.known.Load()
		text, _, err := l.client.send(ctx, newCall(http.MethodGet, fmt.Sprintf("/v1/erasures/%d/receipt", index)), "", receiptLengthMax)
		if err != nil {
			return nil, err
		}
		version, checkpoint, err := verifyReceipt(string(text), l.checkSigned)
		if err != nil {
			return nil, err
		}
		if version.Index != index {
			return nil, version.failed("erasure", fmt.Errorf("the receipt is for index %d, asked for was %d", version.Index, index))
		}
		if err := l.accept(ctx, checkpoint, known, nil); err != nil {
			return nil, err
		}
		if kept, err = version.asErasure(); err != nil {
			return nil, err
		}
		l.lastErasure.Store(kept)
	}
	// A copy: the caller may change what it gets.
	found := *kept
	return &found, nil
}

// proveErased returns an Erased if the erasure that the node names covers the version, and else why not.
func (l *Ledger) proveErased(ctx context.Context, version *Version, by uint64) error {
	if by == 0 {
		return version.failed("erasure", fmt.Errorf("the node names no erasure of entry %d", version.Index))
	}
	erasure, err := l.Erasure(ctx, by)
	if err != nil {
		return err
	}
	erased, err := version.erasedBy(erasure)
	if err != nil {
		return err
	}
	return erased
}

// checkKept is nil unless the node says that a value is erased: by naming the erasure, or after it has redacted a receipt
// that must open the value. Then it is the result of proveErased.
func (l *Ledger) checkKept(ctx context.Context, version *Version, by uint64) error {
	if by != 0 {
		return l.proveErased(ctx, version, by)
	}
	return l.checkUnredacted(ctx, version, false)
}

// checkUnredacted is checkKept for a version whose erasure the node has not named.
func (l *Ledger) checkUnredacted(ctx context.Context, version *Version, inBase64 bool) error {
	if version.opening != nil || version.Kind != KindPut {
		return nil
	}
	_, err := l.value(ctx, version, inBase64)
	if errors.As(err, new(*Refused)) {
		return nil
	}
	return err
}

// value fetches the value of a proved put. It is the node's word.
func (l *Ledger) value(ctx context.Context, version *Version, inBase64 bool) ([]byte, error) {
	found, err := l.client.get(ctx, version.Key, &reading{index: strconv.FormatUint(version.Index, 10), proved: true, inBase64: inBase64})
	if refused := saidErased(err); refused != nil {
		return nil, l.proveErased(ctx, version, refused.ErasedBy)
	} else if err != nil {
		return nil, err
	}
	return found.Value, nil
}

func saidErased(err error) (refused *Refused) {
	if errors.As(err, &refused) && refused.Code == "erased" {
		return refused
	}
	return nil
}

func asErased(err error) (erased *Erased) {
	errors.As(err, &erased)
	return erased
}

// WaitErased waits until the erasure at this index is carried out on all nodes and in the archive, and returns the done
// entry. If the context ends first, [Unreachable] says who still has the bytes.
func (l *Ledger) WaitErased(ctx context.Context, index uint64) (*Erasure, error) {
	erasure, err := l.Erasure(ctx, index)
	if err != nil {
		return nil, err
	}
	if erasure.Action != ActionErase || erasure.Requested {
		return nil, invalid("entry %d erases nothing, so it is never done; hint: a request must be confirmed first", index)
	}
	for {
		status, err := l.Unverified().ErasureStatus(ctx, index)
		if err != nil {
			return nil, err
		}
		if status.State == "done" {
			done, err := l.Erasure(ctx, status.ClosedBy)
			if err == nil {
				err = done.checkDone(erasure)
			}
			if err != nil {
				return nil, err
			}
			return done, nil
		}
		if !sleep(ctx, erasurePoll) {
			return nil, &Unreachable{Err: fmt.Errorf("%w; erasure %d goes on: nodes %+v, archive %+v", ctx.Err(), index, status.Nodes, status.Archive)}
		}
	}
}

// ErasureStatus is an erasure entry as a node describes it. Nothing in it is verified: [Ledger.Erasure] has all its fields.
type ErasureStatus struct {
	Index     uint64
	Action    Action
	Reference string
	// State is requested, confirmed, ended, in_force or done. ClosedBy is the entry that confirmed, ended or reported it.
	State    string
	ClosedBy uint64 `json:"closed_by"`
	// Nodes and Archive say who still has the bytes. Only [Unverified.ErasureStatus] asks for them.
	Nodes   []Holder
	Archive *Holder
}

// A Holder is a node, or the archive, and how far it is with an erasure.
type Holder struct {
	NodeID  uint64 `json:"node_id"`
	InForce bool   `json:"in_force"`
	Done    bool
	Problem string
}

// ErasureStatus returns the state of an erasure entry, and who still has its bytes.
func (u Unverified) ErasureStatus(ctx context.Context, index uint64) (*ErasureStatus, error) {
	call, status := newCall(http.MethodGet, fmt.Sprintf("/v1/erasures/%d", index)), &ErasureStatus{}
	call.missing = missingPossible
	if err := u.ledger.client.read(ctx, call, status); err != nil {
		return nil, err
	}
	return status, nil
}

// Erasures lists the erasure entries from this index on, oldest first.
func (u Unverified) Erasures(ctx context.Context, from uint64) iter.Seq2[*ErasureStatus, error] {
	return func(yield func(*ErasureStatus, error) bool) {
		for next := &from; next != nil; {
			var page struct {
				Erasures []*ErasureStatus
				Next     *uint64
			}
			call := newCall(http.MethodGet, "/v1/erasures")
			call.query.Set("from", strconv.FormatUint(*next, 10))
			if err := u.ledger.client.read(ctx, call, &page); err != nil {
				yield(nil, err)
				return
			}
			for _, status := range page.Erasures {
				if !yield(status, nil) {
					return
				}
			}
			next = page.Next
		}
	}
}
