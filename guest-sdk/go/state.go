package hostd

import (
	"encoding/binary"
	"iter"
	"math"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// The first bytes of the SDK's keys. They are the same in all SDKs, and never change.
const (
	tagCounter = 1
	tagJob     = 5
)

// Get returns the value at a plain key.
//
// The state is one ordered map of bytes, in which tables, counters and jobs are stored too. Their keys begin with a byte
// below 0x10, so plain keys should begin with a higher one, as all printable text does.
func (*View) Get(key []byte) (value []byte, ok bool) { return host.Get(key) }

// GetMany returns the values at several plain keys, with nil for those that have none. It is one call to hostd.
func (*View) GetMany(keys ...[]byte) [][]byte { return host.GetMany(keys) }

// Put sets the value at a plain key.
func (*Context) Put(key, value []byte) { host.Put(key, value) }

// Delete removes a plain key, if it exists.
func (*Context) Delete(key []byte) { host.Delete(key) }

// Range is a range of plain keys.
type Range struct {
	// Start is the first key.
	Start []byte
	// End is the first key after the range, or nil for the end of the state.
	End []byte
	// Reverse makes a scan go from the last key to the first.
	Reverse bool
	// KeysOnly makes a scan leave the values out.
	KeysOnly bool
	// Limit is the most keys, or 0 for no limit.
	Limit uint32
}

// Prefix returns the range of all keys that begin with these bytes.
func Prefix(prefix []byte) Range {
	for last := len(prefix) - 1; last >= 0; last-- {
		if prefix[last] < 0xff {
			return Range{Start: prefix, End: append(prefix[:last:last], prefix[last]+1)}
		}
	}
	return Range{Start: prefix}
}

// Scan yields the plain keys of a range with their values, in order.
func (*View) Scan(r Range) iter.Seq2[[]byte, []byte] { return host.Scan(host.Range(r)) }

// DeleteRange removes the plain keys of a range, from its start up to its limit, and returns how many there were.
func (*Context) DeleteRange(r Range) int { return int(host.DeleteRange(host.Range(r))) }

// Counter is the name of a whole number in the state, which is 0 at first.
//
//	const visits hostd.Counter = "visits"
type Counter string

func (c Counter) key() []byte { return codec.Prefix(tagCounter, string(c)) }

// Get returns its value.
func (c Counter) Get(Reader) int64 { return getCounter(c.key()) }

// Set sets its value.
func (c Counter) Set(_ *Context, value int64) { setCounter(c.key(), value) }

// Add adds to it and returns its new value. It panics if that is outside the range of int64.
func (c Counter) Add(_ *Context, amount int64) int64 { return addCounter(c.key(), amount) }

func getCounter(key []byte) int64 {
	value, ok := host.Get(key)
	if !ok {
		return 0
	}
	if len(value) != 8 {
		panic("a counter has a value that is no number; was its key written as a plain key?")
	}
	return int64(binary.LittleEndian.Uint64(value))
}

func setCounter(key []byte, value int64) {
	if value == 0 {
		host.Delete(key)
		return
	}
	var bytes [8]byte
	binary.LittleEndian.PutUint64(bytes[:], uint64(value))
	host.Put(key, bytes[:])
}

func addCounter(key []byte, amount int64) int64 {
	value := getCounter(key)
	if amount > 0 && value > math.MaxInt64-amount || amount < 0 && value < math.MinInt64-amount {
		panic("a counter would leave the range of int64")
	}
	setCounter(key, value+amount)
	return value + amount
}
