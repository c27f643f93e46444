package hostd

import (
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/source"
)

// OnDelete says what becomes of a row when the one to which it refers is deleted.
type OnDelete uint8

const (
	// Refuse rejects the command with `still_referenced`.
	Refuse OnDelete = iota
	// Cascade deletes the row too.
	Cascade
	// SetNil sets the pointers among the fields of its reference to nil.
	SetNil
)

// AnyTable is a *[Table] with any keys and rows.
type AnyTable interface{ untyped() *table }

func (t *Table[K, R]) untyped() *table {
	if t == nil {
		return nil
	}
	return &t.table
}

type reference struct {
	fields   []codec.Field
	target   *table
	onDelete OnDelete
}

// References declares that these fields have the primary key of a row of target, unless one of them is nil. hostd checks that
// at the end of each command, and otherwise rejects it with `missing_reference`. Fields are named as in Go.
//
// Call it in a function init. There, tables can refer to themselves and to each other.
//
//	orders.References(customers, hostd.Refuse, "Customer")
func (t *Table[K, R]) References(target AnyTable, onDelete OnDelete, fields ...string) {
	if t == nil || target == nil || target.untyped() == nil {
		codec.Mistake("References", "a table is nil; declare both tables first, with hostd.NewTable")
	}
	t.table.declareReference(reference{target: target.untyped(), onDelete: onDelete}, fields)
}

func (t *table) declareReference(r reference, fields []string) {
	place := "the reference from " + t.name + " to " + r.target.name
	declare(place)
	if len(fields) != len(r.target.key) {
		codec.Mistake(place, "name one field for each field of that table's primary key, which has %d", len(r.target.key))
	}
	for i, key := range r.target.key {
		f := t.field(fields[i], place)
		if item, isList := f.Type.Indexed(); isList || !item.IsScalar() || !item.IsLike(key.Type) {
			codec.Mistake(place, "the field %s is a %v; give it the type of the key field %s, %v, or a pointer to that",
				f.GoName, f.Type, key.GoName, key.Type)
		}
		r.fields = append(r.fields, f)
	}
	if r.onDelete == SetNil && !slices.ContainsFunc(r.fields, func(f codec.Field) bool { return f.Type.Kind == codec.Option }) {
		codec.Mistake(place, "hostd.SetNil needs a field that is a pointer")
	}
	t.references = append(t.references, r)
	source.UseRelations()
}

func (r reference) schema() string {
	onDelete := [...]string{Refuse: "refuse", Cascade: "cascade", SetNil: "absent"}[r.onDelete]
	return codec.Object("fields", fieldNames(r.fields), "table", codec.Quote(r.target.name), "on_delete", codec.Quote(onDelete))
}
