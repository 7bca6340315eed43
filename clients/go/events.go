package scribe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
)

// Append appends each event as a new version of one key, in order, also equal ones. It returns when all are verified. An
// event is a []byte, a string, or anything that package json can write. Of the options, it takes [ContentType], [Metadata]
// and [IdempotencyKey].
//
// With an error it returns the events that were verified before. If one was refused, [Refused] has its position as
// Operation. No later one is appended.
func (l *Ledger) Append(ctx context.Context, key string, events []any, options ...WriteOption) ([]*Entry, error) {
	shared := newWrite(&Write{Key: key, isEvent: true}, options)
	if err := shared.check(); err != nil {
		return nil, err
	}
	if len(shared.IdempotencyKey) > 200 || shared.hasCondition() || shared.archived {
		return nil, invalid("Append takes no condition, does not wait for the archive, and its idempotency key has at most 200 characters")
	}
	// All are read first, so that a wrong one is found before any is sent.
	writes := make([]Write, len(events))
	for at, event := range events {
		write := *shared
		write.IdempotencyKey, write.hasMadeKey = fmt.Sprintf("%s.%d", shared.IdempotencyKey, at), shared.isNew
		var err error
		switch event := event.(type) {
		case []byte:
			write.Value = event
		case string:
			write.Value = []byte(event)
		default:
			write.Value, err = marshalWhole(event)
			write.ContentType = cmp.Or(write.ContentType, "application/json")
		}
		if err = cmp.Or(err, write.check()); err != nil {
			return nil, invalid("event %d cannot be sent: %s", at, shown(err.Error()))
		}
		writes[at] = write
	}
	var entries []*Entry
	var erased error
	done, last := 0, uint64(0)
	for entry, err := range l.sendEvents(ctx, writes) {
		var version *Version
		if gone := asErased(err); gone != nil {
			version, erased, err = gone.Version, cmp.Or(erased, err), nil
		} else if err == nil {
			version = &entry.Version
		}
		if err == nil && done > 0 && version.Index <= last {
			err = version.failed("sent", fmt.Errorf("event %d is entry %d, not after the event before it", done, version.Index))
		}
		if err != nil {
			whole := WriteOutcome{Outcome: Unknown, IdempotencyKey: shared.IdempotencyKey}
			isPartial := done > 0 || writes[0].mayBeAppended
			if !isPartial && OutcomeOf(err).Outcome == NotWritten {
				whole.Outcome = NotWritten
			}
			return entries, attach(endedAt(err, done, isPartial, shared.IdempotencyKey), whole)
		}
		if done, last = done+1, version.Index; erased == nil {
			entries = append(entries, entry)
		}
	}
	if done < len(writes) {
		return entries, &OutcomeUnknown{IdempotencyKey: shared.IdempotencyKey, Last: fmt.Errorf("event %d has no result", done)}
	}
	return entries, shared.progress(OutcomeOf(erased).Index).label(erased)
}

// sendEvents sends a single event as a put, which takes one round trip, and other lists as an upload. The results and errors
// are those of PutMany either way.
func (l *Ledger) sendEvents(ctx context.Context, writes []Write) iter.Seq2[*Entry, error] {
	if len(writes) != 1 {
		return l.PutMany(ctx, slices.Values(writes))
	}
	write := writes[0]
	write.Value = bytes.Clone(write.Value)
	entry, err := l.write(ctx, &write)
	isUnknown := errors.As(err, new(*OutcomeUnknown))
	if write.needsUpload {
		writes[0].known, writes[0].mayBeAppended = write.known, isUnknown
		return l.PutMany(ctx, slices.Values(writes))
	}
	if refused := new(Refused); errors.As(err, &refused) && !isUnknown {
		switch {
		case refused.Code == "not_published":
			err = &OutcomeUnknown{IdempotencyKey: write.IdempotencyKey, Last: refused}
		// As for several events, of which the first may match those of the earlier call.
		case refused.Code == "idempotency_mismatch":
			err = attach(err, WriteOutcome{Outcome: Unknown})
		}
	}
	return func(yield func(*Entry, error) bool) { yield(entry, err) }
}

// needsUpload reports whether a put failed for a reason that need not apply to an upload. A put carries metadata in headers,
// which a proxy may drop or limit. A gateway may also reject its method, path or content type.
func needsUpload(err error) bool {
	if unknown := new(OutcomeUnknown); errors.As(err, &unknown) {
		err = unknown.Last
	}
	var refused *Refused
	return errors.As(err, &refused) &&
		(refused.isByGateway || refused.Code == "metadata_invalid" || refused.Status == http.StatusRequestHeaderFieldsTooLarge)
}

// endedAt is the error of Append after `done` events were verified. If an event is appended or may be, it must not say that
// nothing was written.
func endedAt(err error, done int, isPartial bool, idempotencyKey string) error {
	var refused *Refused
	var unknown *OutcomeUnknown
	switch {
	case errors.As(err, &unknown):
		return &OutcomeUnknown{IdempotencyKey: idempotencyKey, Last: unknown.Last}
	case errors.As(err, &refused):
		named := *refused
		named.Operation = &done
		earlier := "; those before it are appended"
		if done == 0 {
			earlier = ""
		}
		named.Detail = fmt.Sprintf("event %d was refused%s: %s", done, earlier, refused.Detail)
		return &named
	case isPartial && !errors.As(err, new(*VerificationFailed)):
		return &OutcomeUnknown{IdempotencyKey: idempotencyKey, Last: err}
	}
	return err
}
