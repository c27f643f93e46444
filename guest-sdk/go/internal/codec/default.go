package codec

import (
	"slices"
	"unsafe"
)

// ParseArgument reads a scalar as a command's argument. If it is invalid, the result says what it must be. Package hostd sets it.
var ParseArgument func(t *Type, text string, p unsafe.Pointer) (wanted string)

// encodeDefault returns the value encoding of a field's option `default`, which is never nil.
func (t *Type) encodeDefault(text, place string) []byte {
	value := t.New()
	switch t.RequireScales(place); {
	case t.Kind == Option:
		Mistake(place, "a pointer is nil where the field is missing; remove the * or the default")
	case t.Kind == Time:
		Mistake(place, "a hostd.Time cannot have a default; use hostd.Timestamp or a pointer")
	case text == "" && (t.Kind == List || t.Kind == Map):
		return []byte{}
	case !t.IsScalar():
		Mistake(place, "a slice or a map can only be empty by default, with `hostd:\"default\"`; for a struct, use a pointer")
	case text != "" || t.Kind == Enum:
		if wanted := ParseArgument(t, text, value); wanted != "" {
			Mistake(place, "the default must be %s", wanted)
		}
	}
	return t.Append([]byte{}, value)
}

// SetDefault gives a field of the struct at p its default, and says whether it has one.
func (f *Field) SetDefault(p unsafe.Pointer) bool {
	// A copy, because a []byte points into what it is decoded from.
	return f.Default != nil && f.Type.Decode(slices.Clone(f.Default), f.In(p))
}

// setDefaults completes a record that was decoded from valid input, and says whether it then has all required fields.
//
//go:noinline
func (t *Type) setDefaults(in []byte, p unsafe.Pointer) bool {
	present := make([]uint32, 0, 32)
	for ; len(in) > 0; _, in = cutChild(in[3:]) {
		present = append(present, readTag(in))
	}
	for i := range t.Fields {
		if f := &t.Fields[i]; f.Type.Kind != Option && !slices.Contains(present, f.tag) && !f.SetDefault(p) {
			return false
		}
	}
	return true
}
