package host

import "unsafe"

// The import wit/tables.wit. A result is nil for `none`. The linker drops all of it from a plugin without tables.

//go:nosplit
func optionalResult() []byte {
	if byte(result.words[0]) == 0 {
		return nil
	}
	return Import(result.words[1], result.words[2])
}

// GetRow returns the row with a key.
func GetRow(table uint32, key, fields []byte) []byte {
	Release()
	if share(key, fields) {
		return sharedResult(tablesGetInBuffer(table, size(key), size(fields)))
	}
	tablesGet(table, view(key), view(fields), unsafe.Pointer(&result))
	return optionalResult()
}

// GetRows returns the rows with the packed keys, packed.
func GetRows(table uint32, keys, fields []byte) []byte {
	Release()
	tablesGetMany(table, view(keys), view(fields), unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// The cases of `write-mode`.
const (
	insertMode = iota
	putMode
	replaceMode
)

// InsertRow adds a row, or returns why it is a duplicate.
func InsertRow(table uint32, row []byte) []byte {
	Release()
	if share(nil, row) {
		return sharedResult(tablesWriteInBuffer(table, insertMode, 0, size(row)))
	}
	tablesInsert(table, view(row), unsafe.Pointer(&result))
	return optionalResult()
}

// PutRow is [InsertRow] in the place of the row with the same key.
func PutRow(table uint32, row []byte) []byte {
	Release()
	if share(nil, row) {
		return sharedResult(tablesWriteInBuffer(table, putMode, 0, size(row)))
	}
	tablesPut(table, view(row), unsafe.Pointer(&result))
	return optionalResult()
}

// ReplaceRow is [InsertRow] in the place of the row with this key.
func ReplaceRow(table uint32, key, row []byte) []byte {
	Release()
	if share(key, row) {
		return sharedResult(tablesWriteInBuffer(table, replaceMode, size(key), size(row)))
	}
	tablesReplace(table, view(key), view(row), unsafe.Pointer(&result))
	return optionalResult()
}

// DeleteRow removes a row, and returns it.
func DeleteRow(table uint32, key []byte) []byte {
	Release()
	tablesDelete(table, view(key), unsafe.Pointer(&result))
	return optionalResult()
}

// KeyText shows a key in a message.
func KeyText(table uint32, key []byte) []byte {
	Release()
	tablesKeyText(table, view(key), unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// HasRow says whether there is a row with a key.
func HasRow(table uint32, key []byte) bool { return tablesContains(table, view(key)) }

// Query returns the next position and a batch of rows, packed.
func Query(s *Selection, fields, position []byte, limit uint32) []byte {
	Release()
	tablesQuery(s.Table, s.Index, view(s.Conditions), view(fields), view(position), limit, unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// Page returns the next cursor and the rows of a page, packed.
func Page(s *Selection, fields []byte, cursor string, limit uint32) []byte {
	Release()
	tablesPage(s.Table, s.Index, view(s.Conditions), view(fields), cursor, limit, unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// Count counts rows, up to a limit.
func Count(s *Selection, limit uint32) uint32 {
	return tablesCount(s.Table, s.Index, view(s.Conditions), "", limit)
}

// IsCursor says whether text is a cursor of some index.
//
//go:wasmimport hostd:plugin/tables@0.1.0 is-cursor
func IsCursor(text string) bool

// NextID takes the next number of a table's sequence.
//
//go:wasmimport hostd:plugin/tables@0.1.0 next-id
func NextID(table uint32) uint64

// view passes bytes as an address and a length, which Go does only for strings.
func view(bytes []byte) string { return *(*string)(unsafe.Pointer(&bytes)) }

//go:wasmimport hostd:plugin/tables@0.1.0 get
//go:noescape
func tablesGet(table uint32, key, fields string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 get-in-buffer
func tablesGetInBuffer(table, keySize, fieldsSize uint32) uint32

//go:wasmimport hostd:plugin/tables@0.1.0 write-in-buffer
func tablesWriteInBuffer(table, mode, keySize, rowSize uint32) uint32

//go:wasmimport hostd:plugin/tables@0.1.0 take-overflow
//go:noescape
func tablesTakeOverflow(result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 get-many
//go:noescape
func tablesGetMany(table uint32, keys, fields string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 insert
//go:noescape
func tablesInsert(table uint32, row string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 put
//go:noescape
func tablesPut(table uint32, row string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 replace
//go:noescape
func tablesReplace(table uint32, key, row string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 delete
//go:noescape
func tablesDelete(table uint32, key string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 key-text
//go:noescape
func tablesKeyText(table uint32, key string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 contains
//go:noescape
func tablesContains(table uint32, key string) bool

//go:wasmimport hostd:plugin/tables@0.1.0 query
//go:noescape
func tablesQuery(table, index uint32, conditions, fields, position string, limit uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 page
//go:noescape
func tablesPage(table, index uint32, conditions, fields, cursor string, limit uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/tables@0.1.0 count
//go:noescape
func tablesCount(table, index uint32, conditions, position string, limit uint32) uint32
