package codec

import (
	"encoding/binary"
	"math/bits"
	"strconv"
	"strings"
	"unsafe"
)

// The first bytes of fields in FoundationDB's tuple encoding.
const (
	keyAbsent = 0x00
	keyBytes  = 0x01
	keyText   = 0x02
	keyZero   = 0x14
	keyFloat  = 0x21
	keyFalse  = 0x26
	keyTrue   = 0x27

	// An integer of more than 8 bytes has its length after these.
	keyLongNegative = 0x0b
	keyLongPositive = 0x1d
)

// AfterAll sorts after the first byte of every field of a key.
const AfterAll = 0xff

// AppendKey appends a scalar or an optional scalar as a field of a key.
func (t *Type) AppendKey(out []byte, p unsafe.Pointer) []byte {
	switch t.Kind {
	case Text:
		return append(appendEscaped(append(out, keyText), *(*string)(p)), 0)
	case Enum:
		variant, _ := t.variant(p)
		return append(appendEscaped(append(out, keyText), variant.Name), 0)
	case Bytes, FixedBytes:
		return append(appendEscaped(append(out, keyBytes), t.content(p)), 0)
	case Bool:
		return append(out, keyFalse+*(*byte)(p))
	case Float:
		number := floatBits(t.float(p))
		return binary.BigEndian.AppendUint64(append(out, keyFloat), number^(uint64(int64(number)>>63)|1<<63))
	case Timestamp, Date:
		return t.sinceEpoch(p).appendKey(out)
	case Option:
		if pointerAt(p) == nil {
			return append(out, keyAbsent)
		}
		return t.Elem.AppendKey(out, pointerAt(p))
	}
	number, isNegative := t.integer(p)
	size := (bits.Len64(number) + 7) / 8
	code := keyZero + size
	if isNegative {
		size = (bits.Len64(-number) + 7) / 8
		number, code = ^-number, keyZero-size
	}
	return binary.BigEndian.AppendUint64(append(out, byte(code)), number<<(64-8*size))[:len(out)+1+size]
}

// IsAbsent says whether the value at p is a nil pointer.
func (t *Type) IsAbsent(p unsafe.Pointer) bool { return t.Kind == Option && pointerAt(p) == nil }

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

// KeyText shows a primary key in a message, such as row-a/7. Its declared fields tell timestamps and dates from numbers.
func KeyText(key []byte, declared ...Field) string {
	var fields []string
	for len(key) > 0 {
		cut := cutFieldText
		if i := len(fields); i < len(declared) && (declared[i].Type.Kind == Timestamp || declared[i].Type.Kind == Date) {
			cut = declared[i].Type.cutCalendarText
		}
		field, rest, ok := cut(key[0], key[1:])
		if !ok {
			field, rest = escapeASCII(key), nil
		}
		fields, key = append(fields, field), rest
	}
	return strings.Join(fields, "/")
}

func cutFieldText(code byte, in []byte) (text string, rest []byte, ok bool) {
	switch code {
	case keyFalse, keyTrue:
		return strconv.FormatBool(code == keyTrue), in, true
	case keyText:
		content, rest, ok := cutEscaped(in)
		return string(content), rest, ok
	case keyBytes:
		content, rest, ok := cutEscaped(in)
		return escapeASCII(content), rest, ok
	}
	sign, size, flipped := "", int(code)-keyZero, byte(0)
	if size < 0 {
		sign, size, flipped = "-", -size, 0xff
	}
	if size > min(8, len(in)) {
		return "", nil, false
	}
	var magnitude uint64
	for _, b := range in[:size] {
		magnitude = magnitude<<8 | uint64(b^flipped)
	}
	return sign + strconv.FormatUint(magnitude, 10), in[size:], true
}

// escapeASCII shows bytes as the Rust SDK does, so that both have the same messages.
func escapeASCII(bytes []byte) string {
	const special, letters, digits = "\t\r\n\\'\"", `trn\'"`, "0123456789abcdef"
	var text []byte
	for _, b := range bytes {
		if i := strings.IndexByte(special, b); i >= 0 {
			text = append(text, '\\', letters[i])
		} else if b < ' ' || b > '~' {
			text = append(text, '\\', 'x', digits[b>>4], digits[b&15])
		} else {
			text = append(text, b)
		}
	}
	return string(text)
}
