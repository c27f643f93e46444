package typed

import (
	"bytes"
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"time"

	hostd "hostd.local/client"
)

// mismatch says where a value does not fit its type. It does not quote values, which may be secret.
type mismatch struct {
	path, problem string
}

func (m *mismatch) Error() string {
	place := ""
	if m.path != "" {
		place = " at " + m.path[1:]
	}
	return fmt.Sprintf("hostd: the plugin's value%s %s; %v", place, m.problem, ErrMismatch)
}

func (m *mismatch) Unwrap() error {
	return ErrMismatch
}

// within adds a field or a position to the path. It returns nil for nil.
func (m *mismatch) within(place any) *mismatch {
	if m != nil {
		m.path = fmt.Sprintf(".%v%s", place, m.path)
	}
	return m
}

func unless(fits bool, target reflect.Value) *mismatch {
	if fits {
		return nil
	}
	return &mismatch{problem: "does not have the type " + target.Type().String()}
}

func unmarshal[T any](text []byte) (T, error) {
	var parsed any
	var value, none T
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if decoder.Decode(&parsed) != nil {
		return none, &mismatch{problem: "is not JSON"}
	}
	if wrong := decode(parsed, reflect.ValueOf(&value).Elem()); wrong != nil {
		return none, wrong
	}
	return value, nil
}

// decode fills target, which has its zero value.
func decode(parsed any, target reflect.Value) *mismatch {
	text, isText := parsed.(string)
	var err error
	switch known := target.Addr().Interface().(type) {
	case *hostd.Reply:
		raw, err := json.Marshal(parsed)
		return unless(err == nil && known.UnmarshalJSON(raw) == nil, target)
	case *time.Time:
		*known, err = time.Parse(time.RFC3339Nano, text)
		return unless(err == nil, target)
	case *Date:
		*known, err = ParseDate(text)
		return unless(err == nil, target)
	case *time.Duration:
		*known, err = time.ParseDuration(text)
		return unless(err == nil, target)
	case encoding.TextUnmarshaler:
		if isDecimalOrUUID(target.Type()) {
			return unless(isText && known.UnmarshalText([]byte(text)) == nil, target)
		}
	}
	kind := target.Kind()
	if parsed == nil && (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map) {
		return nil
	}
	switch kind {
	case reflect.Bool:
		value, isBool := parsed.(bool)
		target.SetBool(value)
		return unless(isBool, target)
	case reflect.String:
		if _, isEnum := target.Interface().(enum); isEnum && !isText {
			name, _, isVariant := variantOf(parsed)
			text, isText = string(unknownVariant(name, parsed).JSON), isVariant
		}
		target.SetString(text)
		return unless(isText, target)
	case reflect.Pointer:
		target.Set(reflect.New(target.Type().Elem()))
		return decode(parsed, target.Elem())
	case reflect.Slice, reflect.Array:
		return decodeList(parsed, target)
	case reflect.Map:
		return decodeMap(parsed, target)
	case reflect.Struct:
		return decodeStruct(parsed, target)
	default:
		if number, isNumber := parsed.(json.Number); isNumber {
			text = number.String()
		}
		return unless(decodeNumber(text, target) == nil, target)
	}
}

func decodeNumber(text string, target reflect.Value) error {
	switch bits := target.Type().Bits(); {
	case target.CanInt():
		number, err := strconv.ParseInt(text, 10, bits)
		target.SetInt(number)
		return err
	case target.CanUint():
		number, err := strconv.ParseUint(text, 10, bits)
		target.SetUint(number)
		return err
	default:
		number, err := strconv.ParseFloat(text, bits)
		target.SetFloat(number)
		return err
	}
}

func decodeList(parsed any, target reflect.Value) *mismatch {
	if text, isText := parsed.(string); isText && isBytes(target.Type()) {
		content, err := base64.StdEncoding.DecodeString(text)
		if target.Kind() == reflect.Slice {
			target.SetBytes(content)
		} else {
			copy(target.Bytes(), content)
		}
		return unless(err == nil && len(content) == target.Len(), target)
	}
	items, isArray := parsed.([]any)
	if !isArray || isBytes(target.Type()) {
		return unless(false, target)
	}
	target.Set(reflect.MakeSlice(target.Type(), len(items), len(items)))
	return decodeItems(items, target.Index)
}

func decodeItems(items []any, target func(int) reflect.Value) *mismatch {
	for i, item := range items {
		if wrong := decode(item, target(i)); wrong != nil {
			return wrong.within(i)
		}
	}
	return nil
}

func decodeMap(parsed any, target reflect.Value) *mismatch {
	object, isObject := parsed.(map[string]any)
	// A map becomes a list of pairs once the enum of its keys has a variant with a value.
	pairs, isList := parsed.([]any)
	for name, content := range object {
		pairs = append(pairs, []any{name, content})
	}
	target.Set(reflect.MakeMapWithSize(target.Type(), len(pairs)))
	for _, item := range pairs {
		pair, _ := item.([]any)
		if len(pair) != 2 {
			return unless(false, target)
		}
		name, content := pair[0], pair[1]
		key, value := reflect.New(target.Type().Key()).Elem(), reflect.New(target.Type().Elem()).Elem()
		if wrong := decode(name, key); wrong != nil {
			return wrong.within("key")
		}
		if wrong := decode(content, value); wrong != nil {
			return wrong.within("value")
		}
		target.SetMapIndex(key, value)
	}
	return unless(isObject || isList, target)
}

func decodeStruct(parsed any, target reflect.Value) *mismatch {
	switch shapeOf(target.Type()) {
	case unit:
		// A later version of a command may have a reply.
		return nil
	case tuple:
		items, isArray := parsed.([]any)
		if !isArray || len(items) != target.NumField() {
			return unless(false, target)
		}
		return decodeItems(items, target.Field)
	case union:
		return decodeUnion(parsed, target)
	default:
		return decodeRecord(parsed, target)
	}
}

// decodeRecord ignores unknown fields: a newer plugin may have more.
func decodeRecord(parsed any, target reflect.Value) *mismatch {
	object, isObject := parsed.(map[string]any)
	if !isObject {
		return unless(false, target)
	}
	for name, field := range members(target) {
		content, isPresent := object[name]
		if _, isNullable := field.Interface().(nullable); isNullable {
			field.FieldByName("IsGiven").SetBool(isPresent)
			field = field.FieldByName("Value")
		}
		if !isPresent && field.Kind() != reflect.Pointer {
			return (&mismatch{problem: "is missing"}).within(name)
		}
		if wrong := decode(content, field); wrong != nil {
			return wrong.within(name)
		}
	}
	return nil
}

func decodeUnion(parsed any, target reflect.Value) *mismatch {
	given, content, isVariant := variantOf(parsed)
	if !isVariant {
		return unless(false, target)
	}
	for name, variant := range members(target) {
		switch {
		case name != given:
		case variant.Kind() == reflect.Bool:
			variant.SetBool(true)
			return nil
		default:
			variant.Set(reflect.New(variant.Type().Elem()))
			return decode(content, variant.Elem()).within(name)
		}
	}
	target.Field(0).Set(reflect.ValueOf(OneOf{unknown: unknownVariant(given, parsed)}))
	return nil
}
