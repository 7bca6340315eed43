package scribe

import (
	"reflect"
	"runtime"
	"sync"
)

// attachments has what the client knows about an error beyond its fields, by the error's address.
//
// The released error types can gain no field, because a program may build them without field names. A wrapper would break
// err.(*Refused). An address does not keep its error alive, and a finalizer removes the entry before the address is used again.
var attachments sync.Map

// A wrappedError lets an error of another package have an attachment.
type wrappedError struct{ error }

func (e *wrappedError) Unwrap() error { return e.error }

// attach returns a copy of the error with this one attachment. Several writes of an upload may share the original.
func attach(err error, attachment any) error {
	if kind := reflect.TypeOf(err); kind.Kind() != reflect.Pointer || kind.Elem().PkgPath() != reflect.TypeFor[Refused]().PkgPath() {
		err = &wrappedError{err}
	}
	own := reflect.New(reflect.TypeOf(err).Elem())
	own.Elem().Set(reflect.ValueOf(err).Elem())
	address := own.Pointer()
	attachments.Store(address, attachment)
	runtime.SetFinalizer(own.Interface(), func(any) { attachments.Delete(address) })
	return own.Interface().(error)
}

// attached finds an attachment of this type on an error, or on one that it wraps.
func attached[T any](err error) (found T, ok bool) {
	if value := reflect.ValueOf(err); value.Kind() == reflect.Pointer {
		attachment, _ := attachments.Load(value.Pointer())
		if found, ok = attachment.(T); ok {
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
