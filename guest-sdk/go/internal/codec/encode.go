package codec

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"unicode/utf8"
	"unsafe"
)

// Append appends the value encoding of the value at p.
func (t *Type) Append(out []byte, p unsafe.Pointer) []byte {
	switch t.Kind {
	case Int, Uint, Time, Duration:
		number, isNegative := t.integer(p)
		return appendInteger(out, number, isNegative)
	case Text:
		return append(out, ValidText(*(*string)(p))...)
	case Record:
		for i := range t.Fields {
			f := &t.Fields[i]
			fieldType, value := f.Type, f.In(p)
			if fieldType.Kind == Option {
				if fieldType, value = fieldType.Elem, pointerAt(value); value == nil {
					continue
				}
			}
			out = binary.LittleEndian.AppendUint32(out, f.tag)
			start := len(out)
			// A call costs more than a short text does.
			if fieldType.Kind == Text {
				out = append(out, ValidText(*(*string)(value))...)
			} else {
				out = fieldType.Append(out, value)
			}
			if length := len(out) - start; length < 0x80 {
				out[start-1] = byte(length)
			} else {
				out = setLongLength(out, start)
			}
		}
		return out
	}
	return t.appendOther(out, p)
}

// appendOther has the rarer kinds. Go's code for WebAssembly pays for the size of a function at each call.
func (t *Type) appendOther(out []byte, p unsafe.Pointer) []byte {
	switch t.Kind {
	case Bool:
		return append(out, *(*byte)(p))
	case Float:
		return binary.LittleEndian.AppendUint64(out, floatBits(t.float(p)))
	case Timestamp, Date:
		return t.sinceEpoch(p).appendValue(out)
	case Decimal:
		return t.units(p).appendValue(out)
	case Bytes, FixedBytes, UUID:
		return append(out, t.content(p)...)
	case Option:
		if value := pointerAt(p); value != nil {
			return t.Elem.Append(append(out, 1), value)
		}
	case List:
		for i := range (*slice)(p).len {
			out = t.Elem.appendChild(out, t.item(p, i))
		}
	case Tuple:
		for i := range t.Fields {
			out = t.Fields[i].Type.appendChild(out, t.Fields[i].In(p))
		}
	case Map:
		for _, entry := range t.entries(p) {
			out = t.Elem.appendChild(t.Key.appendChild(out, entry.key), entry.value)
		}
	case Enum, OneOf:
		f, value := t.variant(p)
		if out = append(out, byte(f.tag), byte(f.tag>>8), byte(f.tag>>16)); value != nil {
			return f.Type.Elem.Append(out, value)
		}
	}
	return out
}

// appendChild appends a value after its length.
func (t *Type) appendChild(out []byte, p unsafe.Pointer) []byte {
	return setLength(t.Append(append(out, 0), p), len(out)+1)
}

// setLength writes the length of out[start:] in front of it, where one byte is reserved.
func setLength(out []byte, start int) []byte {
	if len(out)-start >= 0x80 {
		return setLongLength(out, start)
	}
	out[start-1] = byte(len(out) - start)
	return out
}

//go:noinline
func setLongLength(out []byte, start int) []byte {
	return slices.Replace(out, start-1, start, binary.AppendUvarint(nil, uint64(len(out)-start))...)
}

func appendInteger(out []byte, number uint64, isNegative bool) []byte {
	if number == 0 {
		return out
	}
	magnitude := number
	if isNegative {
		magnitude = ^number
	}
	// One more bit holds the sign, so the largest uint64 has 9 bytes.
	end := len(out) + bits.Len64(magnitude)/8 + 1
	return append(binary.LittleEndian.AppendUint64(out, number), 0)[:end]
}

// floatBits gives every NaN the same bits.
func floatBits(number float64) uint64 {
	if math.IsNaN(number) {
		return 0x7ff8 << 48
	}
	return math.Float64bits(number)
}

// IsText is [utf8.ValidString], which takes one byte at a time at the end of a text, and so in all of a short one.
func IsText(text string) bool {
	if len(text) >= 8 {
		start, last := *(*unsafe.Pointer)(unsafe.Pointer(&text)), len(text)-8
		all := *(*uint64)(start) | *(*uint64)(unsafe.Add(start, last))
		for at := 8; at < last && all&0x8080808080808080 == 0; at += 8 {
			all |= *(*uint64)(unsafe.Add(start, at))
		}
		if all&0x8080808080808080 == 0 {
			return true
		}
	}
	return utf8.ValidString(text)
}

// ValidText panics at text that hostd and other SDKs could not read.
func ValidText(text string) string {
	if !IsText(text) {
		panic("a string is not valid UTF-8; use []byte for other bytes")
	}
	return text
}
