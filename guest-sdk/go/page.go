package hostd

import (
	"encoding/base64"
	"encoding/binary"
	"strings"

	"hostd.local/sdk/internal/codec"
)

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
type Cursor string

// Page returns at most size rows: the first ones if after is nil, or those after the page that gave the cursor. If clients
// choose the size, an earlier [Query.Limit] caps it. It fails if the cursor is cut or mistyped.
func (q Query[R]) Page(after *Cursor, size int) (page Page[R], err error) {
	w := q.Limit(size).walk
	if after != nil {
		position, ok := after.position()
		if !ok {
			return page, InvalidArgument("the cursor must be the `next` of a page")
		}
		if w.isReverse {
			w.endAt(append(w.fixed, position...))
		} else {
			w.startAt(append(w.fixed, position...))
		}
	}
	walkRows(&w, func(row R) bool {
		page.Rows = append(page.Rows, row)
		return true
	})
	if w.count(1) > 0 {
		front := w.start
		if w.isReverse {
			front = w.end
		}
		next := newCursor(front[len(w.fixed):])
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

// cursorFormat names the format, and keeps a cursor from beginning with a dash like an option.
const cursorFormat = "c"

// A cursor has a checksum. Without it, one that was cut would silently lead to another position.
func newCursor(position []byte) Cursor {
	content := binary.LittleEndian.AppendUint32(append([]byte(nil), position...), codec.Hash(string(position)))
	return Cursor(cursorFormat + base64.RawURLEncoding.EncodeToString(content))
}

func (c Cursor) position() ([]byte, bool) {
	text, hasFormat := strings.CutPrefix(string(c), cursorFormat)
	content, err := base64.RawURLEncoding.DecodeString(text)
	end := len(content) - 4
	if !hasFormat || err != nil || end < 0 {
		return nil, false
	}
	return content[:end], binary.LittleEndian.Uint32(content[end:]) == codec.Hash(string(content[:end]))
}
