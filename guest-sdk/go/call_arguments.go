package hostd

import (
	"encoding"
	"reflect"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// namedArgument writes a field of a struct as an argument of another plugin's command.
type namedArgument struct {
	name   string
	offset uintptr
	// isOptional marks a pointer, which is left out if it is nil.
	isOptional bool
	write      writer
}

// writer appends the tokens of the value at p.
type writer func(out []host.Token, p unsafe.Pointer) ([]host.Token, error)

func namedArguments(arguments reflect.Type, target string) (all []namedArgument) {
	for i := range arguments.NumField() {
		field := arguments.Field(i)
		place := "argument " + field.Name + " of " + target
		f, ok := readArgument(field, place, codec.AllOptions...)
		switch {
		case !ok:
		case f.Options.Has("alternate"):
			all = append(all, alternatingArguments(field, place)...)
		case field.Type.Kind() == reflect.Pointer:
			all = append(all, namedArgument{f.Name, f.Offset, true, newWriter(field.Type.Elem(), f.Options, place)})
		default:
			all = append(all, namedArgument{f.Name, f.Offset, false, newWriter(field.Type, f.Options, place)})
		}
	}
	return all
}

// alternatingArguments makes an array of each field of a slice's items.
func alternatingArguments(slice reflect.StructField, place string) (all []namedArgument) {
	if slice.Type.Kind() != reflect.Slice || slice.Type.Elem().Kind() != reflect.Struct {
		codec.Mistake(place, "alternating arguments are a slice of structs")
	}
	item := slice.Type.Elem()
	for i := range item.NumField() {
		if f, ok := readArgument(item.Field(i), place, "key", "secret", "name=", "scale=", "uuid"); ok {
			write := arrayWriter(item.Size(), f.Offset, newWriter(item.Field(i).Type, f.Options, place))
			all = append(all, namedArgument{f.Name, slice.Offset, false, write})
		}
	}
	return all
}

func newWriter(goType reflect.Type, options codec.Options, place string) writer {
	switch {
	case parsesItself(goType):
		return textWriter(goType, place)
	case goType.Kind() == reflect.Slice && parsesItself(goType.Elem()):
		return arrayWriter(goType.Elem().Size(), 0, textWriter(goType.Elem(), place))
	}
	value := codec.Of(goType, place).InField(options, place)
	return func(out []host.Token, p unsafe.Pointer) ([]host.Token, error) { return value.AppendReply(out, p), nil }
}

// arrayWriter writes the value at an offset in each item of a slice.
func arrayWriter(itemSize, offset uintptr, write writer) writer {
	return func(out []host.Token, p unsafe.Pointer) (_ []host.Token, err error) {
		// All slices have the same layout.
		items := *(*[]byte)(p)
		out = append(out, host.Token{Kind: host.Array, Payload: uint64(len(items))})
		for i := 0; i < len(items) && err == nil; i++ {
			out, err = write(out, unsafe.Add(unsafe.Pointer(unsafe.SliceData(items)), uintptr(i)*itemSize+offset))
		}
		return out, err
	}
}

func textWriter(goType reflect.Type, place string) writer {
	if _, ok := reflect.New(goType).Interface().(encoding.TextMarshaler); !ok {
		codec.Mistake(place, "%v has UnmarshalText, so it needs MarshalText to be passed in a call", goType)
	}
	return func(out []host.Token, p unsafe.Pointer) ([]host.Token, error) {
		// A value of its own, because the method may keep its receiver, and p can be on the stack.
		value := reflect.New(goType)
		value.Elem().Set(reflect.NewAt(goType, p).Elem())
		text, err := value.Interface().(encoding.TextMarshaler).MarshalText()
		return append(out, host.Blob(host.Text, codec.ValidText(codec.String(text)))), err
	}
}

// appendArguments appends one value: an array of positional arguments, or a map of named ones.
func (c *callee) appendArguments(out []host.Token, p unsafe.Pointer) (_ []host.Token, err error) {
	switch {
	case c.positional != nil:
		return c.positional.AppendReply(out, p), nil
	case len(c.named) == 0:
		return append(out, host.Token{Kind: host.Array}), nil
	}
	head := len(out)
	out = append(out, host.Token{Kind: host.Map})
	for i := range c.named {
		a := &c.named[i]
		value := unsafe.Add(p, a.offset)
		if a.isOptional {
			if value = *(*unsafe.Pointer)(value); value == nil {
				continue
			}
		}
		out[head].Payload++
		if out, err = a.write(append(out, host.Blob(host.Text, a.name)), value); err != nil {
			return nil, InvalidArgument("`%s` of %s cannot be written: %v", a.name, c.target, err)
		}
	}
	return out, nil
}
