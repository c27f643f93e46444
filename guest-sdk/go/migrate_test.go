//go:build !wasip1

package hostd

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

func TestAMigrationMovesRowsWithTheirSequenceAndKeepsOtherKeys(t *testing.T) {
	resetDeclarations(t)
	old, renamed := NewTable[int, keyed[int]]("old"), NewTable[int, keyed[string]]("new")
	MigrateTable("old", renamed, func(row keyed[int]) (*keyed[string], error) {
		if row.Value == 0 {
			return nil, nil
		}
		return &keyed[string]{row.ID + 1, fmt.Sprint(row.Value)}, nil
	}, 1)
	kept, removed, want := keyed[int]{1, 5}, keyed[int]{2, 0}, keyed[string]{2, "5"}
	sequence := func(name string) Pair { return Pair{codec.Prefix(tagSequence, name), []byte("12345678")} }
	for _, test := range []struct {
		from uint32
		old  Pair
		want []Pair
	}{
		{1, pairOf(old, kept), []Pair{pairOf(renamed, want)}},
		{1, pairOf(old, removed), nil},
		{1, sequence("old"), []Pair{sequence("new")}},
		{1, sequence("other"), []Pair{sequence("other")}},
		{2, pairOf(old, kept), []Pair{pairOf(old, kept)}},
	} {
		if got, err := migrateKey(test.from, test.old); err != nil || !reflect.DeepEqual(got, test.want) {
			t.Errorf("%q becomes %q, %v", test.old, got, err)
		}
	}
	if _, err := migrateKey(1, Pair{pairOf(old, kept).Key, nil}); err == nil || codeOf(err) != "unreadable" {
		t.Error(err)
	}
}

func pairOf[K, R any](t *Table[K, R], row R) Pair {
	value := t.table.row.Append(nil, codec.Pointer(&row))
	return Pair{host.StateKey(t.table.id, value), value}
}

// The whole row stands in for the primary key that hostd would take from it.
func init() {
	host.StateKey = func(id uint32, row []byte) []byte {
		i := slices.IndexFunc(declared.tables, func(t *table) bool { return t.id == id })
		return append(codec.Prefix(tagRow, declared.tables[i].name), row...)
	}
}

func checkMigration(t *testing.T, from uint32, old Pair, want ...Pair) {
	t.Helper()
	if got, err := migrateKey(from, old); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%q becomes %q, %v", old, got, err)
	}
}

func checkRefusal(t *testing.T, old Pair, code string) {
	t.Helper()
	if got, err := migrateKey(1, old); err == nil || codeOf(err) != code {
		t.Errorf("%q becomes %q, %v", old, got, err)
	}
}

func TestAMigratedJobKeepsItsKeyAndToken(t *testing.T) {
	resetDeclarations(t)
	MigrateJob(NewJob[string, string]("add", nil), func(old uint16) (string, error) {
		if old == 0 {
			return "", Reject("zero", "it has no text")
		}
		return fmt.Sprint(old), nil
	})
	job := func(name, state string) Pair {
		return Pair{[]byte("\x05" + name + "\x00\x00sum\x00\x00"), []byte(strings.Repeat("t", tokenSize) + state)}
	}
	checkMigration(t, 1, job("add", "\x01\x01"), job("add", "257"))
	checkMigration(t, 1, job("add-more", "\x01\x01"), job("add-more", "\x01\x01"))
	checkRefusal(t, job("add", "\x01"), "unreadable")
	checkRefusal(t, job("add", "\x00\x00"), "zero")
}

func TestAMigratedCounterTakesNoSpaceAtZero(t *testing.T) {
	resetDeclarations(t)
	MigrateCounter("notes", func(old int64) (int64, error) { return old - 1, nil })
	counter := func(value byte) Pair { return Pair{[]byte("\x01notes\x00\x00"), []byte{value, 7: 0}} }
	checkMigration(t, 1, counter(5), counter(4))
	checkMigration(t, 1, counter(1))
	checkRefusal(t, Pair{counter(1).Key, []byte("many")}, "unreadable")
}

func TestMigrateKeysGetsWhatNoOtherFunctionConverts(t *testing.T) {
	resetDeclarations(t)
	MigrateCounter("notes", func(int64) (int64, error) { return 0, nil }, 2)
	MigrateKeys(func(from uint32, old Pair) ([]Pair, error) {
		if len(old.Value) == 0 {
			return nil, errors.New("it is empty")
		}
		return []Pair{old, {[]byte("from"), []byte{byte(from)}}}, nil
	})
	counter := Pair{Counter("notes").key(), []byte{1, 7: 0}}
	checkMigration(t, 1, counter, counter, Pair{[]byte("from"), []byte{1}})
	checkMigration(t, 2, counter)
	checkRefusal(t, Pair{Key: []byte("plain")}, "error")
}

func TestAllConversionsOfATableRunAndAreInTheSchema(t *testing.T) {
	resetDeclarations(t)
	declared.plugin.Migrates = []uint32{1}
	type row = keyed[[]byte]
	old, left, right := NewTable[int, row]("old"), NewTable[int, row]("left"), NewTable[int, row]("right")
	MigrateTable("old", left, func(r row) (*row, error) { r.Value[0]++; return &r, nil }).Join("more")
	MigrateTable("old", right, func(r row) (*row, error) { return &r, nil }).Drops("old.phone")
	MigrateTable("old", right, func(row) (*row, error) { return nil, nil })
	MigrateKeys(func(uint32, Pair) ([]Pair, error) { return nil, nil }).Drops("notes")
	checkMigrations()
	checkMigration(t, 1, pairOf(old, row{1, []byte{5}}), pairOf(left, row{1, []byte{6}}), pairOf(right, row{1, []byte{5}}))
	sequence := func(name string) Pair { return Pair{codec.Prefix(tagSequence, name), []byte("12345678")} }
	checkMigration(t, 1, sequence("old"), sequence("left"), sequence("right"))
	for _, part := range []string{
		`{"from":[],"tables":["old","more"],"into":"left","old":`,
		`{"from":[],"table":"old","into":"right","drops":["old.phone"],"old":`,
		`{"drops":["notes"]}`,
	} {
		if !strings.Contains(schema(), part) {
			t.Errorf("%s is not in %s", part, schema())
		}
	}
}
