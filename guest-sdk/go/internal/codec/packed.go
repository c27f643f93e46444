package codec

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"unsafe"
)

// Jobs store their keys and states as the Rust SDK does: see StateKey and StateValue in guest-sdk/src/state.

// Prefix returns the bytes with which all keys of a counter, table or kind of jobs begin.
func Prefix(tag byte, name string) []byte {
	prefix := append(appendEscaped([]byte{tag}, name), 0, 0)
	// Without spare capacity, appending to it makes a copy.
	return prefix[:len(prefix):len(prefix)]
}

// IsJobKey says whether the type can be the key of jobs.
func (t *Type) IsJobKey() bool {
	if t.Kind != Tuple {
		return t.Kind == Unit || t.IsScalar() && t.Kind != Float && t.Kind != Enum && t.Kind != Duration
	}
	return t.allFields((*Type).IsJobKey)
}

// IsJobState says whether the type can be the state of jobs.
func (t *Type) IsJobState() bool {
	switch t.Kind {
	case Option, List:
		return t.Elem.IsJobState()
	case Tuple:
		return t.allFields((*Type).IsJobState)
	}
	return t.Kind != Map
}

func (t *Type) allFields(holds func(*Type) bool) bool {
	for i := range t.Fields {
		if !holds(t.Fields[i].Type) {
			return false
		}
	}
	return true
}

// signBit is flipped in keys, so that negative numbers sort first.
func (t *Type) signBit() byte {
	if t.Kind == Int || t.Kind == Timestamp || t.Kind == Date || t.Kind == Decimal {
		return 0x80
	}
	return 0
}

// AppendJobKey appends the key of a job.
func (t *Type) AppendJobKey(out []byte, p unsafe.Pointer) []byte {
	switch t.Kind {
	case Text:
		return append(appendEscaped(out, ValidText(t.content(p))), 0, 0)
	case Bytes:
		return append(appendEscaped(out, t.content(p)), 0, 0)
	case Bool, FixedBytes, UUID:
		return append(out, t.memory(p)...)
	case Int, Uint, Time:
		number, _ := t.integer(p)
		start := len(out)
		out = binary.BigEndian.AppendUint64(out, number<<(64-8*t.Size))[:start+int(t.Size)]
		out[start] ^= t.signBit()
	case Timestamp, Date, Decimal:
		start := len(out)
		out = t.appendPacked(out, p)
		slices.Reverse(out[start:])
		out[start] ^= t.signBit()
	case Tuple:
		for i := range t.Fields {
			out = t.Fields[i].Type.AppendJobKey(out, t.Fields[i].In(p))
		}
	}
	return out
}

// CutJobKey reads the key of a job from the front of the input.
func (t *Type) CutJobKey(in []byte, p unsafe.Pointer) (rest []byte, ok bool) {
	switch t.Kind {
	case Text, Bytes:
		content, rest, ok := cutEscaped(in)
		if !ok || len(rest) == 0 || rest[0] != 0 {
			return nil, false
		}
		return rest[1:], t.Decode(content, p)
	case Tuple:
		return t.cutFields(in, p, (*Type).CutJobKey)
	case Int, Uint, Time, Timestamp, Date, Decimal:
		if len(in) < int(t.Size) {
			return nil, false
		}
		packed := slices.Clone(in[:t.Size])
		packed[0] ^= t.signBit()
		slices.Reverse(packed)
		_, ok = t.cutPacked(packed, p)
		return in[t.Size:], ok
	}
	return t.cutPacked(in, p)
}

// AppendJobState appends the state of a job.
func (t *Type) AppendJobState(out []byte, p unsafe.Pointer) []byte {
	if t.Kind == Text || t.Kind == Bytes {
		return t.Append(out, p)
	}
	return t.appendPacked(out, p)
}

// DecodeJobState reads the state of a job, as [Type.Decode] reads a value.
func (t *Type) DecodeJobState(in []byte, p unsafe.Pointer) bool {
	if t.Kind == Text || t.Kind == Bytes {
		return t.Decode(in, p)
	}
	rest, ok := t.cutPacked(in, p)
	return ok && len(rest) == 0
}

