package codec

import (
	"reflect"
	"strings"
	"unsafe"
)

// UUIDPackage has the type UUID. Like [DecimalPackage], it is not imported.
var UUIDPackage = "github.com/google/uuid"

const (
	uuidPattern = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
	hexDigits   = "0123456789abcdef"
)

// IsUUID says whether the type is uuid.UUID.
func IsUUID(t reflect.Type) bool {
	return t.Kind() == reflect.Array && t.Name() == "UUID" && t.PkgPath() == UUIDPackage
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
