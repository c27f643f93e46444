package host

import (
	"encoding/binary"
	"math"
	"unsafe"
)

// The shared buffer of wit/world.wit, through which small calls, replies and rows pass. hostd then enters the plugin only
// once for a call. Another goroutine can run at any preemption point, so the functions that use the exchange area have none.

const (
	areaSize = 4 << 10
	// Absent stands for the size of a result that is not in the buffer.
	Absent = math.MaxUint32
)

var shared struct {
	// These are beside the call, so that a call writes fewer pages.
	tokens [24]Token
	// list is what the export returns. Its size is 0 until hostd knows the buffer.
	list           struct{ address, size uint32 }
	call, exchange [areaSize]byte
	// Memory outside of the heap costs nothing until a call writes it, and needs no span from Go's allocator.
	scratch, chunk [256 << 10]byte
}

//go:wasmexport shared-buffer
func exportSharedBuffer() unsafe.Pointer {
	shared.list.address, shared.list.size = address(shared.call[:]), 2*areaSize
	return unsafe.Pointer(&shared.list)
}

// FirstBuffers returns the memory with which the buffers for tokens, and for keys, rows and replies, begin.
func FirstBuffers() ([]Token, []byte) { return shared.tokens[:0], shared.scratch[:0] }

// SharedCall returns the address of the call in the buffer, or of a copy if the author's code could keep parts of it.
func SharedCall(size uint32) uint32 {
	if !isReset {
		return Export(view(shared.call[:size]))
	}
	// The rest of the area is in pages that hostd copies back anyway.
	start := shared.list.address
	next, end, isChunkUnused = start+size, start+areaSize, true
	return start
}

// ShareReply copies a reply to the exchange area, and returns its size there, or [Absent].
func ShareReply(tokens []Token) uint32 {
	const headSize, tokensMax = 9, 128
	// A long reply seldom fits, and the attempt costs fuel.
	if len(tokens) > tokensMax {
		return Absent
	}
	rest := shared.exchange[:]
	for _, token := range tokens {
		var content []byte
		if token.Kind == Text || token.Kind == Bytes {
			content, token.Payload = token.Content(), token.Payload>>32
		}
		if len(rest) < headSize+len(content) {
			return Absent
		}
		rest[0] = byte(token.Kind)
		binary.LittleEndian.PutUint64(rest[1:], token.Payload)
		if rest = rest[headSize:]; len(content) > 0 {
			rest = rest[copy(rest, content):]
		}
	}
	return uint32(areaSize - len(rest))
}

// share copies two byte strings to the exchange area, if they fit and hostd uses it.
//
//go:nosplit
func share(first, second []byte) bool {
	if shared.list.size == 0 || len(first)+len(second) > areaSize {
		return false
	}
	if len(first) > 0 {
		copy(shared.exchange[:], first)
	}
	if len(second) > 0 {
		copy(shared.exchange[len(first):], second)
	}
	return true
}

// sharedResult returns a copy of the result of an import, or nil if it has none.
//
//go:nosplit
func sharedResult(size uint32) []byte {
	if size == Absent {
		return nil
	}
	if size > areaSize {
		tablesTakeOverflow(unsafe.Pointer(&result))
		return Import(result.words[0], result.words[1])
	}
	own := Import(allocate(0, 0, 1, size), size)
	copy(own, shared.exchange[:])
	return own
}
