package codec

import (
	"fmt"
	"math/bits"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"
)

// DecimalPackage has the type Decimal. The SDK does not import it, so a plugin without decimals neither downloads it nor links
// math/big. Tests set another package.
var DecimalPackage = "github.com/shopspring/decimal"

const (
	digitsMax = 28
	// noScale is the scale of a Decimal without the option. It can pass through calls as text, and has no type in a schema.
	noScale = -1
)

// decimal has the layout of a decimal.Decimal, which is value × 10^exp. A nil value is zero.
type decimal struct {
	value *bigInt
	exp   int32
}

// bigInt has the layout of a big.Int. The least significant word comes first, and the last one is not zero.
type bigInt struct {
	neg bool
	abs []uint64
}

func isLibraryDecimal(t reflect.Type) bool {
	return t.Name() == "Decimal" && t.PkgPath() == DecimalPackage
}

// IsNamedDecimal says whether the type is a struct that only embeds a decimal.Decimal, with a tag.
func IsNamedDecimal(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || t.NumField() != 1 {
		return false
	}
	f := t.Field(0)
	return f.Anonymous && isLibraryDecimal(f.Type) && f.Tag.Get("hostd") != ""
}

// isMisdeclaredDecimal finds `type Money decimal.Decimal`, and a struct that embeds a decimal without a tag.
func isMisdeclaredDecimal(t reflect.Type) bool {
	f := t.Field(0)
	return f.Name == "value" && f.PkgPath == DecimalPackage || f.Anonymous && isLibraryDecimal(f.Type) && t.NumField() == 1
}

func (t *Type) planDecimal(place string) {
	library := t.Go
	if t.scale = noScale; IsNamedDecimal(t.Go) {
		f, name := t.Go.Field(0), t.Go.Name()
		library, t.field = f.Type, "a value of the type "+name
		t.scale = readOptions(f.Tag.Get("hostd"), name, "scale=").scale(name)
	}
	if layout(library) != "value *big.Int;exp int32;" || layout(library.Field(0).Type.Elem()) != "neg bool;abs big.nat;" {
		Mistake(place, "the SDK does not know this version of decimal.Decimal; run `go get %s@v1.4`", DecimalPackage)
	}
}

func layout(t reflect.Type) (fields string) {
	for i := range t.NumField() {
		fields += t.Field(i).Name + " " + t.Field(i).Type.String() + ";"
	}
	return fields
}

func (o Options) scale(place string) int {
	scale, err := strconv.Atoi(o["scale"])
	if err != nil || scale < 0 || scale > digitsMax {
		Mistake(place, "the scale is the number of digits after the point, from 0 to %d", digitsMax)
	}
	return scale
}

// LacksScale says whether the type is a Decimal without a declared scale.
func (t *Type) LacksScale() bool { return t.scale == noScale }

// RequireScales refuses a type that cannot be in a schema, because one of its decimals has no scale.
func (t *Type) RequireScales(place string) *Type {
	switch found := t.find((*Type).LacksScale); {
	case found == nil:
	case found.field != "":
		Mistake(found.field, "a decimal needs its number of digits after the point; add a tag such as `hostd:\"scale=2\"`")
	default:
		Mistake(place, "a decimal needs a scale; use a type such as: type Money struct{ decimal.Decimal `hostd:\"scale=2\"` }")
	}
	return t
}

// magnitude is a number without its sign, with the least significant word first.
type magnitude [2]uint64

// fits says whether it is less than 10²⁸.
func (m *magnitude) fits() bool {
	const high, low = 10_000_000_000_000_000_000_000_000_000 >> 64, 10_000_000_000_000_000_000_000_000_000 % (1 << 64)
	return m[1] < high || m[1] == high && m[0] < low
}

// push appends a digit to a number that fits, and says whether it still does.
func (m *magnitude) push(digit byte) bool {
	high, low := bits.Mul64(m[0], 10)
	low, carry := bits.Add64(low, uint64(digit), 0)
	*m = magnitude{low, m[1]*10 + high + carry}
	return m.fits()
}

// popDigit divides by ten, and returns the remainder. It takes half words, because WebAssembly has no division of 128 bits.
func popDigit(words []uint64) byte {
	var rest uint64
	for i := len(words) - 1; i >= 0; i-- {
		high := rest<<32 | words[i]>>32
		low := high%10<<32 | words[i]&0xffffffff
		words[i], rest = high/10<<32|low/10, low%10
	}
	return byte(rest)
}

func trimmed(words []uint64) []uint64 {
	for len(words) > 0 && words[len(words)-1] == 0 {
		words = words[:len(words)-1]
	}
	return words
}

