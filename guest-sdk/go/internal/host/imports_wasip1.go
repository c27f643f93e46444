package host

import (
	"runtime"
	"unsafe"
)

// result is where hostd writes a result of more than one word. It is static, because the stack can move while hostd
// allocates. Another goroutine can run at any function call, so it is read before the next one.
var result struct {
	_     [0]uint64
	words [6]uint32
}

// Get returns the value at a key.
func Get(key []byte) ([]byte, bool) {
	Release()
	stateGet(data(key), size(key), unsafe.Pointer(&result))
	if byte(result.words[0]) == 0 {
		return nil, false
	}
	return Import(result.words[1], result.words[2]), true
}

// GetMany returns the values at several keys, with nil for those that have none.
func GetMany(keys [][]byte) [][]byte {
	escape(keys)
	list, values := make([][2]uint32, len(keys)), make([][]byte, len(keys))
	for i, key := range keys {
		list[i] = [2]uint32{address(key), size(key)}
	}
	Release()
	stateGetMany(data(list), size(list), unsafe.Pointer(&result))
	for i, option := range unsafe.Slice((*[3]uint32)(Pointer(result.words[0])), len(keys)) {
		if byte(option[0]) != 0 {
			values[i] = Import(option[1], option[2])
		}
	}
	runtime.KeepAlive(keys)
	return values
}

// Put sets the value at a key.
func Put(key, value []byte) { statePut(data(key), size(key), data(value), size(value)) }

// Delete removes a key.
func Delete(key []byte) { stateDelete(data(key), size(key)) }

func scan(r Range) []byte {
	Release()
	stateScan(data(r.Start), size(r.Start), r.End != nil, data(r.End), size(r.End), r.Reverse, r.KeysOnly, r.Limit,
		unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// DeleteRange removes the keys of a range, and returns their number.
func DeleteRange(r Range) uint64 {
	return stateDeleteRange(data(r.Start), size(r.Start), r.End != nil, data(r.End), size(r.End), false, false, r.Limit)
}

// Date returns the command's date, in nanoseconds since the Unix epoch.
//
//go:nosplit
func Date() uint64 {
	wallClockNow(unsafe.Pointer(&result))
	return *(*uint64)(unsafe.Pointer(&result))*1e9 + uint64(result.words[2])
}

// Timer returns the time at which a timer is due.
func Timer(id string) (uint64, bool) {
	timerGet(id, unsafe.Pointer(&result))
	return *(*uint64)(unsafe.Pointer(&result.words[2])), byte(result.words[0]) != 0
}

// Publish publishes an event.
func Publish(topic string, payload []byte) { eventsPublish(topic, data(payload), size(payload)) }

// Caller returns the client's identity.
func Caller() string {
	Release()
	callerIdentity(unsafe.Pointer(&result))
	return string(Import(result.words[0], result.words[1]))
}

// Claim returns a claim of the end user who calls.
func Claim(name string) (string, bool) {
	Release()
	claimsClaim(name, unsafe.Pointer(&result))
	if byte(result.words[0]) == 0 {
		return "", false
	}
	return string(Import(result.words[1], result.words[2])), true
}

func data[T any](items []T) unsafe.Pointer { return unsafe.Pointer(unsafe.SliceData(items)) }
func size[T any](items []T) uint32         { return uint32(len(items)) }
func address(bytes []byte) uint32          { return uint32(uintptr(data(bytes))) }

var (
	never bool
	sink  any
)

// escape moves all that a value points to onto the heap, where its address stays the same.
func escape(value any) {
	if never {
		sink = value
	}
}

//go:wasmimport hostd:plugin/state@0.1.0 get
//go:noescape
func stateGet(key unsafe.Pointer, keySize uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/state@0.1.0 get-many
//go:noescape
func stateGetMany(keys unsafe.Pointer, count uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/state@0.1.0 put
//go:noescape
func statePut(key unsafe.Pointer, keySize uint32, value unsafe.Pointer, valueSize uint32)

//go:wasmimport hostd:plugin/state@0.1.0 delete
//go:noescape
func stateDelete(key unsafe.Pointer, keySize uint32)

//go:wasmimport hostd:plugin/state@0.1.0 scan
//go:noescape
func stateScan(start unsafe.Pointer, startSize uint32, hasEnd bool, end unsafe.Pointer, endSize uint32,
	reverse, keysOnly bool, limit uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/state@0.1.0 delete-range
//go:noescape
func stateDeleteRange(start unsafe.Pointer, startSize uint32, hasEnd bool, end unsafe.Pointer, endSize uint32,
	reverse, keysOnly bool, limit uint32) uint64

// Now returns the command's time.
//
//go:wasmimport hostd:plugin/clock@0.1.0 now
func Now() uint64

// HasPassed says whether [Now] is this time or later, without reading the clock.
//
//go:wasmimport hostd:plugin/deadlines@0.1.0 has-passed
func HasPassed(time uint64) bool

// Latest returns the latest time that it can be. In a read it is cheaper than [Now].
//
//go:wasmimport wasi:clocks/monotonic-clock@0.2.0 now
func Latest() uint64

//go:wasmimport wasi:clocks/wall-clock@0.2.0 now
func wallClockNow(result unsafe.Pointer)

// Random draws a number from the command's generator. Unlike `hostd:plugin/random`, this import also works while
// packages are initialized.
//
//go:wasmimport wasi:random/insecure@0.2.0 get-insecure-random-u64
func Random() uint64

// secretBits draws from the command's cryptographic bytes, for crypto/rand.
//
//go:wasmimport wasi:random/random@0.2.0 get-random-u64
func secretBits() uint64

// SetTimer sets a timer.
//
//go:wasmimport hostd:plugin/timer@0.1.0 set
func SetTimer(id string, at uint64)

// CancelTimer cancels a timer.
//
//go:wasmimport hostd:plugin/timer@0.1.0 cancel
func CancelTimer(id string)

//go:wasmimport hostd:plugin/timer@0.1.0 get
func timerGet(id string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/events@0.1.0 publish
//go:noescape
func eventsPublish(topic string, payload unsafe.Pointer, payloadSize uint32)

// Log writes a line to the node's log.
//
//go:wasmimport hostd:plugin/log@0.1.0 write
func Log(level uint32, message string)

//go:wasmimport hostd:plugin/caller@0.1.0 identity
func callerIdentity(result unsafe.Pointer)

//go:wasmimport hostd:plugin/claims@0.1.0 claim
func claimsClaim(name string, result unsafe.Pointer)

// Database returns the number of the selected database.
//
//go:wasmimport hostd:plugin/databases@0.1.0 selected
func Database() uint32

// SelectDatabase selects a database for the rest of the command.
//
//go:wasmimport hostd:plugin/databases@0.1.0 select
func SelectDatabase(number uint32)

// ClearDatabase empties the selected database.
//
//go:wasmimport hostd:plugin/databases@0.1.0 clear
func ClearDatabase()

// SwapDatabases exchanges two databases.
//
//go:wasmimport hostd:plugin/databases@0.1.0 swap
func SwapDatabases(one, other uint32)

// RequireTyped does nothing. Without its import, hostd refuses a plugin with tables or compound types.
//
//go:wasmimport hostd:plugin/typed@0.1.0 require
func RequireTyped()

// RequireTriggers does nothing. Its import makes a hostd without routes and schedules refuse the plugin.
//
//go:wasmimport hostd:plugin/triggers@0.1.0 require
func RequireTriggers()
