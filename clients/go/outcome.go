package scribe

import (
	"errors"
	"net/http"
)

// An Outcome says what became of a write, by the node's word.
type Outcome string

// The outcomes, and what a program does next.
const (
	Written    Outcome = "written"     // it is done
	Unknown    Outcome = "unknown"     // repeat it with the same idempotency key
	NotWritten Outcome = "not_written" // this call wrote nothing
)

// A WriteOutcome is what [OutcomeOf] finds in an error.
type WriteOutcome struct {
	Outcome Outcome
	// IdempotencyKey is empty if an argument was wrong.
	IdempotencyKey string
	// Index is the write's entry, if the node has named one. After "idempotency_mismatch", it is the first request's.
	Index *uint64

	_ struct{} // demands field names, so that the type can grow
}

// OutcomeOf says what became of the write that returned this error. The error may be wrapped. For nil it is [Written].
func OutcomeOf(err error) WriteOutcome {
	if found, ok := attached[WriteOutcome](err); ok {
		return found
	}
	var unknown *OutcomeUnknown
	switch {
	case err == nil:
		return WriteOutcome{Outcome: Written}
	case errors.As(err, &unknown):
		return WriteOutcome{Outcome: Unknown, IdempotencyKey: unknown.IdempotencyKey}
	case errors.As(err, new(*InvalidArgument)):
		return WriteOutcome{Outcome: NotWritten}
	}
	return WriteOutcome{Outcome: Unknown}
}

// A writeProgress says how far a write has come.
type writeProgress struct {
	idempotencyKey string
	// The caller chose the idempotency key, so an earlier call may have written under it.
	mayBeRepeat bool
	// The index is set once the node has acknowledged the write.
	index *uint64
	// A part may be written, and only the same call finishes the rest.
	isPartial bool
}

func (w *Write) progress(index *uint64) writeProgress {
	return writeProgress{idempotencyKey: w.IdempotencyKey, mayBeRepeat: !w.isNew, index: index}
}

// label returns the error with its [WriteOutcome], or nil.
func (p writeProgress) label(err error) error {
	if err == nil {
		return nil
	}
	outcome, index := p.outcome(err)
	return attach(err, WriteOutcome{Outcome: outcome, IdempotencyKey: p.idempotencyKey, Index: index})
}

func (p writeProgress) outcome(err error) (Outcome, *uint64) {
	if p.isPartial || p.index != nil && errors.As(err, new(*VerificationFailed)) {
		return Unknown, p.index
	}
	if p.index != nil {
		return Written, p.index
	}
	if refused := new(Refused); errors.As(err, &refused) {
		switch {
		case refused.Code == "erased" && refused.Index != 0:
			return Written, &refused.Index
		case refused.Code == "erased" || refused.Code == "not_published":
			return Written, refused.CurrentIndex
		case refused.Code == "idempotency_mismatch":
			return NotWritten, refused.CurrentIndex
		}
	}
	// A repeat that the ledger has not judged says nothing about the first call.
	if errors.As(err, new(*OutcomeUnknown)) || IsRetryable(err) && p.mayBeRepeat {
		return Unknown, nil
	}
	return NotWritten, nil
}

// IsRetryable reports whether the same call may succeed later, as after an outage. A proxy reports that as [Refused].
// Repeat a write with the idempotency key of [OutcomeOf].
func IsRetryable(err error) bool {
	if errors.As(err, new(*Unreachable)) || errors.As(err, new(*OutcomeUnknown)) {
		return true
	}
	var refused *Refused
	return errors.As(err, &refused) && (refused.Status == http.StatusRequestTimeout ||
		refused.Status == http.StatusTooManyRequests || refused.Status > http.StatusNotImplemented)
}