func (m magnitude) signed(isNegative bool) int128 {
	if isNegative {
		return int128{^int64(m[1]), ^m[0]}.add(1)
	}
	return int128{int64(m[1]), m[0]}
}

func (n int128) magnitude() magnitude {
	n = magnitude{n.low, uint64(n.high)}.signed(n.high < 0)
	return magnitude{n.low, uint64(n.high)}
}

// units reads a Decimal as the integer that is stored. It panics if that would change the value.
func (t *Type) units(p unsafe.Pointer) int128 {
	d := (*decimal)(p)
	if d.value == nil || len(d.value.abs) == 0 {
		return int128{}
	}
	words, shift := d.value.abs, int(d.exp)+t.scale
	if shift < 0 {
		words = slices.Clone(words)
	}
	for ; shift < 0; shift++ {
		if popDigit(words) != 0 {
			t.refuseDecimal("has more than %d digits after the point; round it first, such as with Round(%[1]d)", t.scale)
		}
	}
	var m magnitude
	words = trimmed(words)
	fits := copy(m[:], words) == len(words) && m.fits()
	for ; fits && shift > 0; shift-- {
		fits = m.push(0)
	}
	if !fits {
		t.refuseDecimal("has more than %d digits before the point; keep it smaller, or declare a smaller scale and round it", digitsMax-t.scale)
	}
	return m.signed(d.value.neg)
}

// refuseDecimal does not quote the value, which may be a secret.
func (t *Type) refuseDecimal(format string, digits int) {
	panic(t.field + " " + fmt.Sprintf(format, digits))
}

// setUnits writes a decimal with this type's scale, and says whether it has at most 28 digits.
func (t *Type) setUnits(p unsafe.Pointer, n int128) bool {
	// One allocation holds the number and its words.
	both := &struct {
		number bigInt
		words  magnitude
	}{words: n.magnitude()}
	both.number = bigInt{n.high < 0, trimmed(both.words[:])}
	*(*decimal)(p) = decimal{&both.number, int32(-t.scale)}
	return both.words.fits()
}

// decimalText returns a Decimal as callers see it.
func (t *Type) decimalText(p unsafe.Pointer) string {
	if t.LacksScale() {
		copied := *(*decimal)(p)
		return reflect.NewAt(t.Go, unsafe.Pointer(&copied)).Interface().(fmt.Stringer).String()
	}
	n, text := t.units(p), make([]byte, 0, digitsMax+3)
	for m, digits := n.magnitude(), 0; m != (magnitude{}) || digits <= t.scale; digits++ {
		if digits == t.scale && digits > 0 {
			text = append(text, '.')
		}
		text = append(text, '0'+popDigit(m[:]))
	}
	if n.high < 0 {
		text = append(text, '-')
	}
	slices.Reverse(text)
	return String(text)
}

// ParseDecimal reads text such as -12.30. If that is not exactly a value of the type, the result says what it must be.
func (t *Type) ParseDecimal(text string, p unsafe.Pointer) (wanted string) {
	text, isNegative := strings.CutPrefix(text, "-")
	whole, fraction, hasPoint := strings.Cut(text, ".")
	ok := whole != "" && hasPoint == (fraction != "") && len(strings.TrimRight(fraction, "0")) <= t.scale
	var m magnitude
	for i := 0; ok && i <= len(whole)+t.scale; i++ {
		if i > len(whole) && i >= len(text) {
			ok = m.push(0)
		} else if i != len(whole) {
			ok = text[i]-'0' <= 9 && m.push(text[i]-'0')
		}
	}
	if !ok {
		return fmt.Sprintf("a number with at most %d digits before the point and %d after it", digitsMax-t.scale, t.scale)
	}
	t.setUnits(p, m.signed(isNegative))
	return ""
}

// Summed returns the type of a field without its pointer, or nil if its values cannot be added up.
func (t *Type) Summed() *Type {
	if item, isList := t.Indexed(); !isList && (item.isInteger() || item.Kind == Decimal || item.Kind == Duration) {
		return item
	}
	return nil
}

func (t *Type) isInteger() bool { return t.Kind == Int || t.Kind == Uint }

// TakesSumOf says whether a sum of the type that [Type.Summed] has returned can be read as this one.
func (t *Type) TakesSumOf(summed *Type) bool {
	return t.Kind == summed.Kind || summed.isInteger() && (t.isInteger() || t.Kind == Decimal)
}

// DecodeSum reads a sum of values of the type summed, and says whether this type can hold it.
func (t *Type) DecodeSum(in []byte, summed *Type, p unsafe.Pointer) bool {
	if t.Kind != Decimal {
		return t.Decode(in, p)
	}
	// In memory, a decimal can have more than 28 digits.
	summed.setUnits(p, readInt128(in))
	return true
}
