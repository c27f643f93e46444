package hostd

import "hostd.local/sdk/internal/host"

// Page has some rows of a query. As a reply it is a map with `rows` and `next`.
type Page[T any] struct {
	// Rows are in the query's order.
	Rows []T
	// Next is where the next page begins, or nil on the last page.
	Next *Cursor
}

// Cursor is a position between two rows of a query, as text that is safe in a URL.
//
// It stays valid when rows are added or removed. Whatever cursor a client sends, it gets only rows of the query. A cursor
// is not encrypted: it holds the last row's primary key and indexed fields, except those fixed by Eq.
//
// Clients of live pages send two cursors as FROM.TO or .TO, for the rows between them.
type Cursor string

// Page returns at most size rows: the first ones if after is nil, or those after the page that gave the cursor. If clients
// choose the size, an earlier [Query.Limit] caps it. It fails if the cursor is cut or mistyped. A cursor of another
// index ends the command with invalid_argument.
func (q Query[R]) Page(after *Cursor, size int) (page Page[R], err error) {
	cursor := ""
	if after != nil {
		if cursor = string(*after); !host.IsCursor(cursor) {
			return page, InvalidArgument("the cursor must be the `next` of a page")
		}
	}
	text, packed := host.Cut(host.Page(&q.rows, q.shape.tags, cursor, uint32(q.Limit(size).limit)))
	page.Rows = appendRows(page.Rows, q.shape, packed)
	if len(text) > 0 {
		next := Cursor(text)
		page.Next = &next
	}
	return page, nil
}

// MapPage converts the rows of a page, for example to reply with only some of their fields.
func MapPage[T, U any](page Page[T], convert func(T) U) Page[U] {
	rows := make([]U, len(page.Rows))
	for i, row := range page.Rows {
		rows[i] = convert(row)
	}
	return Page[U]{rows, page.Next}
}
