package hostd

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
)

// Reply is the untyped reply of a command. Its methods return an error if it has another type, or is nil.
type Reply struct{ raw json.RawMessage }

// IsNil reports whether the command replied nil, as "get" does for a missing key.
func (r Reply) IsNil() bool { return len(r.raw) == 0 || string(r.raw) == "null" }

// Int returns an integer, or text that is one.
func (r Reply) Int() (int64, error) {
	value, err := strconv.ParseInt(r.String(), 10, 64)
	if err != nil {
		return 0, r.isNot("an int64")
	}
	return value, nil
}

// Float returns a number, or text that is one. An integer that a float64 would round is an error.
func (r Reply) Float() (float64, error) {
	value, err := strconv.ParseFloat(r.String(), 64)
	if err != nil {
		return 0, r.isNot("a number")
	}
	if whole, err := r.Int(); err == nil && math.Abs(value) >= 1<<53 {
		// A float may have been printed with all of its digits, or with the fewest and then zeros.
		digits := strconv.FormatInt(whole, 10)
		if digits != strconv.FormatFloat(value, 'f', 0, 64) && digits != strconv.FormatFloat(value, 'f', -1, 64) {
			return 0, r.isNot("a number that a float64 holds exactly")
		}
	}
	return value, nil
}

// Bytes returns text or bytes.
func (r Reply) Bytes() ([]byte, error) {
	value, ok := decodeBytes(r.raw)
	if !ok {
		return nil, r.isNot("text or bytes")
	}
	return value, nil
}

// Text returns text or bytes as a string.
func (r Reply) Text() (string, error) {
	value, err := r.Bytes()
	return string(value), err
}

// Array returns the items of an array. A map whose keys are not all text is an array of pairs.
func (r Reply) Array() ([]Reply, error) {
	var items []Reply
	if r.IsNil() || json.Unmarshal(r.raw, &items) != nil {
		return nil, r.isNot("an array")
	}
	return items, nil
}

// Map returns the entries of a map.
func (r Reply) Map() (map[string]Reply, error) {
	var entries map[string]Reply
	if r.IsNil() || json.Unmarshal(r.raw, &entries) != nil {
		return nil, r.isNot("a map")
	}
	return entries, nil
}

// Value returns the reply as nil, int64, float64, string, []byte (if it is not UTF-8), []any or map[string]any.
func (r Reply) Value() any {
	decoder := json.NewDecoder(bytes.NewReader(r.raw))
	decoder.UseNumber()
	var value any
	_ = decoder.Decode(&value) // Only the zero Reply is not JSON, and that is nil.
	return native(value)
}

// String returns text and bytes as they are, and any other reply as JSON.
func (r Reply) String() string {
	if value, ok := decodeBytes(r.raw); ok {
		return string(value)
	}
	text, _ := r.MarshalJSON()
	return string(text)
}

// MarshalJSON returns the reply as the node sent it.
func (r Reply) MarshalJSON() ([]byte, error) { return r.raw.MarshalJSON() }

// UnmarshalJSON is the reverse of MarshalJSON.
func (r *Reply) UnmarshalJSON(text []byte) error {
	r.raw = bytes.Clone(text)
	return nil
}

// isNot names only the reply's type, because its content may be secret.
func (r Reply) isNot(wanted string) error {
	return fmt.Errorf("hostd: the reply is %T, not %s", r.Value(), wanted)
}

// native converts the numbers and bytes in decoded JSON.
func native(value any) any {
	switch value := value.(type) {
	case json.Number:
		if integer, err := value.Int64(); err == nil {
			return integer
		}
		float, _ := value.Float64()
		return float
	case []any:
		for position, item := range value {
			value[position] = native(item)
		}
	case map[string]any:
		if text, ok := value["base64"].(string); ok && len(value) == 1 {
			if decoded, err := base64.StdEncoding.DecodeString(text); err == nil {
				return decoded
			}
		}
		for key, item := range value {
			value[key] = native(item)
		}
	}
	return value
}

// decodeBytes decodes a string or {"base64": …}.
func decodeBytes(raw json.RawMessage) ([]byte, bool) {
	switch {
	case len(raw) < 2:
	case raw[0] == '"' && bytes.IndexByte(raw, '\\') < 0:
		return bytes.Clone(raw[1 : len(raw)-1]), true
	case raw[0] == '"':
		var text string
		err := json.Unmarshal(raw, &text)
		return []byte(text), err == nil
	case raw[0] == '{':
		var object map[string][]byte
		if json.Unmarshal(raw, &object) == nil && len(object) == 1 && object["base64"] != nil {
			return object["base64"], true
		}
	}
	return nil, false
}
