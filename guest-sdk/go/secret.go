package hostd

import (
	"reflect"
	"slices"
	"strings"
)

// hasSecret says whether one of the types has a field with the option secret, at any depth. It is for types whose fields
// the schema does not describe.
func hasSecret(types ...reflect.Type) bool {
	add := func(inner reflect.Type) {
		if !slices.Contains(types, inner) {
			types = append(types, inner)
		}
	}
	for next := 0; next < len(types); next++ {
		switch goType := types[next]; goType.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			add(goType.Elem())
		case reflect.Struct:
			for i := range goType.NumField() {
				field := goType.Field(i)
				if slices.Contains(strings.Split(field.Tag.Get("hostd"), ","), "secret") {
					return true
				}
				add(field.Type)
			}
		}
	}
	return false
}
