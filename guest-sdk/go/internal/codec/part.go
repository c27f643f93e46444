package codec

import (
	"reflect"
	"unsafe"
)

// The forms of a part of a key or a condition: see wit/tables.wit.
const (
	partByValue = 0xfe
	partAbsent  = 0x00
	// These are in the key encoding, for bounds that are no value of their field.
	partText          = 0x02
	partBelowIntegers = "\x01\x00"
	partAboveIntegers = "\x27"
)

// AppendPart appends a scalar as a part of a key.
func (t *Type) AppendPart(out []byte, p unsafe.Pointer) []byte {
	out = append(out, partByValue, 0)
	if t.Kind == Text {
		// Invalid UTF-8 can be looked up: no row has it.
		return setLength(append(out, *(*string)(p)...), len(out))
	}
	return setLength(t.Append(out, p), len(out))
}

// Indexed returns the type that an index over a field of this type sorts by, and whether that is the item of a list.
func (t *Type) Indexed() (item *Type, isList bool) {
	if t.Kind == Option {
		t = t.Elem
	}
	if t.Kind == List {
		return t.Elem, true
	}
	return t, false
}

// AppendOperand appends the value that a query compares a field of this type with. It returns nil if they cannot be compared.
func (t *Type) AppendOperand(out []byte, value any) []byte {
	// An interface holds a pointer as it is, and a scalar by its address.
	given, p := reflect.TypeOf(value), (*[2]unsafe.Pointer)(unsafe.Pointer(&value))[1]
	wanted, _ := t.Indexed()
	switch {
	case given == wanted.Go:
		return wanted.AppendPart(out, p)
	case p == nil && t.Kind == Option:
		return append(out, partAbsent)
	case p == nil:
		return nil
	case given.Kind() == reflect.Pointer:
		given = given.Elem()
	}
	return wanted.appendConverted(out, Of(given, "a value"), p)
}

func (t *Type) appendConverted(out []byte, given *Type, p unsafe.Pointer) []byte {
	var number uint64
	converted := Pointer(&number)
	switch {
	case t.Kind == Float && given.Kind == Float:
		// The constant 0.1 has become a float64 that no float32 is equal to.
		t.SetFloat(converted, given.float(p))
		return t.AppendPart(out, converted)
	case t.Kind == Float && (given.Kind == Int || given.Kind == Duration):
		bits, _ := given.integer(p)
		t.SetFloat(converted, float64(int64(bits)))
		return t.AppendPart(out, converted)
	case t.Kind >= Int && t.Kind <= Duration && (given.Kind == Int || given.Kind == Uint):
		bits, isNegative := given.integer(p)
		if t.SetInteger(converted, bits, isNegative) {
			return given.AppendPart(out, p)
		} else if isNegative {
			return append(out, partBelowIntegers...)
		}
		return append(out, partAboveIntegers...)
	case t.Kind == Decimal && given.isInteger():
		var whole decimal
		given.setUnits(Pointer(&whole), given.rank(p))
		return t.AppendPart(out, Pointer(&whole))
	case t.Kind == Decimal && given.Kind == Decimal, t.isOrdered && (given.Kind == Text || given.Kind == Enum),
		t.HoldsUUID() && given.HoldsUUID():
		// These are alike in memory, and only the field's own type has the right scale or variants.
		return t.AppendPart(out, p)
	case t.Kind == Enum && (given.Kind == Text || given.Kind == Enum):
		return append(appendEscaped(append(out, partText), given.content(p)), 0)
	case t.Kind == given.Kind || t.Kind == FixedBytes && given.Kind == Bytes:
		return given.AppendPart(out, p)
	}
	return nil
}

// AppendTag appends the bytes that stand for the field in stored data.
func (f *Field) AppendTag(out []byte) []byte {
	return append(out, byte(f.tag), byte(f.tag>>8), byte(f.tag>>16))
}

// EncodeConstant returns a value as a field of this type stores it, without its option. It takes what a query does, but no
// number that the field cannot hold. A string is read as an argument of the type.
func (t *Type) EncodeConstant(value any) (encoded []byte, ok bool) {
	wanted, isList := t.Indexed()
	if isList || !wanted.IsScalar() {
		return nil, false
	}
	if given := reflect.Indirect(reflect.ValueOf(value)); given.Kind() == reflect.String && wanted.Kind != Time {
		parsed := wanted.New()
		if ParseArgument(wanted, given.String(), parsed) != "" {
			return nil, false
		}
		return wanted.Append([]byte{}, parsed), true
	}
	part := t.AppendOperand([]byte{}, value)
	if len(part) == 0 || part[0] != partByValue {
		return nil, false
	}
	encoded, _ = cutChild(part[1:])
	return encoded, true
}
