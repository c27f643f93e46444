//go:build hostd

package host

import (
	"io"
	"reflect"
	"sync"
	"unsafe"
)

// Go initializes packages that do not import each other in an order that changes with its version. So a package may have
// taken a library's source before this one could replace it. These functions change the source itself, in which they
// rely on the library's private fields.

// redirectULIDs changes a *ulid.LockedMonotonicReader.
func redirectULIDs(source io.Reader) {
	type monotonicReader interface {
		io.Reader
		MonotonicRead(uint64, []byte) error
	}
	type fields struct {
		_      sync.Mutex
		reader monotonicReader
	}
	if found := pointerTo("*ulid.LockedMonotonicReader", source); found != nil {
		(*fields)(found).reader = &ulids
	}
}

// redirectKSUIDs changes a *ksuid.randSourceReader, whose only field is a rand.Source64.
func redirectKSUIDs(reader io.Reader) {
	type source64 interface {
		source
		source2
	}
	if found := pointerTo("*ksuid.randSourceReader", reader); found != nil {
		*(*source64)(found) = notingSource{}
	}
}

// pointerTo returns the pointer in a reader of the named type, and otherwise nil.
func pointerTo(name string, reader io.Reader) unsafe.Pointer {
	if reader == &ulids || reflect.TypeOf(reader).String() != name {
		return nil
	}
	return reflect.ValueOf(reader).UnsafePointer()
}
