package typed

import (
	"cmp"
	"encoding"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	hostd "hostd.local/client"
)

// depthMax is more than a node accepts. It ends a cycle of pointers.
const depthMax = 100

// encode returns what json.Marshal turns into the typed JSON of value. The node checks ranges, and names the field.
func encode(value reflect.Value, depth int) (any, error) {
	if depth > depthMax {
		return nil, errors.New("is nested too deeply")
	}
	switch known := value.Interface().(type) {
	case hostd.Reply:
		return known, nil
	case time.Time:
		return known.UTC().Format(time.RFC3339Nano), nil
	case Date:
		return known.String(), nil
	case time.Duration:
		if known%time.Second == 0 {
			return fmt.Sprintf("%ds", known/time.Second), nil
		}
		return fmt.Sprintf("%ds%dns", known/time.Second, known%time.Second), nil
	case encoding.TextMarshaler:
		if isDecimalOrUUID(value.Type()) {
			text, err := known.MarshalText()
			return string(text), err
		}
	}
	switch value.Kind() {
	case reflect.String:
		if variant, isEnum := value.Interface().(enum); isEnum {
			return encodeName(variant, value.String()), nil
		}
		// json.Marshal would replace what is not UTF-8. A node takes this form for keys, and refuses it for text.
		if !utf8.ValidString(value.String()) {
			return map[string][]byte{"base64": []byte(value.String())}, nil
		}
	case reflect.Float32, reflect.Float64:
		return encodeFloat(value.Float()), nil
	case reflect.Pointer:
		if value.IsNil() {
			return nil, nil
		}
		return encode(value.Elem(), depth+1)
	case reflect.Slice, reflect.Array:
		if isBytes(value.Type()) {
			bytes := make([]byte, value.Len())
			reflect.Copy(reflect.ValueOf(bytes), value)
			return base64.StdEncoding.EncodeToString(bytes), nil
		}
		return encodeItems(value.Len(), value.Index, depth)
	case reflect.Map:
		return encodeMap(value, depth)
	case reflect.Struct:
		return encodeStruct(value, depth)
	}
	return value.Interface(), nil
}

func encodeFloat(number float64) any {
	switch {
	case math.IsNaN(number):
		return "NaN"
	case math.IsInf(number, 1):
		return "Infinity"
	case math.IsInf(number, -1):
		return "-Infinity"
	default:
		return number
	}
}

func encodeItems(count int, item func(int) reflect.Value, depth int) (items []any, err error) {
	items = make([]any, count)
	for i := range items {
		if items[i], err = encode(item(i), depth+1); err != nil {
			return nil, err
		}
	}
	return items, nil
}

// encodeMap returns pairs, which a node accepts for every map. They are sorted, so that a call that is repeated with its
// idempotency key has the same arguments.
func encodeMap(value reflect.Value, depth int) (any, error) {
	keys := value.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	pairs := make([]any, len(keys))
	for i, key := range keys {
		both := [2]reflect.Value{key, value.MapIndex(key)}
		pair, err := encodeItems(2, func(i int) reflect.Value { return both[i] }, depth)
		if err != nil {
			return nil, err
		}
		pairs[i] = pair
	}
	return pairs, nil
}

func encodeStruct(value reflect.Value, depth int) (_ any, err error) {
	switch shapeOf(value.Type()) {
	case unit:
		return nil, nil
	case tuple:
		return encodeItems(value.NumField(), value.Field, depth)
	case union:
		return encodeUnion(value, depth)
	default:
		object := map[string]any{}
		for name, field := range members(value) {
			if _, isNullable := field.Interface().(nullable); isNullable {
				if field.IsZero() {
					continue
				}
				field = field.FieldByName("Value")
			}
			if object[name], err = encode(field, depth+1); err != nil {
				return nil, err
			}
		}
		return object, nil
	}
}

func encodeUnion(value reflect.Value, depth int) (any, error) {
	var set []any
	if unknown := value.Field(0).Interface().(OneOf).unknown; unknown != nil {
		set = append(set, unknown.JSON)
	}
	for name, variant := range members(value) {
		switch {
		case variant.IsZero():
		case variant.Kind() == reflect.Bool:
			set = append(set, name)
		default:
			content, err := encode(variant.Elem(), depth+1)
			if err != nil {
				return nil, err
			}
			set = append(set, map[string]any{name: content})
		}
	}
	if len(set) != 1 {
		return nil, fmt.Errorf("has a value of the type %s with %d variants; set exactly one", value.Type().Name(), len(set))
	}
	return set[0], nil
}

// isDecimalOrUUID goes by name, because only generated code that has these types imports their packages. A MarshalText that
// someone adds to a generated type must not change how that is sent.
func isDecimalOrUUID(t reflect.Type) bool {
	return t.PkgPath() == "github.com/shopspring/decimal" || t.PkgPath() == "github.com/google/uuid"
}
