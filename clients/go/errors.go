package scribe

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

// ErrNotFound is what [errors.Is] finds if a node says that a key has no version, or was deleted. That is the node's
// word: only [Ledger.Get] and [Unverified] report it. [Ledger.Latest] proves that a key is absent.
var ErrNotFound = errors.New("not found")

// Unreachable means that no node answered. Nothing was done.
type Unreachable struct {
	// Err says why.
	Err error

	attachment
}

func (e *Unreachable) Error() string {
	if errors.Is(e.Err, context.Canceled) {
		return "ended by the caller: " + shown(e.Err.Error())
	}
	return "cannot reach the ledger: " + shown(e.Err.Error())
}

// Unwrap returns the cause, such as [context.Canceled].
func (e *Unreachable) Unwrap() error { return e.Err }

// Refused means that the ledger refused the request. Branch on Code, never on the text. A write may be in the ledger even
// so: ask [OutcomeOf].
type Refused struct {
	// Code is one of those in docs/api.md, or "status_502" and the like if no node of a ledger answered.
	Code   string
	Status int
	Detail string
	// Hint is a next step, if there is one.
	Hint string
	// CurrentIndex is the index of the key's newest version, with the codes "condition_failed" and "deleted". It is nil
	// if the key has none.
	CurrentIndex *uint64
	// RequestID names the request in the node's log.
	RequestID string
	// Operation says which operation of a transaction, or which event of [Ledger.Append], was refused, from 0. It is nil
	// for other refusals.
	Operation *int
	// Index and ErasedBy come with the code "erased": the version and its erasure, by the node's word. Only [Erased] is proved.
	Index, ErasedBy uint64
	// Lost says that the entry ErasedBy records a loss, and no order to erase.
	Lost bool
	// FilterAt is where the mistake in a query's filter begins and ends, in bytes. It is nil for other refusals.
	FilterAt *[2]int

	// A 4xx response that no node sent. Its code may equal one of a node's.
	isByGateway bool
	attachment
}

func (e *Refused) Error() string {
	if e.Hint != "" {
		return fmt.Sprintf("%s: %s; hint: %s", e.Code, e.Detail, e.Hint)
	}
	return fmt.Sprintf("%s: %s", e.Code, e.Detail)
}

// Is reports whether the target is [ErrNotFound] and the code says the same. Status 404 alone says nothing about a key.
func (e *Refused) Is(target error) bool {
	return target == ErrNotFound && (e.Code == "not_found" || e.Code == "deleted")
}

// VerificationFailed means that an answer is not what the ledger signed. Do not use it, and keep the evidence.
type VerificationFailed struct {
	// Step is what failed: trust, receipt, inclusion, origin, signature, later, key, value, consistency, sent,
	// question, state, complete, version, stale, evidence or erasure.
	Step   string
	Detail string
	// Evidence is the receipt. With the step "consistency" it is two signed checkpoints, the remembered one first: if no
	// node can prove that one extends the other, they show that the ledger has two histories.
	Evidence []string

	attachment
}

func (e *VerificationFailed) Error() string {
	return fmt.Sprintf("verification failed (%s): %s", e.Step, e.Detail)
}

func failed(step string, err error, evidence ...string) error {
	return &VerificationFailed{Step: step, Detail: shown(err.Error()), Evidence: evidence}
}

// NeedsNewerVersion means that this package does not know the format. That is no sign of a forgery, and nothing was
// verified: update the package. [errors.As] also finds a [VerificationFailed] in it, so ask for this type first.
type NeedsNewerVersion struct {
	failure *VerificationFailed
	// The entry that is proved to be in the ledger, if it is one.
	index *uint64

	attachment
}

func (e *NeedsNewerVersion) Error() string { return e.failure.Detail }

// Unwrap returns the step and the evidence.
func (e *NeedsNewerVersion) Unwrap() error { return e.failure }

func newer(step, what string, index *uint64, evidence ...string) error {
	return &NeedsNewerVersion{failure: &VerificationFailed{Step: step, Detail: what + ": it needs a newer version of this package", Evidence: evidence}, index: index}
}

// notMissing keeps [ErrNotFound], which is the node's word, out of a call that asked for a proof.
func notMissing(err error) error {
	if errors.Is(err, ErrNotFound) {
		return unexpected("the node does not have what it must have: %v", err)
	}
	return err
}

// OutcomeUnknown means that a write may be in the ledger, or is there but could not be verified. Send the same write
// again with [IdempotencyKey]: the ledger appends it once.
type OutcomeUnknown struct {
	IdempotencyKey string
	// Last is the last attempt's error. [errors.As] does not look at it: a refusal of the last attempt says nothing about
	// the ones before.
	Last error

	attachment
}

func (e *OutcomeUnknown) Error() string {
	if errors.Is(e.Last, errNoReceipt) || errors.Is(e.Last, errRepeatOrder) {
		return e.Last.Error()
	}
	return fmt.Sprintf("outcome unknown: %v; hint: send the same write again with idempotency key %s", e.Last, e.IdempotencyKey)
}

var errNoReceipt = errors.New("do not send it again: ask for the right to read the key, or write with Unverified().Put")

// Is finds [context.Canceled] and [context.DeadlineExceeded] if the caller's context ended the write.
func (e *OutcomeUnknown) Is(target error) bool {
	return (target == context.Canceled || target == context.DeadlineExceeded) && errors.Is(e.Last, target)
}

// InvalidArgument means that an argument cannot be used. Nothing was sent.
type InvalidArgument struct {
	Detail string

	attachment
}

func (e *InvalidArgument) Error() string { return e.Detail }

func invalid(format string, arguments ...any) error {
	return &InvalidArgument{Detail: fmt.Sprintf(format, arguments...)}
}

// UnexpectedAnswer means that the answer is not of this API, or of a newer one.
type UnexpectedAnswer struct {
	Detail string

	attachment
}

func (e *UnexpectedAnswer) Error() string { return "unexpected answer: " + e.Detail }

func unexpected(format string, arguments ...any) error {
	return &UnexpectedAnswer{Detail: shown(fmt.Sprintf(format, arguments...))}
}

// shown makes text from elsewhere fit for a terminal: what does not print is escaped, and the text is cut.
func shown(text string) string {
	var out strings.Builder
	length := 0
	for _, r := range text {
		piece := string(r)
		if !unicode.IsPrint(r) {
			piece = fmt.Sprintf("\\u{%x}", r)
		}
		if length += len([]rune(piece)); length >= 1_000 {
			return out.String() + "…"
		}
		out.WriteString(piece)
	}
	return out.String()
}
