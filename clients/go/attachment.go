package scribe

import "reflect"

// An attachment is a private field of each error type of this package. It holds what the client knows about the call that
// failed, such as a [WriteOutcome]. A wrapper around the error would break err.(*Refused).
type attachment struct{ attached any }

func (a *attachment) slot() *any { return &a.attached }

type attachable interface {
	error
	slot() *any
}

// A wrappedError lets an error of another package have an attachment.
type wrappedError struct {
	error
	attachment
}

func (e *wrappedError) Unwrap() error { return e.error }

// attach returns a copy of the error with this one attachment. Several writes of an upload may share the original.
func attach(err error, value any) error {
	// A caller's type that embeds one of ours is attachable too, but its copy would share the attachment.
	kind := reflect.TypeOf(err)
	if _, ok := err.(attachable); !ok || kind.Kind() != reflect.Pointer || kind.Elem().PkgPath() != reflect.TypeFor[Refused]().PkgPath() {
		return &wrappedError{err, attachment{value}}
	}
	copied := reflect.New(kind.Elem())
	copied.Elem().Set(reflect.ValueOf(err).Elem())
	own := copied.Interface().(attachable)
	*own.slot() = value
	return own
}

// attached finds an attachment of this type on an error, or on one that it wraps.
func attached[T any](err error) (found T, ok bool) {
	if own, isOwn := err.(attachable); isOwn {
		if found, ok = (*own.slot()).(T); ok {
			return found, true
		}
	}
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		return attached[T](wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range wrapper.Unwrap() {
			if found, ok = attached[T](inner); ok {
				break
			}
		}
	}
	return found, ok
}
