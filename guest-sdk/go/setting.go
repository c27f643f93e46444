package hostd

import (
	"fmt"
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Setting is a value of the type T that an operator can change with `hostctl plugin settings`, without a build.
type Setting[T any] struct{ setting setting }

type setting struct {
	name, summary string
	isSecret      bool
	value         *codec.Type
	// byDefault is in the value encoding.
	byDefault []byte
	// read keeps the import in a plugin that declares a setting and never reads it. Without it, hostd ignores the declaration.
	read func(name string) []byte
}

// NewSetting declares a setting, with its default and one line for operators.
//
//	var fee = hostd.NewSetting[uint32]("fee", 250, "Added to each order, in cents.")
func NewSetting[T any](name string, byDefault T, summary string) *Setting[T] {
	place := "setting " + name
	declare(place)
	checkName("setting", name, "-_")
	if slices.ContainsFunc(declared.settings, func(other *setting) bool { return other.name == name }) {
		codec.Mistake(place, "another setting has this name")
	}
	value := codec.Stored(reflect.TypeFor[T](), place)
	s := &Setting[T]{setting{
		name: name, summary: summary, value: value, byDefault: value.Append(nil, codec.Pointer(&byDefault)), read: host.Setting,
	}}
	declared.settings = append(declared.settings, &s.setting)
	return s
}

// NewSecretSetting is [NewSetting] for a value that hostd never shows.
func NewSecretSetting[T any](name string, byDefault T, summary string) *Setting[T] {
	s := NewSetting(name, byDefault, summary)
	s.setting.isSecret = true
	return s
}

// Get returns the value that an operator has set, or else the default. A live query that reads it runs again when it
// changes.
func (s *Setting[T]) Get(Reader) T {
	var value T
	if !s.setting.value.Decode(s.setting.read(s.setting.name), codec.Pointer(&value)) {
		// hostd has checked the type, but its durations are twice as long as Go's.
		panic("the setting " + s.setting.name + " has a duration of more than 292 years; set a shorter one")
	}
	return value
}

func (s *setting) schema(types *codec.Types) string {
	return codec.Object("name", codec.Quote(s.name), "type", types.Describe(s.value),
		"default", codec.Quote(fmt.Sprintf("%x", s.byDefault)), "summary", codec.Quote(s.summary),
		"secret", codec.If(s.isSecret, "true"))
}
