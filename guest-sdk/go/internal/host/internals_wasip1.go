//go:build hostd

package host

import (
	"errors"
	"unsafe"
)

// This file has all that depends on private parts of Go's runtime. It links only with -checklinkname=0, which
// `hostctl plugin build` passes together with the tag `hostd`.

// globalRand has the first fields of the generator from which the runtime seeds those of its threads (runtime/rand.go).
//
//go:linkname globalRand runtime.globalRand
var globalRand struct {
	_           uintptr
	_           [32]byte
	buffer      [32]uint64
	_           [4]uint64
	next, count uint32
}

// mathRand is the generator of math/rand, which the package makes when it is nil. It buffers bytes for rand.Read.
//
//go:linkname mathRand math/rand.globalRandGenerator
var mathRand unsafe.Pointer

// mainThread stands for the only thread. Only its address is used.
//
//go:linkname mainThread runtime.m0
var mainThread byte

//go:linkname tracebackMode runtime.traceback_cache
var tracebackMode uint32

//go:linkname bootstrapRand runtime.bootstrapRand
func bootstrapRand() uint64

//go:linkname seedThread runtime.mrandinit
func seedThread(thread unsafe.Pointer)

//go:linkname canPreempt runtime.canPreemptM
func canPreempt(thread unsafe.Pointer) bool

// isInRuntime says whether the runtime does work of its own, during which no code of the plugin runs.
//
//go:nosplit
func isInRuntime() bool { return !canPreempt(unsafe.Pointer(&mainThread)) }

// canReseed checks that globalRand has the layout that is declared here.
func canReseed() bool {
	return bootstrapRand() == globalRand.buffer[(globalRand.next-1)%32]
}

// Reseed seeds the generator of math/rand and of maps from the command's generator. The runtime has seeded it before
// the first command, where every instance gets the same numbers.
func Reseed() {
	mathRand = nil
	for i := range 4 {
		globalRand.buffer[i] = Random()
	}
	globalRand.next, globalRand.count = 0, 4
	seedThread(unsafe.Pointer(&mainThread))
}

// exitAfterCrash makes the runtime exit after a crash, as in a program. In a library it would trap without a reason.
func exitAfterCrash() bool {
	const tracebackCrash = 1
	tracebackMode &^= tracebackCrash
	return true
}

// loadZone is where time.LoadLocation finds rules without files. Package time/tzdata sets it.
//
//go:linkname loadZone time.loadFromEmbeddedTZData
var loadZone func(name string) (string, error)

// A time.Location is a copy of the rules, which would not follow an update of the cluster's.
func init() {
	if loadZone == nil {
		loadZone = func(name string) (string, error) {
			return "", errors.New(`time.LoadLocation has no zones in a plugin; use hostd.Zone("` + name + `")`)
		}
	}
}
