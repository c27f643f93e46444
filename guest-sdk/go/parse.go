package hostd

import (
	"encoding"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"hostd.local/sdk/internal/calendar"
	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// words has the arguments of a call, each after its length.
type words = []byte

// absent stands in the place of an optional argument that is left out, so that a later one can be given.
const absent = "\xffhostd:absent\xff"

func init() {
	codec.ParseArgument = func(t *codec.Type, text string, p unsafe.Pointer) string {
		return (&parser{value: t}).parse([]byte(text), p)
	}
}

// parse reads a call's arguments into the zero struct at p.
func (c *command) parse(input words, p unsafe.Pointer) error {
	for i := range c.positional {
		a := &c.arguments[i]
		if a.kind == repeated {
			return c.parseRepeated(c.arguments[i:], input, p)
		}
		if len(input) == 0 {
			if a.kind == required {
				return c.wrongArity()
			}
			break
		}
		word, rest := host.Cut(input)
		target := a.In(p)
		if a.kind == optional {
			if c.withKeyword(word) >= 0 {
				break
			} else if string(word) == absent {
				input = rest
				continue
			}
			target = a.newIn(target)
		}
		if wanted := a.parse(word, target); wanted != "" {
			return c.invalid(a, wanted)
		}
		input = rest
	}
	if len(input) == 0 {
		return nil
	}
	return c.parseKeywords(input, p)
}

func (c *command) parseRepeated(group []argument, input words, p unsafe.Pointer) error {
	count := 0
	for rest := input; len(rest) > 0; count++ {
		_, rest = host.Cut(rest)
	}
	if count == 0 || count%len(group) != 0 {
		return c.wrongArity()
	}
	slice := group[0].slice
	item := slice.goType.Elem()
	items, itemSize := codec.MakeSlice(item, item.Size(), unsafe.Add(p, slice.offset), count/len(group)), int(item.Size())
	for i := range count {
		var word []byte
		word, input = host.Cut(input)
		a := &group[i%len(group)]
		if wanted := a.parse(word, a.In(unsafe.Add(items, i/len(group)*itemSize))); wanted != "" {
			return c.invalid(a, wanted)
		}
	}
	return nil
}

func (c *command) parseKeywords(input words, p unsafe.Pointer) error {
	if c.positional == len(c.arguments) {
		return c.wrongArity()
	}
	var wait *time.Duration
	for len(input) > 0 {
		var word []byte
		word, input = host.Cut(input)
		index := c.withKeyword(word)
		if index < 0 {
			return c.badSyntax()
		}
		a := &c.arguments[index]
		target := a.In(p)
		if a.isForHost {
			target = codec.Pointer(&wait)
		}
		if a.kind == flag && !*(*bool)(target) {
			*(*bool)(target) = true
			continue
		}
		if a.kind == flag || len(input) == 0 || *(*unsafe.Pointer)(target) != nil {
			return c.badSyntax()
		}
		word, input = host.Cut(input)
		if wanted := a.parse(word, a.newIn(target)); wanted != "" {
			return c.invalid(a, wanted)
		}
	}
	return nil
}

// withKeyword returns the index of the keyword argument or flag that a word names, or -1.
func (c *command) withKeyword(word []byte) int {
	for i := c.positional; i < len(c.arguments); i++ {
		if keyword := c.arguments[i].keyword; len(keyword) == len(word) && strings.EqualFold(keyword, codec.String(word)) {
			return i
		}
	}
	return -1
}

func (c *command) wrongArity() error {
	return &Error{codeWrongArity, "wrong number of arguments; usage: " + c.usage()}
}

func (c *command) badSyntax() error {
	return &Error{codeInvalidArgument, "keywords are unknown, repeated or without a value; usage: " + c.usage()}
}

// invalid does not quote the argument, which may be a secret.
func (c *command) invalid(a *argument, wanted string) error {
	return &Error{codeInvalidArgument, "`" + a.Name + "` must be " + wanted + "; usage: " + c.usage()}
}

// newIn points the pointer at p to a new zero value, and returns that value's address.
func (r *parser) newIn(p unsafe.Pointer) unsafe.Pointer {
	value := reflect.New(r.goType).UnsafePointer()
	*(*unsafe.Pointer)(p) = value
	return value
}

// parse reads one argument into the zero value at p. If it is invalid, the result says what it must be.
func (r *parser) parse(word []byte, p unsafe.Pointer) (wanted string) {
	switch {
	case r.value == nil:
		return r.unmarshal(word, p)
	case r.value.Kind == codec.Text:
		if *(*string)(p) = codec.String(word); !codec.IsText(*(*string)(p)) {
			return "text in UTF-8"
		}
	case r.value.Kind == codec.Int || r.value.Kind == codec.Uint:
		if bits, isNegative, ok := parseInteger(word); !ok || !r.value.SetInteger(p, bits, isNegative) {
			return "an integer in range"
		}
	default:
		return parseOther(r.value, word, p)
	}
	return ""
}

func (r *parser) unmarshal(word []byte, p unsafe.Pointer) (wanted string) {
	// A value of its own, because the method may keep its receiver, and p can be on the stack.
	value := reflect.New(r.goType)
	if err := value.Interface().(encoding.TextUnmarshaler).UnmarshalText(word); err != nil {
		return "valid: " + err.Error()
	}
	reflect.NewAt(r.goType, p).Elem().Set(value.Elem())
	return ""
}

func parseOther(t *codec.Type, word []byte, p unsafe.Pointer) (wanted string) {
	text, ok := codec.String(word), false
	switch t.Kind {
	case codec.Bool:
		*(*bool)(p) = text == "true" || text == "1"
		ok, wanted = *(*bool)(p) || text == "false" || text == "0", "true or false"
	case codec.Float:
		number, err := strconv.ParseFloat(text, 8*int(t.Size))
		t.SetFloat(p, number)
		ok, wanted = err == nil && !math.IsNaN(number), "a number"
	case codec.Duration:
		*(*time.Duration)(p), ok = parseDuration(text)
		wanted = "a duration, such as 90s or 7d, in whole nanoseconds up to 292 years"
	case codec.Time:
		*(*Time)(p), ok = parseTime(text)
		wanted = "a time from 1970 to 2554: now, -5m, 2025-01-31T12:00:00Z, or nanoseconds since the Unix epoch"
	case codec.Timestamp:
		(*Timestamp)(p).value, ok = calendar.ParseTimestamp(text)
		wanted = wantedTimestamp
	case codec.Date:
		(*Date)(p).value, ok = calendar.ParseDate(text)
		wanted = wantedDate
	case codec.Decimal:
		if t.LacksScale() {
			return (&parser{goType: t.Go}).unmarshal(word, p)
		}
		return t.ParseDecimal(text, p)
	case codec.UUID:
		ok, wanted = codec.ParseUUID(text, p), "a UUID, such as 123e4567-e89b-12d3-a456-426614174000"
	case codec.Enum:
		if variant := t.Field(text); variant != nil {
			*(*string)(p) = variant.Name
			return ""
		}
		return "one of " + strings.Join(reflect.New(t.Go).Interface().(Enum).Variants(), ", ")
	default:
		ok, wanted = t.Decode(word, p), "a value of its type"
	}
	if ok {
		return ""
	}
	return wanted
}

// parseInteger reads a decimal number in its only form: no plus sign, no spaces, no leading zeros.
func parseInteger(digits []byte) (bits uint64, isNegative, ok bool) {
	if isNegative = len(digits) > 0 && digits[0] == '-'; isNegative {
		digits = digits[1:]
	}
	if len(digits) == 0 || digits[0] == '0' && (isNegative || len(digits) > 1) {
		return 0, false, false
	}
	for _, digit := range digits {
		value := uint64(digit - '0')
		if value > 9 || bits > math.MaxUint64/10 || bits*10+value < value {
			return 0, false, false
		}
		bits = bits*10 + value
	}
	if isNegative {
		return -bits, true, bits <= 1<<63
	}
	return bits, false, true
}
