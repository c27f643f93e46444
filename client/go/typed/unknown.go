package typed

import (
	"encoding/json"
	"strings"
)

// UnknownVariant is a variant that the plugin has added after its client was generated.
type UnknownVariant struct {
	// Name is its name in the schema.
	Name string
	// JSON is its typed JSON: "name", or {"name":value}.
	JSON json.RawMessage
}

// Unrecognized returns the variant if it is newer than this client, and otherwise nil. No other field is set then, and
// the value can be sent back.
func (o OneOf) Unrecognized() *UnknownVariant {
	return o.unknown
}

// unknownVariant keeps a variant as it came.
func unknownVariant(name string, parsed any) *UnknownVariant {
	// What was parsed from JSON can be written as JSON.
	text, _ := json.Marshal(parsed)
	return &UnknownVariant{Name: name, JSON: text}
}

// variantOf returns the name and the value of an enum's variant.
func variantOf(parsed any) (name string, content any, isVariant bool) {
	if object, _ := parsed.(map[string]any); len(object) == 1 {
		for name, content := range object {
			return name, content, true
		}
	}
	name, isVariant = parsed.(string)
	return name, nil, isVariant
}

// encodeName encodes a value of an enum that had no values when its client was generated. A later variant with a value
// is the text of its JSON.
func encodeName(variant enum, text string) any {
	if !variant.IsKnown() && strings.HasPrefix(text, `{"`) && json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}
	return text
}
