package codec

import (
	"encoding/binary"
	"math/bits"
	"unsafe"

	"hostd.local/sdk/internal/calendar"
)

// A Timestamp and a Date are encoded as integers: nanoseconds and days since the Unix epoch. In memory they are the types
// of package calendar.

// int128 is in two's complement. The nanoseconds of a timestamp need up to 69 bits.
type int128 struct {
	high int64
	low  uint64
}

// readInt128 reads up to 16 bytes in little-endian order, and extends their sign.
func readInt128(in []byte) (n int128) {
	// The size of a timestamp from 1973 to 2262.
	if len(in) == 8 {
		low := binary.LittleEndian.Uint64(in)
		return int128{int64(low) >> 63, low}
	}
	if len(in) > 0 && in[len(in)-1] >= 0x80 {
		n = int128{-1, 1<<64 - 1}
	}
	for i := len(in) - 1; i >= 0; i-- {
		n = int128{n.high<<8 | int64(n.low>>56), n.low<<8 | uint64(in[i])}
	}
	return n
}

func (n int128) add(amount int64) int128 {
	low, carry := bits.Add64(n.low, uint64(amount), 0)
	return int128{n.high + amount>>63 + int64(carry), low}
}

// bitLength is the number of bits without the sign.
func (n int128) bitLength() int {
	sign := n.high >> 63
	if n.high != sign {
		return 64 + bits.Len64(uint64(n.high^sign))
	}
	return bits.Len64(n.low ^ uint64(sign))
}

func (n int128) appendLittleEndian(out []byte, size int) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(out, n.low), uint64(n.high))[:len(out)+size]
}

func (n int128) appendValue(out []byte) []byte {
	if n == (int128{}) {
		return out
	}
	return n.appendLittleEndian(out, n.bitLength()/8+1)
}

// sinceEpoch reads a Timestamp or Date.
func (t *Type) sinceEpoch(p unsafe.Pointer) int128 {
	if t.Kind == Date {
		return int128{}.add((*calendar.Date)(p).UnixDays())
	}
	seconds, nanoseconds := (*calendar.Timestamp)(p).Unix()
	high, low := bits.Mul64(uint64(seconds), 1e9)
	if seconds < 0 {
		high -= 1e9
	}
	return int128{int64(high), low}.add(nanoseconds)
}

// setSinceEpoch writes a Timestamp or Date, and says whether it is in range.
func (t *Type) setSinceEpoch(p unsafe.Pointer, n int128) (ok bool) {
	switch length := n.bitLength(); {
	case t.Kind == Date && length < 32:
		*(*calendar.Date)(p), ok = calendar.FromUnixDays(int64(n.low))
	case t.Kind == Timestamp && length < 72:
		// Div64 is unsigned. Adding 2⁶⁴ seconds makes the number positive, and leaves the quotient's 64 bits as they are.
		if n.high < 0 {
			n.high += 1e9
		}
		seconds, nanoseconds := bits.Div64(uint64(n.high), n.low, 1e9)
		*(*calendar.Timestamp)(p), ok = calendar.FromUnix(int64(seconds), int64(nanoseconds))
	}
	return ok
}

// calendarText returns a Timestamp or Date as callers see it.
func (t *Type) calendarText(p unsafe.Pointer) string {
	if t.Kind == Date {
		return (*calendar.Date)(p).String()
	}
	return (*calendar.Timestamp)(p).String()
}
