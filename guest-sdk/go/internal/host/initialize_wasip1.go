package host

import (
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
)

// isReset is set if hostd puts the memory back after each call.
var isReset bool

// IsReset says whether a command's garbage vanishes with it.
func IsReset() bool { return isReset }

// Initialize leaves the runtime in the state in which each call is to begin. What it does not prepare, each call would.
func Initialize(spareBytes uint32) {
	const heapBytes, sizeMax, stackBytes = 8 << 20, 2 << 10, 32 << 10
	// hostd replaces an instance after a call that has opened a stream or grown the memory.
	openStream(stdout)
	openStream(stderr)
	// This is twice the heap at which Go begins to collect, so a call that keeps little never grows the memory.
	percent := debug.SetGCPercent(-1)
	Uncleared(int(min(heapBytes, spareBytes/4)))
	checkTimers()
	canReseed()
	// The first time.Now looks up the local zone.
	_ = time.Local.String()
	// Otherwise the next collection might be due in each call.
	collectExceptPools()
	debug.SetGCPercent(percent)
	// The collection has taken away the span from which objects of each size are cut.
	for size := 8; size <= sizeMax; size += max(8, size/64*8) {
		keptBytes, keptPointers = make([]byte, size), make([]*byte, size/8)
	}
	chunk = shared.chunk[:]
	next, end, isChunkUnused = 0, 0, true
	held, unseen, clockWasRead = nil, 0, false
	growStack(stackBytes)
	Begin()
	isReset = true
}

// These keep the compiler from leaving out an allocation.
var (
	keptBytes    []byte
	keptPointers []*byte
)

//go:noinline
func growStack(bytes int) byte {
	var frame [1 << 10]byte
	if bytes > 2*len(frame) {
		frame[bytes%len(frame)] = growStack(bytes - len(frame))
	}
	return frame[bytes%len(frame)]
}

// earlyUse is a use of the clock or of random numbers while packages are initialized.
type earlyUse struct {
	isClock bool
	callers [32]uintptr
}

var (
	earlyUses     [16]earlyUse
	earlyUseCount int
)

// noteEarlyUse must not allocate.
func noteEarlyUse(isClock bool) {
	if earlyUseCount < len(earlyUses) {
		use := &earlyUses[earlyUseCount]
		use.isClock = isClock
		runtime.Callers(2, use.callers[:])
		if !slices.Contains(earlyUses[:earlyUseCount], *use) {
			earlyUseCount++
		} else {
			*use = earlyUse{}
		}
	}
}

// WarnOfEarlyUses writes a line of standard error for each place, which `hostctl plugin build` shows. It panics if the
// author's code has drawn cryptographic bytes, because a key of these would be the same in every cluster.
func WarnOfEarlyUses() {
	var shown []string
	for _, use := range earlyUses[:earlyUseCount] {
		text := " draws random numbers while packages are initialized. They are always the same there, " +
			"and a generator that they seed repeats its numbers in each call; draw them in a command\n"
		if use.isClock {
			text = " reads the clock while packages are initialized. The date is 1970 there, " +
				"and a generator that it seeds repeats its numbers in each call; read it in a command\n"
		}
		place, isOwnKey := use.place()
		if isOwnKey && !use.isClock {
			panic(place + " gets random bytes from crypto/rand while packages are initialized. They are the same in every " +
				"cluster there; make keys and ids in a command, or use a secret setting")
		}
		if place != "" && !slices.Contains(shown, place+text) {
			shown = append(shown, place+text)
			write(stderr, "warning: "+place+text)
		}
	}
}

// place is the author's line, or else that of a dependency whose generator this SDK does not seed.
func (use *earlyUse) place() (place string, isOwnKey bool) {
	frames, isCrypto := runtime.CallersFrames(use.callers[:]), false
	for isMore := true; isMore; {
		var frame runtime.Frame
		frame, isMore = frames.Next()
		line := ":" + strconv.Itoa(frame.Line)
		if file, isOwn := strings.CutPrefix(frame.File, module+"/"); isOwn {
			return file + line, isCrypto
		}
		isCrypto = isCrypto || strings.HasPrefix(frame.File, "crypto/")
		// The first part of a dependency's path is a domain.
		domain, _, _ := strings.Cut(frame.File, "/")
		isHandled := func(prefix string) bool { return strings.HasPrefix(frame.File, prefix) }
		if strings.Contains(domain, ".") && !slices.ContainsFunc(handledModules, isHandled) {
			place = frame.File + line
		}
	}
	return place, false
}

// handledModules are this SDK, and those of ids_wasip1.go.
var handledModules = []string{
	"hostd.local/sdk", "github.com/oklog/ulid", "github.com/rs/xid", "github.com/segmentio/ksuid", "go.mongodb.org/mongo-driver",
}
