// Package typed converts between Go values and the typed JSON of a plugin's schema. The code that
// "hostctl plugin client --lang go" writes rests on it.
//
// Programs meet [Some], [Date], [WatchOptions], [RowEvent], [Message], [UnknownVariant] and [ErrMismatch]. The rest is
// for generated code.
//
// A record is a struct whose fields have their names in the tag "hostd". A struct without tags is a tuple, struct{} is
// unit, and a pointer is an option. An enum is a string type with the method IsKnown, or a struct that embeds [OneOf].
package typed

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	hostd "hostd.local/client"
)

// ErrMismatch matches the error for a value from the plugin that does not have the type for which the client was
// generated. A write has taken effect.
var ErrMismatch = errors.New("generate the client again with `hostctl plugin client`")

// OneOf marks a struct as an enum with values. Exactly one of its other fields is set: a bool for a variant without a
// value, or a pointer to the value. None is set for a variant that is [OneOf.Unrecognized].
type OneOf struct {
	unknown *UnknownVariant
}

// Nullable is a field that can be absent, null or a value. Its zero value is absent.
type Nullable[T any] struct {
	// Value is nil for null.
	Value *T
	// IsGiven must be set to send null. It need not be set with a value.
	IsGiven bool
}

// Null returns a field that is null.
func Null[T any]() Nullable[T] {
	return Nullable[T]{IsGiven: true}
}

func (Nullable[T]) isNullable() {}

// nullable is a [Nullable] of any type.
type nullable interface{ isNullable() }

// Some returns a pointer to value, for an optional argument or field.
func Some[T any](value T) *T {
	return &value
}

// Plugin is one plugin of a cluster.
type Plugin struct {
	Client *hostd.Client
	Name   string
}

// Args are the arguments of a call by name.
type Args map[string]any

// With adds the fields of options, which is a pointer to a record, or nil.
func (a Args) With(options any) Args {
	if record := reflect.ValueOf(options).Elem(); record.IsValid() {
		for name, field := range members(record) {
			a[name] = field.Interface()
		}
	}
	return a
}

func (a Args) encode() (named map[string]any, err error) {
	named = make(map[string]any, len(a))
	for name, value := range a {
		if named[name], err = encode(reflect.ValueOf(value), 0); err != nil {
			return nil, &hostd.Error{Code: "invalid_argument", Field: name, Message: fmt.Sprintf("`%s` %v", name, err)}
		}
	}
	return named, nil
}

// Read calls a command that only reads.
func Read[T any](ctx context.Context, p Plugin, command string, args Args, options []hostd.CallOption) (T, error) {
	return call[T](ctx, p.Client, hostd.Command{Plugin: p.Name, Name: command}, args, options)
}

// Write calls a command that writes.
func Write[T any](ctx context.Context, p Plugin, command string, args Args, options []hostd.CallOption) (T, error) {
	return call[T](ctx, p.Client, hostd.Command{Plugin: p.Name, Name: command, Writes: true}, args, options)
}

func call[T any](
	ctx context.Context, client *hostd.Client, command hostd.Command, args Args, options []hostd.CallOption,
) (none T, err error) {
	named, err := args.encode()
	if err != nil {
		return none, err
	}
	reply, err := client.CallTyped(ctx, command, named, options...)
	if err != nil {
		return none, err
	}
	return unmarshal[T](reply)
}

// Redacted formats a record as %+v does, without the fields that have the tag "secret".
func Redacted(record any) string {
	value := reflect.ValueOf(record)
	var shown []string
	for i := range value.NumField() {
		field := value.Type().Field(i)
		if _, isSecret := field.Tag.Lookup("secret"); !isSecret {
			shown = append(shown, fmt.Sprintf("%s:%+v", field.Name, value.Field(i)))
		}
	}
	return "{" + strings.Join(shown, " ") + "}"
}
