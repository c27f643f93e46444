package host

import (
	"reflect"
	"unsafe"
)

// Go keeps this function for packages outside of its own: see go.dev/issue/67401.
//
//go:linkname mallocgc runtime.mallocgc
func mallocgc(size uintptr, goType unsafe.Pointer, isCleared bool) unsafe.Pointer

// Zeros allocates zero values of a type, with this size in all. Package reflect needs up to three times the fuel.
func Zeros(goType reflect.Type, size uintptr) unsafe.Pointer {
	return mallocgc(size, (*[2]unsafe.Pointer)(unsafe.Pointer(&goType))[1], true)
}

// Uncleared allocates bytes that the caller writes before it reads them. Clearing costs fuel for each byte.
func Uncleared(size int) []byte {
	return unsafe.Slice((*byte)(mallocgc(uintptr(size), nil, false)), size)
}
