// Stress stores all that Go's runtime could make differ between nodes. If any of it does, their digests differ.
package main

import (
	cryptorand "crypto/rand"
	"encoding/binary"
	oldrand "math/rand"
	"math/rand/v2"
	"time"
	"unsafe"

	hostd "hostd.local/sdk"
)

const (
	count hostd.Counter = "calls"
	sum   hostd.Counter = "sum"
)

func init() {
	hostd.Register(hostd.Plugin{Name: "stress", Summary: "Stores Go's own time, random numbers and map order"})
	hostd.Write("churn", churn)
	hostd.Read("calls", calls)
	hostd.Write("fail", fail)
}

type node struct {
	next *node
	_    [120]byte
}

// recent lives through several collections, so the collector has pointers to follow and the heap has holes.
var recent [64]*node

// churn folds the clock, random numbers, the order of a map and an address into a stored sum, and replies with the number
// of its calls.
func churn(ctx *hostd.Context, _ hostd.None) (int64, error) {
	hash := uint64(sum.Get(ctx))
	fold := func(value uint64) { hash = (hash ^ value) * 0x100000001b3 }

	fold(uint64(time.Now().UnixNano()))
	fold(rand.Uint64())
	fold(oldrand.Uint64())
	var secret [8]byte
	cryptorand.Read(secret[:])
	fold(binary.LittleEndian.Uint64(secret[:]))
	for key := range map[uint64]bool{1: true, 2: true, 3: true, 4: true} {
		fold(key)
	}
	garbage := &node{next: &node{}}
	recent[hash%uint64(len(recent))] = garbage
	// The address depends on all that the allocator and the collector have done in this instance.
	fold(uint64(uintptr(unsafe.Pointer(garbage))))

	sum.Set(ctx, int64(hash))
	return count.Add(ctx, 1), nil
}

// calls replies with the number of calls of churn.
func calls(view *hostd.View, _ hostd.None) (int64, error) {
	return count.Get(view), nil
}

// fail panics after it has written.
func fail(ctx *hostd.Context, _ hostd.None) (hostd.None, error) {
	count.Add(ctx, 1)
	panic("as asked")
}

func main() {}
