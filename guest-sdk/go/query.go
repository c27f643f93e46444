package hostd

import (
	"bytes"
	"fmt"
	"iter"
	"math"
	"reflect"
	"slices"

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
type Query[R any] struct{ walk walk }

// Query returns all rows, in the order of their primary keys.
func (t *Table[K, R]) Query(Reader) Query[R] {
	return Query[R]{newWalk(&t.table, t.table.prefix, t.table.key)}
}

// Query returns all rows in the order of the index. Rows with equal values come in the order of their primary keys.
func (i *Index[R]) Query(Reader) Query[R] {
	return Query[R]{newWalk(i.table, i.index.prefix, i.index.fields)}
}

// Eq selects the rows whose next field has this value. A further Eq, or a bound, narrows the field after it.
func (q Query[R]) Eq(value any) Query[R] {
	if q.walk.isBounded {
		panic("Eq comes before From, After, To and Before")
	}
	fixed := slices.Clip(q.walk.with(value))
	q.walk.fixed, q.walk.start, q.walk.end = fixed, fixed, append(fixed, codec.AfterAll)
	q.walk.fields = q.walk.fields[1:]
	return q
}

// From selects the rows whose next field has at least this value.
func (q Query[R]) From(value any) Query[R] {
	q.walk.startAt(q.walk.with(value))
	return q
}

// After selects the rows whose next field has a greater value.
func (q Query[R]) After(value any) Query[R] {
	q.walk.startAt(append(q.walk.with(value), codec.AfterAll))
	return q
}

// To selects the rows whose next field has at most this value.
func (q Query[R]) To(value any) Query[R] {
	q.walk.endAt(append(q.walk.with(value), codec.AfterAll))
	return q
}

// Before selects the rows whose next field has a smaller value.
func (q Query[R]) Before(value any) Query[R] {
	q.walk.endAt(q.walk.with(value))
	return q
}

// Reverse goes from the last row to the first.
func (q Query[R]) Reverse() Query[R] {
	q.walk.isReverse = !q.walk.isReverse
	return q
}

// Limit selects at most so many rows. Unlike with a break, no further row is fetched.
func (q Query[R]) Limit(rows int) Query[R] {
	q.walk.limit = max(0, min(q.walk.limit, rows))
	return q
}

// All yields the rows. It fetches them in batches, so it costs what it yields, however large the table is.
//
// If the command writes to the table meanwhile, fetched rows stay as they were, and a row that moves further along the
// order comes again. To avoid that, use [Query.Collect].
func (q Query[R]) All() iter.Seq[R] {
	return func(yield func(R) bool) {
		walk := q.walk
		walkRows(&walk, yield)
	}
}

// Collect returns the rows.
func (q Query[R]) Collect() []R { return slices.Collect(q.All()) }

// First returns the first row, if there is one.
func (q Query[R]) First() (row R, ok bool) {
	for row := range q.Limit(1).All() {
		return row, true
	}
	return row, false
}

// Count counts the rows, and reads none of them.
func (q Query[R]) Count() int { return q.walk.count(q.walk.limit) }

func walkRows[R any](w *walk, yield func(R) bool) {
	for !w.isFinished() {
		keys, values := w.fetch()
		for i, value := range values {
			var row R
			// A copy, so that a row that is kept does not keep its whole batch in memory.
			if !w.table.row.Decode(bytes.Clone(value), codec.Pointer(&row)) {
				w.table.unreadable(keys[i], "does not have the table's type")
			}
			if !yield(row) {
				return
			}
		}
	}
}

const (
	noLimit = math.MaxInt
	// Without a limit the caller may want only one row, so batches begin small and double.
	firstBatch = 4
	// This bounds the memory of a batch, and the rows that are fetched in vain.
	largestBatch = 64
)

// walk has the keys that a query has not fetched yet. Queries share its slices, so it never changes their bytes.
type walk struct {
	table *table
	// fields has the fields that can still be narrowed.
	fields []codec.Field
	// fixed begins all keys: the table or index, and the values of Eq.
	fixed []byte
	// start is inclusive, and end is exclusive.
	start, end           []byte
	isBounded, isReverse bool
	limit                int
	// batch is the size of the latest batch.
	batch int
}

func newWalk(t *table, prefix []byte, fields []codec.Field) walk {
	return walk{table: t, fields: fields, fixed: prefix, start: prefix, end: append(prefix, codec.AfterAll), limit: noLimit}
}

// with returns the first key whose next field has a value.
func (w *walk) with(value any) []byte {
	if len(w.fields) == 0 {
		panic("the query has no further field to narrow; each Eq takes one field of the key or the index")
	}
	f := &w.fields[0]
	given := reflect.ValueOf(value)
	if given.Kind() == reflect.Pointer {
		given = given.Elem()
	}
	wanted := f.Type
	if wanted.Kind == codec.Option {
		if wanted = wanted.Elem; !given.IsValid() {
			return append(w.fixed, 0)
		}
	}
	if wanted.Kind == codec.Float && (given.CanInt() || given.CanFloat()) {
		// The constant 1 has become an int, and 0.1 a float64 that no float32 is equal to.
		given = given.Convert(wanted.Go)
	}
	if given.IsValid() {
		if actual, p := codec.Copy(given); sortsAs(actual, wanted) {
			return actual.AppendKey(w.fixed, p)
		}
	}
	panic(fmt.Sprintf("the field %s of the table '%s' is a %v, and the query has a %T", f.GoName, w.table.name, f.Type.Go, value))
}

// sortsAs says whether values of the given type can be looked up in a field. All integers have one encoding in keys.
func sortsAs(given, field *codec.Type) bool {
	switch given.Kind {
	case codec.Int, codec.Uint:
		return field.Kind >= codec.Int && field.Kind <= codec.Duration
	case codec.Text:
		return field.Kind == codec.Text || field.Kind == codec.Enum
	case codec.Bytes:
		return field.Kind == codec.Bytes || field.Kind == codec.FixedBytes
	}
	return given.Kind == field.Kind
}

// startAt and endAt only ever shrink the range.
func (w *walk) startAt(key []byte) {
	if w.isBounded = true; bytes.Compare(key, w.start) > 0 {
		w.start = key
	}
}

func (w *walk) endAt(key []byte) {
	if w.isBounded = true; bytes.Compare(key, w.end) < 0 {
		w.end = key
	}
}

func (w *walk) isFinished() bool { return w.limit == 0 || bytes.Compare(w.start, w.end) >= 0 }

func (w *walk) scan(limit int, keysOnly bool) iter.Seq2[[]byte, []byte] {
	limit = min(limit, math.MaxInt32)
	return host.Scan(host.Range{Start: w.start, End: w.end, Reverse: w.isReverse, KeysOnly: keysOnly, Limit: uint32(limit)})
}

func (w *walk) count(limit int) (count int) {
	if limit > 0 && bytes.Compare(w.start, w.end) < 0 {
		for range w.scan(limit, true) {
			count++
		}
	}
	return count
}

// fetch returns the keys and values of the next rows, and moves past them.
func (w *walk) fetch() (keys, values [][]byte) {
	w.batch = min(max(2*w.batch, firstBatch), largestBatch)
	if w.limit != noLimit {
		w.batch = min(w.limit, largestBatch)
		w.limit -= w.batch
	}
	keys, values = make([][]byte, 0, w.batch), make([][]byte, 0, w.batch)
	for key, value := range w.scan(w.batch, false) {
		keys, values = append(keys, key), append(values, value)
	}
	switch {
	case len(keys) < w.batch:
		w.end = w.start
	case w.isReverse:
		w.end = keys[len(keys)-1]
	default:
		w.start = append(keys[len(keys)-1], 0)
	}
	if w.fixed[0] == tagRow || len(keys) == 0 {
		return keys, values
	}
	return w.table.fetchRows(values)
}

// fetchRows returns the keys and values of the rows to which index entries point.
func (t *table) fetchRows(primaryKeys [][]byte) (keys, values [][]byte) {
	keys = make([][]byte, len(primaryKeys))
	for i, primaryKey := range primaryKeys {
		keys[i] = append(t.prefix, primaryKey...)
	}
	values = host.GetMany(keys)
	for i, value := range values {
		if value == nil {
			t.unreadable(keys[i], "is in an index, but does not exist")
		}
	}
	return keys, values
}
