package hostd

// The messages of docs/reference/socket.md. Requests are encoded by hand, because every call pays for it.

import (
	"encoding"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// waitForeverMs is the wait_ms of a call that blocks without a limit.
const waitForeverMs = 1<<53 - 1

// request is a request without its id. Zero values are left out.
type request struct {
	op      string
	plugin  string
	command string
	args    []byte
	key     string
	stale   bool
	ticket  ticket
	timeout time.Duration
	// blocking is set in the second request of a blocking call, which waits until waitUntil. Zero is for ever.
	blocking  bool
	waitUntil time.Time
	// extra has further properties as JSON, each after a comma.
	extra []byte
	// wake, if set, is signalled with each answer.
	wake chan struct{}
}

// answer is an answer or an event.
type answer struct {
	ID     uint64          `json:"id"`
	Result json.RawMessage `json:"result"`
	Error  *Error          `json:"error"`
	Writes bool            `json:"writes"`
	Blocks *struct {
		WaitMs *uint64 `json:"wait_ms"`
	} `json:"blocks"`
	Event  string          `json:"event"`
	Resume string          `json:"resume"`
	Data   json.RawMessage `json:"data"`

	// lost says that Error is the client's own: the request was sent, and no answer will come.
	lost bool
}

// membership is the result of hello and members.
type membership struct {
	Node    uint64 `json:"node"`
	Cluster string `json:"cluster"`
	Leader  uint64 `json:"leader"`
	Members []struct {
		ID      uint64 `json:"id"`
		Address string `json:"address"`
	} `json:"members"`
	// ExpiresInMs is in the results of hello and renew, if the login is a token.
	ExpiresInMs *uint64 `json:"expires_in_ms"`
}

// size estimates the encoded size in bytes.
func (r *request) size() int {
	return 128 + len(r.plugin) + len(r.command) + len(r.args) + len(r.key) + len(r.extra)
}

func (r *request) appendTo(b []byte, id uint64) []byte {
	b = strconv.AppendUint(append(b, `{"id":`...), id, 10)
	b = appendText(b, `,"op":`, r.op)
	b = appendText(b, `,"plugin":`, r.plugin)
	b = appendText(b, `,"command":`, r.command)
	if r.args != nil {
		b = append(append(b, `,"args":`...), r.args...)
	}
	if r.op == "call" || r.op == "read" {
		b = strconv.AppendInt(append(b, `,"timeout_ms":`...), max(r.timeout.Milliseconds(), 1), 10)
	}
	if r.stale {
		b = append(b, `,"stale":true`...)
	}
	if r.blocking {
		waitMs := int64(waitForeverMs)
		if !r.waitUntil.IsZero() {
			waitMs = max((time.Until(r.waitUntil) + time.Millisecond - 1).Milliseconds(), 0)
		}
		b = strconv.AppendInt(append(b, `,"wait_ms":`...), waitMs, 10)
	}
	switch session := r.ticket.session; {
	case r.op == "close_session":
		b = appendText(b, `,"session":`, session.id)
	case session != nil:
		b = appendText(b, `,"session":[`, session.id)
		b = strconv.AppendUint(append(b, ','), r.ticket.sequence, 10)
		b = strconv.AppendUint(append(b, ','), session.acknowledged.Load(), 10)
		b = append(b, ']')
	case r.op == "call":
		b = appendText(b, `,"key":`, r.key)
	}
	return append(append(b, r.extra...), '}')
}

// appendText appends a property, unless its value is empty.
func appendText(b []byte, before, value string) []byte {
	if value == "" {
		return b
	}
	// Invalid UTF-8 would make the node close the connection, which other calls share.
	return appendQuoted(append(b, before...), strings.ToValidUTF8(value, "\uFFFD"))
}

// appendQuoted appends valid UTF-8 as a JSON string.
func appendQuoted[T string | []byte](b []byte, text T) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	start := 0
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"' || c == '\\':
			b = append(append(b, text[start:i]...), '\\', c)
			start = i + 1
		case c < ' ':
			b = append(append(b, text[start:i]...), '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
			start = i + 1
		}
	}
	return append(append(b, text[start:]...), '"')
}

func appendBytes(b, value []byte) []byte {
	if utf8.Valid(value) {
		return appendQuoted(b, value)
	}
	return append(base64.StdEncoding.AppendEncode(append(b, `{"base64":"`...), value), `"}`...)
}

func appendArgument(b []byte, arg any) ([]byte, error) {
	value := reflect.ValueOf(arg)
	if value.Kind() == reflect.Pointer && value.IsNil() {
		return nil, fmt.Errorf("the %T is nil", arg)
	}
	if t, isPointer := arg.(*time.Time); isPointer {
		arg = *t
	}
	if t, isTime := arg.(time.Time); isTime {
		// RFC 3339 drops the seconds of an offset, which most zones have for early dates. That would be another instant.
		if _, offset := t.Zone(); offset%60 != 0 {
			arg = t.UTC()
		}
	}
	switch arg := arg.(type) {
	case time.Duration:
		// With its unit, so that a command that expects a number of seconds refuses it.
		return fmt.Appendf(b, `"%dns"`, arg.Nanoseconds()), nil
	case encoding.TextMarshaler:
		text, err := arg.MarshalText()
		return appendBytes(b, text), err
	}
	switch kind := value.Kind(); {
	case kind == reflect.String && utf8.ValidString(value.String()):
		return appendQuoted(b, value.String()), nil
	case kind == reflect.String:
		return appendBytes(b, []byte(value.String())), nil
	case kind == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8:
		return appendBytes(b, value.Bytes()), nil
	case kind == reflect.Bool:
		return strconv.AppendBool(b, value.Bool()), nil
	case value.CanInt():
		return strconv.AppendInt(b, value.Int(), 10), nil
	case value.CanUint():
		return strconv.AppendUint(b, value.Uint(), 10), nil
	case value.CanFloat() && math.IsInf(value.Float(), 1):
		return append(b, `"inf"`...), nil
	case value.CanFloat() && math.IsInf(value.Float(), -1):
		return append(b, `"-inf"`...), nil
	case value.CanFloat():
		// As text, so that the plugin gets exactly these digits.
		format := byte('g')
		if size := math.Abs(value.Float()); size >= 1e-6 && size < 1e21 {
			format = 'f'
		}
		b = strconv.AppendFloat(append(b, '"'), value.Float(), format, -1, value.Type().Bits())
		return append(b, '"'), nil
	}
	return nil, fmt.Errorf("cannot send %T; pass a string, a []byte, a number or a bool", arg)
}

// decodeAnswers decodes a message into the memory of answers.
func decodeAnswers(message []byte, answers []answer) ([]answer, error) {
	// The decoder would reuse the buffers of old answers, which their callers own.
	clear(answers)
	answers = answers[:0]
	if len(message) > 0 && message[0] == '{' {
		answers = append(answers, answer{})
		return answers, json.Unmarshal(message, &answers[0])
	}
	err := json.Unmarshal(message, &answers)
	return answers, err
}
