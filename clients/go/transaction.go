package scribe

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
)

const operationsMax = 1_024

// A Transaction collects writes that take effect together or not at all, and conditions on other keys. Each key may appear
// once. Nothing is sent before [Transaction.Commit], which also reports a wrong argument of the other methods.
type Transaction struct {
	ledger     *Ledger
	operations []map[string]operation
	writes     []Write
	err        error
}

type operation struct {
	writeMembers
	IfAbsent bool    `json:"if_absent,omitempty"`
	IfIndex  *uint64 `json:"if_index,omitempty"`
}

// Transaction begins a transaction.
func (l *Ledger) Transaction() *Transaction { return &Transaction{ledger: l} }

// Put appends a value. It takes [ContentType], [Metadata], [IfAbsent] and [IfIndex].
func (t *Transaction) Put(key string, value []byte, options ...WriteOption) *Transaction {
	return t.add("put", newWrite(&Write{Key: key, Value: bytes.Clone(value)}, options))
}

// Delete appends a tombstone. It takes [IfIndex].
func (t *Transaction) Delete(key string, options ...WriteOption) *Transaction {
	return t.add("delete", newWrite(&Write{Key: key, Delete: true}, options))
}

// Check is a condition on a key that is not written: [IfAbsent] or [IfIndex]. It leaves no entry, so that it held is the
// node's word.
func (t *Transaction) Check(key string, condition WriteOption) *Transaction {
	// As a tombstone, it has no value and no metadata.
	return t.add("check", newWrite(&Write{Key: key, Delete: true}, []WriteOption{condition}))
}

func (t *Transaction) add(kind string, write *Write) *Transaction {
	var err error
	switch {
	case write.archived || write.IdempotencyKey != "":
		err = invalid("Archived and IdempotencyKey are options of Commit")
	case kind == "check" && !write.hasCondition():
		err = invalid("a check has one condition: IfAbsent or IfIndex")
	default:
		err = write.check()
	}
	if err != nil && t.err == nil {
		t.err = invalid("operation %d: %v", len(t.operations), err)
	}
	t.operations = append(t.operations, map[string]operation{kind: {write.members(), write.ifAbsent, write.ifIndex}})
	if kind != "check" {
		t.writes = append(t.writes, *write)
	}
	return t
}

// Commit sends all operations, and returns a verified entry for each put and delete, in their order. It takes
// [IdempotencyKey] and [Archived]. If a condition fails, nothing is written, and [Refused] names the Operation.
func (t *Transaction) Commit(ctx context.Context, options ...WriteOption) (_ []*Entry, err error) {
	whole := newWrite(&Write{Key: "transaction"}, options)
	switch {
	case t.err != nil:
		return nil, t.err
	case len(t.writes) == 0 || len(t.operations) > operationsMax:
		return nil, invalid("a transaction has 1 to %d operations, with a put or delete; found %d operations and %d writes",
			operationsMax, len(t.operations), len(t.writes))
	case whole.hasCondition() || whole.ContentType != "" || len(whole.Metadata) > 0:
		return nil, invalid("Commit takes IdempotencyKey and Archived; conditions and metadata belong to an operation")
	}
	if err := whole.check(); err != nil {
		return nil, err
	}
	progress := whole.progress(nil)
	defer func() { err = progress.label(err) }()
	call, err := jsonCall("/v1/transactions", map[string]any{"operations": t.operations})
	if err != nil {
		return nil, err
	}
	if err := t.ledger.meet(ctx); err != nil {
		return nil, err
	}
	call.query.Set("wait", whole.wait("published"))
	call.header.Set("Scribe-Prove", t.ledger.proofWanted())
	whole.known = t.ledger.client.known.Load()
	text, header, err := t.ledger.client.send(ctx, call, whole.IdempotencyKey, answerLengthMax)
	if err != nil {
		return nil, err
	}
	var answer struct {
		Entries []struct{ Index uint64 }
		Proof   *along
	}
	if err := json.Unmarshal(text, &answer); err != nil || len(answer.Entries) != len(t.writes) {
		return nil, &OutcomeUnknown{IdempotencyKey: whole.IdempotencyKey, Last: unexpected("the answer does not have %d results", len(t.writes))}
	}
	progress.index = &answer.Entries[0].Index
	whole.replayed = header.Get("Scribe-Replayed") == "true"
	var named []*Listed
	for at, write := range t.writes {
		named = append(named, &Listed{Key: write.Key, Index: answer.Entries[at].Index})
	}
	entries, err := t.verify(ctx, whole, named, answer.Proof)
	return entries, unproved(err, whole)
}

// verify checks that the entries are what was sent, and one transaction.
func (t *Transaction) verify(ctx context.Context, whole *Write, named []*Listed, came *along) ([]*Entry, error) {
	versions, err := t.ledger.proveWith(ctx, named, whole.known, came)
	if err != nil {
		return nil, asSent(err)
	}
	var entries []*Entry
	var erased error
	for at, version := range versions {
		position, write := uint64(at), t.writes[at]
		isInPlace := version.position == position && version.length == uint64(len(versions)) && version.Index == versions[0].Index+position
		if !isInPlace {
			return nil, version.failed("sent", fmt.Errorf("entry %d is not write %d of one transaction", version.Index, at))
		}
		write.isNew, write.known, write.replayed = whole.isNew, whole.known, whole.replayed
		entry, err := t.ledger.compare(ctx, &write, version)
		if err != nil && asErased(err) == nil {
			return nil, err
		}
		entries, erased = append(entries, entry), cmp.Or(erased, err)
	}
	if erased != nil {
		return nil, erased
	}
	return entries, nil
}
