package hostd

import (
	"bytes"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Get returns the row with this primary key.
func (t *Table[K, R]) Get(_ Reader, key K) (row R, ok bool) {
	ok = t.table.get(t.table.lookup, codec.Pointer(&key), codec.Pointer(&row))
	return row, ok
}

// Contains says whether there is a row with this primary key.
func (t *Table[K, R]) Contains(_ Reader, key K) bool {
	_, ok := host.Get(t.table.appendKey(nil, t.table.lookup, codec.Pointer(&key)))
	return ok
}

// Insert adds a row. It fails with [ErrDuplicate] if another row has its primary key, or its values in a unique index.
func (t *Table[K, R]) Insert(_ *Context, row R) error {
	return t.table.store(nil, codec.Pointer(&row))
}

// Put adds a row, or replaces the one with its primary key. It fails with [ErrDuplicate] if another row has its values in
// a unique index. In a table without indexes it reads nothing.
func (t *Table[K, R]) Put(_ *Context, row R) error {
	return t.table.put(codec.Pointer(&row))
}

// Update changes the row with this primary key, and returns it as it is then. If change sets another primary key, the row
// moves there. Update fails with [ErrNotFound] if there is no such row, with the error of change, or as [Table.Insert] does.
func (t *Table[K, R]) Update(_ *Context, key K, change func(row *R) error) (R, error) {
	var row, none R
	table, p := &t.table, unsafe.Pointer(&row)
	if !table.get(table.lookup, codec.Pointer(&key), p) {
		rowKey := table.appendKey(nil, table.lookup, codec.Pointer(&key))
		return none, NotFound("the table '%s' has no row '%s'", table.name, table.keyText(rowKey))
	}
	old, writesBefore := table.keysOf(p), writes
	if err := change(&row); err != nil {
		return none, err
	}
	if writes != writesBefore {
		// The function may have written this very row, and with it other index entries.
		old = table.storedKeys(table.lookup, codec.Pointer(&key))
	}
	if err := table.store(old, p); err != nil {
		return none, err
	}
	return row, nil
}

// Delete removes the row with this primary key, and returns it if there was one.
func (t *Table[K, R]) Delete(ctx *Context, key K) (row R, ok bool) {
	if row, ok = t.Get(ctx, key); ok {
		t.table.remove(codec.Pointer(&row))
	}
	return row, ok
}

// NextID takes the next number of the table's sequence: 1, 2, 3 and so on, never twice. The sequence does not know of keys
// that the plugin chooses in another way.
func (t *Table[K, R]) NextID(*Context) uint64 {
	return uint64(addCounter(codec.Prefix(tagSequence, t.table.name), 1))
}

// writes counts the writes to all tables. Only differences within one command matter.
var writes uint32

// scratch is reused for keys and rows. It is nil while it is in use, because another goroutine can run meanwhile.
var scratch []byte

func takeScratch() (buffer []byte) {
	buffer, scratch = scratch[:0], nil
	return buffer
}

// appendKey appends the key of a row in the state, from the key fields of the value at p.
func (t *table) appendKey(out []byte, fields []codec.Field, p unsafe.Pointer) []byte {
	out = append(out, t.prefix...)
	for i := range fields {
		out = fields[i].Type.AppendKey(out, fields[i].In(p))
	}
	return out
}

func (t *table) keyText(rowKey []byte) string { return codec.KeyText(rowKey[len(t.prefix):], t.key...) }

func (t *table) get(fields []codec.Field, key, row unsafe.Pointer) bool {
	rowKey := t.appendKey(takeScratch(), fields, key)
	value, ok := host.Get(rowKey)
	if ok && !t.row.Decode(value, row) {
		t.unreadable(rowKey, "does not have the table's type")
	}
	scratch = rowKey
	return ok
}

func (t *table) unreadable(rowKey []byte, problem string) {
	panic("the row '" + t.keyText(rowKey) + "' of the table '" + t.name + "' " + problem)
}

func (t *table) put(row unsafe.Pointer) error {
	if len(t.indexes) > 0 {
		return t.replace(t.storedKeys(t.key, row), t.keysOf(row), row)
	}
	key := t.appendKey(takeScratch(), t.key, row)
	pair := t.row.Append(key, row)
	host.Put(key, pair[len(key):])
	scratch = pair
	writes++
	return nil
}

// rowKeys has the keys that one row takes in the state.
type rowKeys struct {
	row []byte
	// entries has one for each index.
	entries []entry
}

type entry struct {
	key []byte
	// isExclusive says that the key lacks the primary key, so another row with the same values would have it too.
	isExclusive bool
}

func (t *table) keysOf(row unsafe.Pointer) *rowKeys {
	// All keys share one buffer. If it grows, the earlier ones stay in the old one.
	buffer := t.appendKey(make([]byte, 0, 64*(1+len(t.indexes))), t.key, row)
	keys := &rowKeys{buffer, make([]entry, len(t.indexes))}
	for i, index := range t.indexes {
		start, isExclusive := len(buffer), index.isUnique
		buffer = append(buffer, index.prefix...)
		for j := range index.fields {
			f := &index.fields[j]
			buffer = f.Type.AppendKey(buffer, f.In(row))
			isExclusive = isExclusive && !f.Type.IsAbsent(f.In(row))
		}
		if !isExclusive {
			buffer = append(buffer, keys.row[len(t.prefix):]...)
		}
		keys.entries[i] = entry{buffer[start:], isExclusive}
	}
	return keys
}

// storedKeys returns the keys of the stored row with a primary key, or nil.
func (t *table) storedKeys(fields []codec.Field, key unsafe.Pointer) *rowKeys {
	if row := t.row.New(); t.get(fields, key, row) {
		return t.keysOf(row)
	}
	return nil
}

// store writes a row in the place of old, which is nil for a new row. No other row may have its primary key.
func (t *table) store(old *rowKeys, row unsafe.Pointer) error {
	keys := t.keysOf(row)
	if old == nil || !bytes.Equal(old.row, keys.row) {
		if _, isTaken := host.Get(keys.row); isTaken {
			return Reject("duplicate", "the table '%s' has a row with the key '%s' already", t.name, t.keyText(keys.row))
		}
	}
	return t.replace(old, keys, row)
}

// replace writes a row and the index entries that differ from the old ones. It writes nothing if one of them is taken.
func (t *table) replace(old, keys *rowKeys, row unsafe.Pointer) error {
	changes := make([]host.Change, 0, 2+2*len(keys.entries))
	isMoved := old != nil && !bytes.Equal(old.row, keys.row)
	if isMoved {
		changes = append(changes, host.Change{Key: old.row, Remove: true})
	}
	value := t.row.Append(takeScratch(), row)
	changes = append(changes, host.Change{Key: keys.row, Value: value})
	for i, entry := range keys.entries {
		if old == nil || !bytes.Equal(old.entries[i].key, entry.key) {
			if err := t.checkFree(t.indexes[i], entry); err != nil {
				return err
			}
			if old != nil {
				changes = append(changes, host.Change{Key: old.entries[i].key, Remove: true})
			}
		} else if !isMoved {
			continue
		}
		changes = append(changes, host.Change{Key: entry.key, Value: keys.row[len(t.prefix):]})
	}
	host.WriteBatch(changes)
	scratch = value
	writes++
	return nil
}

func (t *table) checkFree(index *index, entry entry) error {
	if !entry.isExclusive {
		return nil
	}
	owner, isTaken := host.Get(entry.key)
	if !isTaken {
		return nil
	}
	// The message leaves the values out: they may be secret.
	return Reject("duplicate", "the row '%s' of the table '%s' has the same values in the unique index '%s'",
		codec.KeyText(owner, t.key...), t.name, index.name)
}

func (t *table) remove(row unsafe.Pointer) {
	keys := t.keysOf(row)
	changes := make([]host.Change, 0, 1+len(keys.entries))
	for _, entry := range keys.entries {
		changes = append(changes, host.Change{Key: entry.key, Remove: true})
	}
	host.WriteBatch(append(changes, host.Change{Key: keys.row, Remove: true}))
	writes++
}
