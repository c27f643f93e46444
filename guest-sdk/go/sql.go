package hostd

import (
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// DeclaredQuery is a SELECT that hostd checks, plans and runs. The fields of the struct A are its arguments, and R is its
// result. The SQL has the names of the schema, such as created_at for CreatedAt.
type DeclaredQuery[A, R any] struct{ query declaredQuery }

type declaredQuery struct {
	name, sql, returns     string
	id                     uint32
	arguments, row, result *codec.Type
	scans                  []string
	// run keeps the import in a plugin that declares a query and never runs it, so that hostd still checks it.
	run func(id uint32, arguments []byte) []byte
}

// NewQuery declares a query that returns all of its rows.
//
//	var newest = hostd.NewQuery[struct{ Author string }, Headline]("newest",
//		`select id, title from posts where author = :author order by id desc limit 20`)
func NewQuery[A, Row any](name, sql string) *DeclaredQuery[A, []Row] {
	return declareQuery[A, Row, []Row](name, sql, "rows")
}

// NewRowQuery declares a query that returns one row, or nil. If it finds several, the command fails.
func NewRowQuery[A, Row any](name, sql string) *DeclaredQuery[A, *Row] {
	return declareQuery[A, Row, *Row](name, sql, "one")
}

// NewPagedQuery declares a query that returns a page. Its LIMIT is the size of that, and A has the field `After *hostd.Cursor`.
func NewPagedQuery[A, Row any](name, sql string) *DeclaredQuery[A, Page[Row]] {
	return declareQuery[A, Row, Page[Row]](name, sql, "page")
}

func declareQuery[A, Row, R any](name, sql, returns string) *DeclaredQuery[A, R] {
	place := "query " + name
	declare(place)
	if slices.ContainsFunc(declared.queries, func(other *declaredQuery) bool { return other.name == name }) {
		codec.Mistake(place, "another query has this name")
	}
	q := &DeclaredQuery[A, R]{declaredQuery{
		name: name, sql: sql, returns: returns, id: codec.Hash(name), run: host.RunQuery,
		arguments: codec.Stored(reflect.TypeFor[A](), place),
		row:       codec.Stored(reflect.TypeFor[Row](), place),
		result:    codec.Of(reflect.TypeFor[R](), place),
	}}
	if returns != "one" && reflect.TypeFor[Row]().Kind() == reflect.Uint8 {
		codec.Mistake(place, "[]uint8 is bytes, and no list of rows; use uint16")
	}
	declared.queries = append(declared.queries, &q.query)
	return q
}

// Scans names the tables that the query may read whole. Any other scan fails the build.
func (q *DeclaredQuery[A, R]) Scans(tables ...string) *DeclaredQuery[A, R] {
	declare("query " + q.query.name)
	q.query.scans = append(q.query.scans, tables...)
	return q
}

// Run returns the query's result. In a write, it sees what the command has written.
func (q *DeclaredQuery[A, R]) Run(reader Reader, arguments A) R {
	return q.Encoded(reader, arguments).decode(q.query.result)
}

// Encoded is [DeclaredQuery.Run] for rows or a page that go into the reply, which saves decoding and encoding them.
func (q *DeclaredQuery[A, R]) Encoded(_ Reader, arguments A) Encoded[R] {
	record := q.query.arguments.Append(nil, codec.Pointer(&arguments))
	return Encoded[R]{bytes: codec.String(q.query.run(q.query.id, record))}
}

// Encoded is the result of a query as hostd has encoded it. In a reply, it stands for an R.
type Encoded[R any] struct {
	_     [0]*R
	bytes string
}

// Get decodes the result.
func (e Encoded[R]) Get() R { return e.decode(codec.Of(reflect.TypeFor[R](), "a query")) }

func (e Encoded[R]) decode(result *codec.Type) (value R) {
	result.DecodeResult(e.bytes, codec.Pointer(&value))
	return value
}

func (q *declaredQuery) schema(types *codec.Types) string {
	return codec.Object("name", codec.Quote(q.name), "sql", codec.Quote(q.sql), "arguments", types.Describe(q.arguments),
		"row", types.Describe(q.row), "returns", codec.Quote(q.returns), "scans", codec.Array(q.scans, codec.Quote))
}
