package codec

import (
	"reflect"
	"strings"
	"unsafe"
)

// Any array of 16 bytes is a UUID if its tag says so. Without the option, a uuid.UUID is plain bytes, as plugins have stored it.

const (
	uuidPattern = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
	hexDigits   = "0123456789abcdef"
)

// IsNamedUUID says whether the type is a struct that only embeds a UUID, with its tag.
func IsNamedUUID(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || t.NumField() != 1 {
		return false
	}
	f := t.Field(0)
	return f.Anonymous && f.Type.AssignableTo(reflect.TypeFor[[16]byte]()) && f.Tag.Get("hostd") == "uuid"
}

// HoldsUUID says whether the type is 16 bytes, with or without the option uuid.
func (t *Type) HoldsUUID() bool { return t.Kind == UUID || t.Kind == FixedBytes && t.Size == 16 }

// withUUIDs applies the option uuid, also inside pointers, slices and maps. It returns the same plan if that changes nothing.
func (t *Type) withUUIDs() *Type {
	if t == nil || t.innermost().Elem != nil {
		return t
	}
	own := *t
	if t.HoldsUUID() {
		own.Kind = UUID
	} else if own.Key, own.Elem = t.Key.withUUIDs(), t.Elem.withUUIDs(); own.Key == t.Key && own.Elem == t.Elem {
		return t
	}
	return &own
}

func uuidText(p unsafe.Pointer) string {
	text := make([]byte, 0, len(uuidPattern))
	for _, b := range (*[16]byte)(p) {
		if uuidPattern[len(text)] == '-' {
			text = append(text, '-')
		}
		text = append(text, hexDigits[b>>4], hexDigits[b&15])
	}
	return String(text)
}

// ParseUUID reads the form with hyphens, and says whether it is valid.
func ParseUUID(text string, p unsafe.Pointer) bool {
	if text = strings.ToLower(text); len(text) != len(uuidPattern) {
		return false
	}
	id, digits := (*[16]byte)(p), 0
	for i := range len(text) {
		if digit := strings.IndexByte(hexDigits, text[i]); digit >= 0 && uuidPattern[i] == 'x' {
			id[digits/2] = id[digits/2]<<4 | byte(digit)
			digits++
		} else if text[i] != '-' || uuidPattern[i] != '-' {
			return false
		}
	}
	return true
}
