package typed

import (
	"iter"
	"reflect"
)

// shape is what a struct stands for in the schema.
type shape int

const (
	unit shape = iota
	record
	tuple
	union
)

// enum is an enum without values.
type enum interface {
	IsKnown() bool
}

func shapeOf(t reflect.Type) shape {
	switch {
	case t == reflect.TypeFor[struct{}]():
		return unit
	case t.NumField() == 0 || t.Field(0).Tag != "":
		return record
	case t.Field(0).Type == reflect.TypeFor[OneOf]():
		return union
	default:
		return tuple
	}
}

// members returns the fields of a record or the variants of a union, with their names in the schema.
func members(value reflect.Value) iter.Seq2[string, reflect.Value] {
	return func(yield func(string, reflect.Value) bool) {
		for i := range value.NumField() {
			name, isMember := value.Type().Field(i).Tag.Lookup("hostd")
			if isMember && !yield(name, value.Field(i)) {
				return
			}
		}
	}
}

func isBytes(t reflect.Type) bool {
	return t.Elem().Kind() == reflect.Uint8
}
