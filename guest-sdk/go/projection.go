package hostd

import (
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
)

// Projection reads some fields of a table's rows into the struct type P. hostd hands over only these fields.
type Projection[P, K, R any] struct{ shape shape }

// Select declares a projection. Each field of P has the name and the type of a field of the rows.
//
//	type Summary struct {
//		ID       uint64
//		Customer string
//	}
//
//	var summaries = hostd.Select[Summary](orders)
func Select[P, K, R any](from *Table[K, R]) *Projection[P, K, R] {
	return &Projection[P, K, R]{from.table.project(reflect.TypeFor[P]())}
}

func (t *table) project(part reflect.Type) shape {
	place := "hostd.Select of the table " + t.name
	// A copy, because its fields get the table's defaults.
	row := *codec.Stored(part, place)
	row.Fields = slices.Clone(row.Fields)
	s := shape{table: t, row: &row}
	if s.row.Kind != codec.Record || len(s.row.Fields) == 0 {
		codec.Mistake(place, "%v must be a struct with some fields of %v", part, t.row.Go)
	}
	for i, f := range s.row.Fields {
		stored := t.row.Field(f.Name)
		if stored == nil || stored.Type.Go != f.Type.Go || !stored.Type.IsLike(f.Type) {
			codec.Mistake(place, "%v has no field %q of the type %v", t.row.Go, f.Name, f.Type)
		} else if stored.Options.Has("secret") && !f.Options.Has("secret") {
			codec.Mistake(place, "the field %s is secret in the table; give it the tag `hostd:\"secret\"`", f.GoName)
		}
		s.tags, row.Fields[i].Default = f.AppendTag(s.tags), stored.Default
	}
	return s
}

// Get is [Table.Get] for these fields.
func (p *Projection[P, K, R]) Get(_ Reader, key K) (row P, ok bool) {
	ok = p.shape.get(codec.Pointer(&key), codec.Pointer(&row))
	return row, ok
}

// GetMany is [Table.GetMany] for these fields.
func (p *Projection[P, K, R]) GetMany(_ Reader, keys ...K) []*P { return getMany[P](&p.shape, keys) }

// Of returns a query of the table with only these fields.
func (p *Projection[P, K, R]) Of(query Query[R]) Query[P] {
	if query.shape.table != p.shape.table {
		panic("the query is not one of the table '" + p.shape.table.name + "'")
	}
	query.shape = &p.shape
	return Query[P](query)
}
