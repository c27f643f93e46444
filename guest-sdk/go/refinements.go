package hostd

import (
	"fmt"
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// IgnoreCase makes the index sort, find and compare these of its fields in lowercase. They are strings, or a slice of
// strings. Rows keep their text as it is.
//
//	var byMail = users.UniqueIndex("by_mail", "Tenant", "Mail").IgnoreCase("Mail")
func (i *Index[R]) IgnoreCase(fields ...string) *Index[R] {
	place := i.index.refine(i.table)
	if len(fields) == 0 {
		codec.Mistake(place, "name the fields whose case it ignores")
	}
	for _, name := range fields {
		f := i.table.field(name, place)
		isOwn := slices.ContainsFunc(i.index.fields, func(own codec.Field) bool { return own.Name == f.Name })
		if item, _ := f.Type.Indexed(); !isOwn || item.Kind != codec.Text {
			codec.Mistake(place, "IgnoreCase takes only strings among the index's own fields, and %s is none", name)
		}
		i.index.ignoreCase = append(i.index.ignoreCase, f)
	}
	return i
}

// Where leaves only the rows in the index whose field has this value, or is nil if the value is. A row must meet all
// conditions, and queries of the index find no other rows. A string is read as an argument of the field's type, such as
// "2031-05-01" for a date.
//
//	var owners = users.UniqueIndex("owners", "Tenant").Where("Role", Owner).Where("Deleted", nil)
func (i *Index[R]) Where(field string, value any) *Index[R] {
	place := i.index.refine(i.table)
	f := i.table.field(field, place)
	if given := reflect.ValueOf(value); !given.IsValid() || given.Kind() == reflect.Pointer && given.IsNil() {
		i.index.requirePresence(f, "absent", place)
		return i
	}
	constant, ok := f.Type.EncodeConstant(value)
	if !ok {
		codec.Mistake(place, "the field %s is a %v, and cannot be compared with this %T", field, f.Type.Go, value)
	}
	i.index.require(f, codec.Object("equal", codec.Quote(fmt.Sprintf("%x", constant))))
	return i
}

// WherePresent is like [Index.Where], for the rows whose field is not nil.
func (i *Index[R]) WherePresent(field string) *Index[R] {
	place := i.index.refine(i.table)
	i.index.requirePresence(i.table.field(field, place), "present", place)
	return i
}

// refine makes the plugin import wit/indexes.wit, and returns the index's place for messages.
func (i *index) refine(t *table) (place string) {
	place = i.place(t)
	declare(place)
	declared.requireIndexes = func() { host.RequireIndexes() }
	return place
}

func (i *index) requirePresence(f codec.Field, test, place string) {
	if f.Type.Kind != codec.Option {
		codec.Mistake(place, "a condition on nil needs a pointer, and the field %s is a %v", f.GoName, f.Type.Go)
	}
	i.require(f, codec.Quote(test))
}

func (i *index) require(f codec.Field, test string) {
	i.conditions = append(i.conditions, codec.Object("field", codec.Quote(f.Name), "is", test))
}
