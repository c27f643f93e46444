package codec

import (
	"cmp"
	"math"
	"reflect"
	"slices"
	"unsafe"

	"hostd.local/sdk/internal/host"
)

// slice has the layout of every Go slice.
type slice struct {
	data     unsafe.Pointer
	len, cap int
}

func pointerAt(p unsafe.Pointer) unsafe.Pointer { return *(*unsafe.Pointer)(p) }

// String returns bytes as a string, without a copy. They must not change while the string is in use.
func String(b []byte) string { return *(*string)(unsafe.Pointer(&b)) }

// integer reads an Int, Uint, Time or Duration, in two's complement.
func (t *Type) integer(p unsafe.Pointer) (bits uint64, isNegative bool) {
	switch t.Size {
	case 8:
		bits = *(*uint64)(p)
	case 4:
		bits = uint64(*(*uint32)(p))
	case 2:
		bits = uint64(*(*uint16)(p))
	default:
		bits = uint64(*(*uint8)(p))
	}
	unused := (64 - 8*t.Size) & 63
	signed := int64(bits<<unused) >> unused
	if signed >= 0 || t.Kind == Uint || t.Kind == Time {
		return bits, false
	}
	if t.Kind == Duration {
		t.refuseNegative()
	}
	return uint64(signed), true
}

//go:noinline
func (t *Type) refuseNegative() {
	if t.field == "" {
		panic("a negative time.Duration cannot be stored or replied")
	}
	panic(t.field + " is a negative time.Duration, which cannot be stored or replied")
}

// SetInteger writes an Int, Uint, Time or Duration, and says whether it is in the type's range.
func (t *Type) SetInteger(p unsafe.Pointer, bits uint64, isNegative bool) bool {
	unused := (64 - 8*t.Size) & 63
	if t.Kind == Int {
		if int64(bits<<unused)>>unused != int64(bits) || isNegative != (int64(bits) < 0) {
			return false
		}
	} else if isNegative || bits<<unused>>unused != bits || t.Kind == Duration && bits > math.MaxInt64 {
		return false
	}
	switch t.Size {
	case 8:
		*(*uint64)(p) = bits
	case 4:
		*(*uint32)(p) = uint32(bits)
	case 2:
		*(*uint16)(p) = uint16(bits)
	default:
		*(*uint8)(p) = uint8(bits)
	}
	return true
}

func (t *Type) float(p unsafe.Pointer) float64 {
	if t.Size == 4 {
		return float64(*(*float32)(p))
	}
	return *(*float64)(p)
}

// SetFloat writes a Float, and says whether it is in the type's range.
func (t *Type) SetFloat(p unsafe.Pointer, number float64) bool {
	if t.Size == 4 {
		*(*float32)(p) = float32(number)
		return math.IsInf(t.float(p), 0) == math.IsInf(number, 0)
	}
	*(*float64)(p) = number
	return true
}

// SetFloatToInteger writes a Float, and says whether it holds the integer exactly.
func (t *Type) SetFloatToInteger(p unsafe.Pointer, number int64) bool {
	return t.SetFloat(p, float64(number)) && t.float(p) < 1<<63 && int64(t.float(p)) == number
}

// content returns a Text, Enum, Bytes, FixedBytes or UUID without a copy.
func (t *Type) content(p unsafe.Pointer) string {
	if t.Kind == FixedBytes || t.Kind == UUID {
		return unsafe.String((*byte)(p), t.Size)
	}
	// A slice begins as a string does.
	return *(*string)(p)
}

// NewIn points the pointer at p to a new zero value of this type, and returns its address.
func (t *Type) NewIn(p unsafe.Pointer) unsafe.Pointer {
	value := t.New()
	*(*unsafe.Pointer)(p) = value
	return value
}

// New allocates a zero value.
func (t *Type) New() unsafe.Pointer { return host.Zeros(t.Go, t.Size) }

// MakeList is [MakeSlice] for a List.
func (t *Type) MakeList(p unsafe.Pointer, count int) unsafe.Pointer {
	return MakeSlice(t.Elem.Go, t.Elem.Size, p, count)
}

// MakeSlice sets the slice at p to so many zero items, and returns the address of the first. Without items it stays nil.
func MakeSlice(item reflect.Type, itemSize uintptr, p unsafe.Pointer, count int) unsafe.Pointer {
	if count == 0 {
		return nil
	}
	data := host.Zeros(item, itemSize*uintptr(count))
	*(*slice)(p) = slice{data, count, count}
	return data
}

// item returns the address of an item of a List.
func (t *Type) item(p unsafe.Pointer, index int) unsafe.Pointer {
	return unsafe.Add((*slice)(p).data, uintptr(index)*t.Elem.Size)
}

// Copy returns the plan for a value's type, and the address of a copy.
func Copy(value reflect.Value) (*Type, unsafe.Pointer) {
	copied := reflect.New(value.Type())
	copied.Elem().Set(value)
	return Of(value.Type(), "a value"), copied.UnsafePointer()
}

type entry struct{ key, value unsafe.Pointer }

// compare orders two scalars as hostd orders keys.
func (t *Type) compare(a, b unsafe.Pointer) int {
	if t.isOrdered {
		return cmp.Compare(t.position(t.content(a)), t.position(t.content(b)))
	}
	if t.Kind >= Text {
		return cmp.Compare(t.content(a), t.content(b))
	}
	x, y := t.rank(a), t.rank(b)
	return cmp.Or(cmp.Compare(x.high, y.high), cmp.Compare(x.low, y.low))
}

// position returns the place of a variant in the declared order, or -1.
func (t *Type) position(variant string) int {
	return slices.IndexFunc(t.Fields, func(f Field) bool { return f.Name == variant })
}

// rank returns an integer that sorts as a number, a bool or a date does.
func (t *Type) rank(p unsafe.Pointer) int128 {
	switch t.Kind {
	case Timestamp, Date:
		return t.sinceEpoch(p)
	case Float:
		bits := floatBits(t.float(p))
		return int128{0, bits ^ (uint64(int64(bits)>>63) | 1<<63)}
	}
	bits, isNegative := t.integer(p)
	if isNegative {
		return int128{-1, bits}
	}
	return int128{0, bits}
}

// reflected returns a pointer or a map of this type. [reflect.NewAt] would first search for the type of a pointer to it.
func reflected(goType reflect.Type, p unsafe.Pointer) reflect.Value {
	words := [2]unsafe.Pointer{(*[2]unsafe.Pointer)(unsafe.Pointer(&goType))[1], p}
	return reflect.ValueOf(*(*any)(unsafe.Pointer(&words)))
}

// entries returns the entries of a Map in the order of their keys, so that equal maps have equal encodings.
func (t *Type) entries(p unsafe.Pointer) []entry {
	m := reflected(t.Go, pointerAt(p))
	entries := make([]entry, m.Len())
	if len(entries) == 0 {
		return nil
	}
	count := uintptr(len(entries))
	keys, values := host.Zeros(t.Key.Go, t.Key.Size*count), host.Zeros(t.Elem.Go, t.Elem.Size*count)
	each := m.MapRange()
	for i := range count {
		each.Next()
		entries[i] = entry{unsafe.Add(keys, i*t.Key.Size), unsafe.Add(values, i*t.Elem.Size)}
		reflected(t.keyPointer, entries[i].key).Elem().SetIterKey(each)
		reflected(t.elemPointer, entries[i].value).Elem().SetIterValue(each)
	}
	slices.SortFunc(entries, func(a, b entry) int { return t.Key.compare(a.key, b.key) })
	return entries
}
