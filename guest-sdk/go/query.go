package hostd

import (
	"bytes"
	"fmt"
	"iter"
	"math"
	"reflect"
	"slices"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Query selects rows of a table, in order. Each method that narrows it returns a new query, and nothing is read until its
// rows are asked for.
//
//	for order := range byCustomer.Query(view).Eq("ada").From(since).Reverse().Limit(20).All() {
//		…
//	}
//
// A value for Eq, From, After, To or Before must have the type of the field, or be a constant that fits it. nil stands
// for a nil pointer. Any other value is a panic.
type Query[R any] struct{ selection }

// selection is a query without its type. Queries share its slices, so it never changes their bytes.
type selection struct {
	rows  host.Selection
	shape *shape
	// fields has the fields of the key or the index. Eq has fixed some of them.
	fields       []codec.Field
	fixed, limit int
	isBounded    bool
}

// Query returns all rows, in the order of their primary keys.
func (t *Table[K, R]) Query(Reader) Query[R] { return Query[R]{t.table.all(0, t.table.key)} }

// Query returns all rows in the order of the index. Rows with equal values come in the order of their primary keys.
func (i *Index[R]) Query(Reader) Query[R] {
	return Query[R]{i.table.all(i.index.number, i.index.fields)}
}

func (t *table) all(index uint32, fields []codec.Field) selection {
	return selection{rows: host.Selection{Table: t.id, Index: index}, shape: &t.shape, fields: fields, limit: noLimit}
}

// Eq selects the rows whose next field has this value, or this item if it is a slice. A further Eq, or a bound, narrows
// the field after it.
func (q Query[R]) Eq(value any) Query[R] {
	if q.isBounded {
		panic("Eq comes before From, After, To, Before, StartingWith and Present")
	}
	q.add('=', q.next(), value)
	q.fixed++
	return q
}

// From selects the rows whose next field has at least this value.
func (q Query[R]) From(value any) Query[R] {
	q.add('[', q.bounded(), value)
	return q
}

// After selects the rows whose next field has a greater value.
func (q Query[R]) After(value any) Query[R] {
	q.add('(', q.bounded(), value)
	return q
}

// To selects the rows whose next field has at most this value.
func (q Query[R]) To(value any) Query[R] {
	q.add(']', q.bounded(), value)
	return q
}

// Before selects the rows whose next field has a smaller value.
func (q Query[R]) Before(value any) Query[R] {
	q.add(')', q.bounded(), value)
	return q
}

// StartingWith selects the rows whose next field begins with this string or these bytes.
func (q Query[R]) StartingWith(value any) Query[R] {
	q.add('^', q.bounded(), value)
	return q
}

// Present selects the rows whose next field is not nil. To and Before imply it.
func (q Query[R]) Present() Query[R] {
	q.bounded()
	q.add('!', nil, nil)
	return q
}

// Containing selects the rows whose indexed slice also has this item. hostd checks each row that the other conditions
// select, so give the rarest item to Eq.
func (q Query[R]) Containing(item any) Query[R] {
	list := slices.IndexFunc(q.fields, isList)
	if list < 0 {
		panic("Containing needs an index over a slice")
	}
	q.add('&', &q.fields[list], item)
	return q
}

// Reverse goes from the last row to the first.
func (q Query[R]) Reverse() Query[R] {
	q.add('-', nil, nil)
	return q
}

// Limit selects at most so many rows. Unlike with a break, no further row is fetched.
func (q Query[R]) Limit(rows int) Query[R] {
	q.limit = max(0, min(q.limit, rows))
	return q
}

// All yields the rows. It fetches them in batches, so it costs what it yields, however large the table is.
//
// Whatever the loop writes, it gets each of the rows with which it began once, as that is now, unless it no longer matches.
func (q Query[R]) All() iter.Seq[R] {
	return func(yield func(R) bool) {
		q.each(yield)
	}
}

// Collect returns the rows.
func (q Query[R]) Collect() (rows []R) {
	q.fetch(func(packed, _ []byte) (int, bool) {
		before := len(rows)
		rows = appendRows(rows, q.shape, packed)
		return len(rows) - before, true
	})
	return rows
}

// First returns the first row, if there is one.
func (q Query[R]) First() (row R, ok bool) {
	for row := range q.Limit(1).All() {
		return row, true
	}
	return row, false
}

// Count counts the rows, and reads none of them.
func (q Query[R]) Count() int { return int(host.Count(&q.rows, uint32(q.limit))) }

const (
	noLimit = math.MaxInt32
	// Without a limit the caller may want only one row, so batches begin small and double.
	firstBatch = 4
	// This bounds the rows that are fetched in vain.
	largestBatch = 64
	// A row points into its batch, and keeps all of it in memory. Once a command has iterated over sharedBytesMax, rows of more
	// than sharedRowMax are copied. Otherwise one that keeps a few of many could run out of memory before it runs out of fuel.
	sharedRowMax, sharedBytesMax = 512, 4 << 20
)

// iteratedBytes counts the batches of [Query.All] since the memory was reset, until it exceeds sharedBytesMax.
var iteratedBytes int

func (q *Query[R]) each(yield func(R) bool) {
	table := q.shape.table
	q.fetch(func(packed, position []byte) (count int, _ bool) {
		// A row that is most of its batch keeps little else.
		copiedMax, writes := len(packed)/2, table.writes
		if iteratedBytes <= sharedBytesMax {
			iteratedBytes, copiedMax = iteratedBytes+len(packed), 0
		}
		for ; len(packed) > 0; count++ {
			if writes != table.writes && giveBack(packed, position) {
				break
			}
			var value []byte
			if value, packed = host.Cut(packed); len(value) > sharedRowMax && len(value) < copiedMax {
				value = bytes.Clone(value)
			}
			var row R
			if q.shape.decode(value, codec.Pointer(&row)); !yield(row) {
				return 0, false
			}
		}
		return count, true
	})
}

// giveBack moves a position before the unread rows of its batch, which a write may have changed: see wit/tables.wit.
func giveBack(unread, position []byte) bool {
	if len(position) == 0 || position[0] != 0xff {
		return false
	}
	for ; len(unread) > 0; position[5]++ {
		_, unread = host.Cut(unread)
	}
	return true
}

// fetch gives each batch of packed rows and its position to a function, which returns how many it has read and whether it wants
// more.
func (s *selection) fetch(read func(packed, position []byte) (count int, wantsMore bool)) {
	var position, packed []byte
	batch := largestBatch
	if s.limit == noLimit {
		batch = firstBatch
	}
	for left := s.limit; left > 0; {
		writes := s.shape.table.writes
		position, packed = host.Cut(host.Query(&s.rows, s.shape.tags, position, uint32(min(batch, left))))
		count, wantsMore := read(packed, position)
		if left -= count; !wantsMore || len(position) == 0 {
			return
		}
		// The next write would outdate the other rows.
		if batch = min(2*batch, largestBatch); writes != s.shape.table.writes {
			batch = 1
		}
	}
}

// appendRows decodes packed rows in their place in the slice.
func appendRows[R any](rows []R, s *shape, packed []byte) []R {
	count := 0
	for rest := packed; len(rest) > 0; count++ {
		_, rest = host.Cut(rest)
	}
	if cap(rows)-len(rows) < count {
		// Go's append adds only a quarter to a large slice, which leaves four times its size as garbage.
		rows = append(make([]R, 0, 2*len(rows)+count), rows...)
	}
	for len(packed) > 0 {
		var value []byte
		value, packed = host.Cut(packed)
		rows = rows[:len(rows)+1]
		s.decode(value, unsafe.Pointer(&rows[len(rows)-1]))
	}
	return rows
}

func (s *selection) next() *codec.Field {
	if s.fixed == len(s.fields) {
		panic("the query has no further field to narrow; each Eq takes one field of the key or the index")
	}
	return &s.fields[s.fixed]
}

func (s *selection) bounded() *codec.Field {
	s.isBounded = true
	return s.next()
}

// add adds a condition of wit/tables.wit, with a value if it has a field. Conditions are cut off the scratch buffer, so that
// many share one allocation.
func (s *selection) add(operator byte, f *codec.Field, value any) {
	out := takeScratch()
	if cap(out) < 256 {
		out = make([]byte, 0, 4096)
	}
	if out = append(append(out, s.rows.Conditions...), operator); f != nil {
		if out = f.Type.AppendOperand(out, value); out == nil {
			panic(fmt.Sprintf("the field %s of the table '%s' is a %v, and the query has a %v",
				f.GoName, s.shape.table.name, f.Type.Go, reflect.TypeOf(value)))
		}
	}
	s.rows.Conditions, scratch = out, out[len(out):]
}
