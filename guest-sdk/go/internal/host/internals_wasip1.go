//go:build hostd

package host

import (
	"errors"
	"runtime"
	"unsafe"
)

// This file has all that depends on private parts of Go's runtime. It links only with -checklinkname=0, which
// `hostctl plugin build` passes together with the tag `hostd`. It uses only a Go that this file is tested with.

// chaCha8 is the state of a thread's generator (internal/chacha8rand). It computes a new buffer from the seed when next
// reaches count.
type chaCha8 struct {
	buffer               [32]uint64
	seed                 [4]uint64
	next, count, counter uint32
}

// generator is that of the only thread, once [canReseed] has found it.
var generator *chaCha8

// mathRand is the generator of math/rand, which the package makes when it is nil. It buffers bytes for rand.Read.
//
//go:linkname mathRand math/rand.globalRandGenerator
var mathRand unsafe.Pointer

// source is the Source of math/rand, and source2 that of math/rand/v2.
type (
	source interface {
		Int63() int64
		Seed(int64)
	}
	source2 interface{ Uint64() uint64 }
)

// mathRand2 is the generator of math/rand/v2, or nil if the plugin lacks that package.
//
//go:linkname mathRand2 math/rand/v2.globalRand
var mathRand2 *struct{ source source2 }

// notingSource has the runtime's numbers, and notes who draws them while packages are initialized.
type notingSource struct{}

func (s notingSource) Int63() int64 { return int64(s.Uint64() >> 1) }
func (notingSource) Seed(int64)     {}

func (notingSource) Uint64() uint64 {
	noteIfEarly(false)
	return runtimeRand()
}

func init() {
	// The fields of a rand.Rand.
	mathRand = unsafe.Pointer(&struct {
		source source
		_      [4]uint64
	}{source: notingSource{}})
	if mathRand2 != nil {
		mathRand2.source = notingSource{}
	}
}

// mainThread stands for the only thread. Only its address is used.
//
//go:linkname mainThread runtime.m0
var mainThread byte

// runtimeStartTime is 0 until the runtime can run Go code, and initializes the packages.
//
//go:linkname runtimeStartTime runtime.runtimeInitTime
var runtimeStartTime int64

//go:linkname tracebackMode runtime.traceback_cache
var tracebackMode uint32

//go:linkname runtimeRand runtime.rand
func runtimeRand() uint64

//go:linkname canPreempt runtime.canPreemptM
func canPreempt(thread unsafe.Pointer) bool

// isInRuntime says whether the runtime does work of its own, during which no code of the plugin runs.
//
//go:nosplit
func isInRuntime() bool { return !canPreempt(unsafe.Pointer(&mainThread)) }

// canReseed looks for the generator among the fields of the thread: it has the number that it has returned last.
func canReseed() bool {
	const threadBytesMax = 2 << 10
	if generator != nil {
		return true
	}
	last := runtimeRand()
	for offset := uint32(0); offset < threadBytesMax && generator == nil; offset += 8 {
		found := (*chaCha8)(Pointer(uint32(uintptr(unsafe.Pointer(&mainThread))) + offset))
		if found.next-1 < found.count && found.count <= 32 && found.buffer[found.next-1] == last {
			generator = found
		}
	}
	return generator != nil
}

// Reseed seeds the generator of math/rand and of maps, and those of libraries for ids, from the command's generator.
func Reseed() {
	if generator == nil && !canReseed() {
		return
	}
	mathRand = nil
	a, b, c := Random(), Random(), uint64(0)
	generator.seed = [4]uint64{a, b}
	// Without this, a few of the numbers below would give the seed away.
	mask := a*0xbf58476d1ce4e5b9 ^ b
	// A whole buffer costs more fuel than a small command, and each new map takes a number. So the first few are mixed from
	// the seed, with the finalizer of SplitMix64.
	const first, count = 26, 32
	for i := first; i < count; i++ {
		a += 0x9e3779b97f4a7c15
		b = (a^a>>30)*0xbf58476d1ce4e5b9 + b
		c = (b^b>>27)*0x94d049bb133111eb + c
		generator.buffer[i] = c ^ c>>31 ^ mask
	}
	generator.next, generator.count, generator.counter = first, count, 0
	seedIDs()
}

// emptyPools empties each sync.Pool when a collection begins.
//
//go:linkname emptyPools runtime.poolcleanup
var emptyPools func()

// collectExceptPools collects garbage, and keeps what libraries have prepared in pools.
func collectExceptPools() {
	usual := emptyPools
	emptyPools = nil
	runtime.GC()
	emptyPools = usual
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
