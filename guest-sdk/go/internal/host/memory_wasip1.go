package host

import "unsafe"

// Values that cross the boundary are cut from chunks of Go's heap. No byte is given out twice, so strings and slices can
// point into a chunk without a copy, and the collector frees it when the last of them is gone.
const (
	chunkSize = 16 << 10
	// A larger value gets an allocation of its own.
	sharedSizeMax = chunkSize / 4
	// The collector gets a turn after so many bytes.
	unseenSizeMax = 256 << 10
	// LargeSize is the size of a reply or a response above which a whole collection must run before the next one comes.
	// None can run while hostd allocates, and Go lets the heap grow to twice what is in use before it starts one: a few
	// values of 16 MiB would fill the memory.
	LargeSize = 2 << 20
)

var (
	chunk []byte
	// The free part of the chunk, as addresses.
	next, end uint32
	// isChunkUnused is set until next and end move into the first chunk of a call.
	isChunkUnused bool
	// The collector does not take an address for a pointer. This keeps memory to which only addresses may lead.
	held [][]byte
	// unseen counts the bytes that were allocated while no collection could start.
	unseen uint32
	// holds counts the goroutines that still need addresses, and so put off [Release].
	holds int
)

// allocate is how hostd gets memory for arguments and results. It never resizes.
//
// A component must not call its host from here. So no collection may start and no other goroutine may run: the function
// has no preemption point, and pins its goroutine while it calls Go's allocator.
//
//go:wasmexport cabi_realloc
//go:nosplit
func allocate(_, _, align, size uint32) uint32 {
	start := (next + align - 1) &^ (align - 1)
	if uint64(start)+uint64(size) < uint64(end) {
		next = start + size
	} else {
		procPin()
		start = allocateAnew(size)
		procUnpin()
	}
	// hostd leaves the padding of records as it is, and a [Token] includes its padding.
	if align > 1 {
		clear(Import(start, size))
	}
	return start
}

func allocateAnew(size uint32) uint32 {
	if !isChunkUnused || size >= uint32(len(chunk)) {
		unseen += max(size, chunkSize)
		if size > sharedSizeMax {
			own := Uncleared(int(size))
			held = append(held, own)
			return address(own)
		}
		held = append(held, chunk)
		chunk = Uncleared(chunkSize)
	}
	start := address(chunk)
	next, end, isChunkUnused = start+size, start+uint32(len(chunk)), false
	return start
}

// Release says that all addresses from hostd have become pointers, and that hostd has read all exported values.
func Release() {
	if len(held) > 0 {
		release()
	}
}

// Go starts and advances collections only when it allocates. Without an ordinary allocation now and then, commands that
// only pass values on would fill the memory.
//
//go:noinline
func release() {
	if holds > 0 {
		return
	}
	held = nil
	if unseen >= unseenSizeMax {
		unseen = 0
		// An object of this size has a span of its own, and each new span makes the allocator look at the heap.
		chunk = Uncleared(chunkSize)
		next = address(chunk)
		end, isChunkUnused = next+chunkSize, false
	}
}

// Hold keeps all addresses valid until [Unhold], also if another goroutine calls hostd meanwhile.
func Hold() {
	Release()
	holds++
}

// Unhold ends a [Hold].
func Unhold() { holds-- }

// Pointer converts an address.
func Pointer(address uint32) unsafe.Pointer {
	wide := uintptr(address)
	return *(*unsafe.Pointer)(unsafe.Pointer(&wide))
}

// Import returns bytes that hostd has written. They are never nil.
func Import(address, size uint32) []byte {
	// unsafe.Slice would call a function for its checks.
	slice := [3]uintptr{uintptr(address), uintptr(size), uintptr(size)}
	return *(*[]byte)(unsafe.Pointer(&slice))
}

// Export copies text or bytes to where hostd can read them until the next [Release], and returns their address.
func Export(content string) uint32 {
	start := allocate(0, 0, 1, uint32(len(content)))
	copy(Import(start, uint32(len(content))), content)
	return start
}

// ExportWords is [Export] for records and lists.
func ExportWords(words []uint32) uint32 {
	start := allocate(0, 0, 4, 4*size(words))
	copy(unsafe.Slice((*uint32)(Pointer(start)), len(words)), words)
	return start
}

//go:linkname procPin runtime.procPin
func procPin() int

//go:linkname procUnpin runtime.procUnpin
func procUnpin()
