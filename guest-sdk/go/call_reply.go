package hostd

import (
	"math"
	"reflect"
	"strconv"
	"time"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// decodeReply reads another plugin's reply into the zero value at p. If it does not fit, the result says why, and does not
// quote it: it may be a secret. Strings and byte slices of the value point to where hostd has written them.
func decodeReply(tokens []host.Token, t *codec.Type, p unsafe.Pointer) (problem string) {
	d := replyDecoder{rest: tokens}
	d.decode(t, p)
	return d.problem
}

// replyDecoder relies on hostd, which passes on only replies that are exactly one value, of a limited depth.
type replyDecoder struct {
	rest    []host.Token
	problem string
}

var tokenNames = [...]string{
	host.Nil: "nil", host.OK: "OK", host.Integer: "an integer", host.Double: "a double", host.Text: "text",
	host.Bytes: "bytes", host.Array: "an array", host.Map: "a map",
}

func (d *replyDecoder) next() host.Token {
	token := d.rest[0]
	d.rest = d.rest[1:]
	return token
}

func (d *replyDecoder) decode(t *codec.Type, p unsafe.Pointer) bool {
	token, fits := d.rest[0], false
	switch {
	case t.IsScalar():
		fits = decodeScalar(d.next(), t, p)
	case t.Kind == codec.Unit, t.Kind == codec.Option && token.Kind == host.Nil && !t.IsNullable():
		d.skip()
		return true
	case t.Kind == codec.Option:
		return d.decode(t.Elem, t.Elem.NewIn(p))
	case t.Kind == codec.Any:
		*(*any)(p) = d.untyped()
		return d.problem == ""
	default:
		fits = d.decodeCompound(d.next(), t, p)
	}
	if !fits && d.problem == "" {
		d.problem = "has " + tokenNames[token.Kind] + ", which the type " + t.Go.String() + " cannot hold"
	}
	return fits
}

func (d *replyDecoder) skip() {
	for left := 1; left > 0; left-- {
		switch token := d.next(); token.Kind {
		case host.Array:
			left += int(token.Payload)
		case host.Map:
			left += 2 * int(token.Payload)
		}
	}
}

func isBlob(token host.Token) bool { return token.Kind == host.Text || token.Kind == host.Bytes }

func decodeScalar(token host.Token, t *codec.Type, p unsafe.Pointer) bool {
	switch number := int64(token.Payload); {
	case isBlob(token):
		return decodeBlob(token, t, p)
	case token.Kind == host.Double && t.Kind == codec.Float:
		return t.SetFloat(p, math.Float64frombits(token.Payload))
	case token.Kind != host.Integer:
		return false
	case t.Kind == codec.Float:
		return t.SetFloatToInteger(p, number)
	case t.Kind == codec.Decimal:
		return parseOther(t, strconv.AppendInt(nil, number, 10), p) == ""
	case t.Kind == codec.Bool:
		*(*bool)(p) = number == 1
		return token.Payload <= 1
	default:
		// Not a duration: plugins that reply with a number have their own units.
		return (t.Kind == codec.Int || t.Kind == codec.Uint || t.Kind == codec.Time) && t.SetInteger(p, token.Payload, number < 0)
	}
}

// decodeBlob reads text as it would read an argument, because plugins without types reply with numbers as text.
func decodeBlob(token host.Token, t *codec.Type, p unsafe.Pointer) bool {
	switch content := token.Content(); {
	case t.Kind == codec.Text && token.Kind == host.Text:
		*(*string)(p) = codec.String(content)
		return true
	case t.HoldsUUID() && len(content) != 16:
		return codec.ParseUUID(codec.String(content), p)
	case t.Kind == codec.Time:
		// A time in a reply is on the cluster's clock, and one in an argument is a date.
		bits, isNegative, ok := parseInteger(content)
		return ok && t.SetInteger(p, bits, isNegative)
	case t.Kind == codec.Duration:
		duration, ok := parseDuration(codec.String(content))
		*(*time.Duration)(p) = duration
		return ok
	default:
		return (&parser{value: t}).parse(content, p) == ""
	}
}

func (d *replyDecoder) decodeCompound(token host.Token, t *codec.Type, p unsafe.Pointer) bool {
	count := int(token.Payload)
	switch t.Kind {
	case codec.List:
		// Generated calls declare a map as a slice of pairs, unless its keys are text or integers.
		if token.Kind == host.Map && t.Elem.Kind == codec.Tuple && len(t.Elem.Fields) == 2 {
			return d.decodePairs(count, t, p)
		}
		return token.Kind == host.Array && d.decodeList(count, t, p)
	case codec.Tuple:
		fits := token.Kind == host.Array && count == len(t.Fields)
		for i := 0; fits && i < count; i++ {
			fits = d.decode(t.Fields[i].Type, t.Fields[i].In(p))
		}
		return fits
	case codec.OneOf:
		return d.decodeVariant(token, t, p)
	}
	// Redis's commands reply with keys and values in turn.
	if token.Kind == host.Array && count%2 == 0 {
		count /= 2
	} else if token.Kind != host.Map {
		return false
	}
	if t.Kind == codec.Map {
		return d.decodeMap(count, t, p)
	}
	return d.decodeRecord(count, t, p)
}

func (d *replyDecoder) decodeList(count int, t *codec.Type, p unsafe.Pointer) bool {
	items := t.MakeList(p, count)
	for i := range count {
		if !d.decode(t.Elem, unsafe.Add(items, uintptr(i)*t.Elem.Size)) {
			return false
		}
	}
	return true
}

func (d *replyDecoder) decodePairs(count int, t *codec.Type, p unsafe.Pointer) bool {
	pairs := t.MakeList(p, count)
	for i := range 2 * count {
		if f := &t.Elem.Fields[i%2]; !d.decode(f.Type, f.In(unsafe.Add(pairs, uintptr(i/2)*t.Elem.Size))) {
			return false
		}
	}
	return true
}

func (d *replyDecoder) decodeMap(count int, t *codec.Type, p unsafe.Pointer) bool {
	m := reflect.MakeMapWithSize(t.Go, count)
	*(*unsafe.Pointer)(p) = m.UnsafePointer()
	for range count {
		key, value := reflect.New(t.Key.Go), reflect.New(t.Elem.Go)
		if !d.decode(t.Key, key.UnsafePointer()) || !d.decode(t.Elem, value.UnsafePointer()) {
			return false
		}
		m.SetMapIndex(key.Elem(), value.Elem())
	}
	return true
}

func (d *replyDecoder) decodeRecord(count int, t *codec.Type, p unsafe.Pointer) bool {
	found := make([]bool, len(t.Fields))
	for range count {
		key := d.next()
		if !isBlob(key) {
			return false
		}
		i, name := 0, codec.String(key.Content())
		for i < len(t.Fields) && t.Fields[i].Name != name {
			i++
		}
		if i == len(t.Fields) || found[i] {
			d.skip()
		} else if found[i] = true; !d.decode(t.Fields[i].Type, t.Fields[i].In(p)) {
			return false
		}
	}
	for i := range t.Fields {
		if f := &t.Fields[i]; !found[i] && f.Type.Kind != codec.Option && !f.SetDefault(p) {
			d.problem = "lacks the field `" + f.Name + "` of " + t.Go.String()
			return false
		}
	}
	return true
}

func (d *replyDecoder) decodeVariant(token host.Token, t *codec.Type, p unsafe.Pointer) bool {
	hasValue := token.Kind == host.Map && token.Payload == 1
	if hasValue {
		token = d.next()
	}
	if !isBlob(token) {
		return false
	}
	switch f := t.Field(codec.String(token.Content())); {
	case f == nil || hasValue == (f.Type.Kind == codec.Bool):
		return false
	case hasValue:
		return d.decode(f.Type.Elem, f.Type.Elem.NewIn(f.In(p)))
	default:
		*(*bool)(f.In(p)) = true
		return true
	}
}

func (d *replyDecoder) untyped() any {
	switch token := d.next(); token.Kind {
	case host.OK:
		return None{}
	case host.Integer:
		return int64(token.Payload)
	case host.Double:
		return math.Float64frombits(token.Payload)
	case host.Text:
		return codec.String(token.Content())
	case host.Bytes:
		return token.Content()
	case host.Array:
		items := make([]any, token.Payload)
		for i := range items {
			items[i] = d.untyped()
		}
		return items
	case host.Map:
		pairs := make(map[string]any, token.Payload)
		for range token.Payload {
			key := d.untypedKey()
			pairs[key] = d.untyped()
		}
		return pairs
	}
	return nil
}

func (d *replyDecoder) untypedKey() string {
	key := d.rest[0]
	d.skip()
	switch key.Kind {
	case host.Text, host.Bytes:
		return codec.String(key.Content())
	case host.Integer:
		return strconv.FormatInt(int64(key.Payload), 10)
	case host.Double:
		return strconv.FormatFloat(math.Float64frombits(key.Payload), 'g', -1, 64)
	}
	d.problem = "has " + tokenNames[key.Kind] + " as the key of a map"
	return ""
}