func (t *Type) appendPacked(out []byte, p unsafe.Pointer) []byte {
	switch t.Kind {
	case Text, Bytes, Record, Enum, OneOf:
		return t.appendChild(out, p)
	case Timestamp, Date:
		// Their sizes in memory are those of an i128 and an i32, as which they are packed.
		return t.sinceEpoch(p).appendLittleEndian(out, int(t.Size))
	case Decimal:
		// It too has the size of an i128 in memory.
		return t.units(p).appendLittleEndian(out, int(t.Size))
	case Duration:
		nanoseconds, _ := t.integer(p)
		return binary.LittleEndian.AppendUint64(out, nanoseconds)
	case Option:
		if pointerAt(p) == nil {
			return append(out, 0)
		}
		return t.Elem.appendPacked(append(out, 1), pointerAt(p))
	case List:
		out = binary.AppendUvarint(out, uint64((*slice)(p).len))
		for i := range (*slice)(p).len {
			out = t.Elem.appendPacked(out, t.item(p, i))
		}
		return out
	case Tuple:
		for i := range t.Fields {
			out = t.Fields[i].Type.appendPacked(out, t.Fields[i].In(p))
		}
		return out
	}
	return append(out, t.memory(p)...)
}

func (t *Type) cutPacked(in []byte, p unsafe.Pointer) (rest []byte, ok bool) {
	switch t.Kind {
	case Text, Bytes, Record, Enum, OneOf:
		ok = t.decodeChild(&in, p)
		return in, ok
	case Option:
		if len(in) == 0 || in[0] > 1 {
			return nil, false
		} else if in[0] == 0 {
			return in[1:], true
		}
		return t.Elem.cutPacked(in[1:], t.Elem.NewIn(p))
	case List:
		return t.cutPackedList(in, p)
	case Tuple:
		return t.cutFields(in, p, (*Type).cutPacked)
	}
	if len(in) < int(t.Size) || t.Kind == Bool && in[0] > 1 {
		return nil, false
	}
	if t.Kind == Timestamp || t.Kind == Date {
		return in[t.Size:], t.setSinceEpoch(p, readInt128(in[:t.Size]))
	}
	if t.Kind == Decimal {
		return in[t.Size:], t.setUnits(p, readInt128(in[:t.Size]))
	}
	if t.Kind == Duration {
		return in[8:], t.SetInteger(p, binary.LittleEndian.Uint64(in), false)
	}
	return in[copy(t.memory(p), in):], true
}

func (t *Type) cutPackedList(in []byte, p unsafe.Pointer) (rest []byte, ok bool) {
	count, start := binary.Uvarint(in)
	if start <= 0 || count > math.MaxInt32 || t.Elem.Size > 0 && count > uint64(len(in)) {
		return nil, false
	}
	t.MakeList(p, int(count))
	rest, ok = in[start:], true
	for i := 0; ok && i < int(count); i++ {
		rest, ok = t.Elem.cutPacked(rest, t.item(p, i))
	}
	return rest, ok
}

type cutter func(*Type, []byte, unsafe.Pointer) ([]byte, bool)

func (t *Type) cutFields(in []byte, p unsafe.Pointer, cut cutter) (rest []byte, ok bool) {
	rest, ok = in, true
	for i := 0; ok && i < len(t.Fields); i++ {
		rest, ok = cut(t.Fields[i].Type, rest, t.Fields[i].In(p))
	}
	return rest, ok
}

// memory returns the bytes of a value without pointers. Numbers are little-endian, as in all of WebAssembly.
func (t *Type) memory(p unsafe.Pointer) []byte { return unsafe.Slice((*byte)(p), t.Size) }

// appendEscaped appends bytes with 00 FF for each 00.
func appendEscaped(out []byte, content string) []byte {
	for {
		zero := strings.IndexByte(content, 0)
		if zero < 0 {
			return append(out, content...)
		}
		out, content = append(append(out, content[:zero]...), 0, 0xff), content[zero+1:]
	}
}

// cutEscaped splits the input at the first 00 that is not escaped.
func cutEscaped(in []byte) (content, rest []byte, ok bool) {
	for i := 0; i < len(in); i++ {
		if in[i] == 0 && (i+1 == len(in) || in[i+1] != 0xff) {
			return content, in[i+1:], true
		}
		if content = append(content, in[i]); in[i] == 0 {
			i++
		}
	}
	return nil, nil, false
}
