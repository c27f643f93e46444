package hostd

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Pair is a key of the state with its value.
type Pair struct{ Key, Value []byte }

// conversion converts the keys of one table, counter or kind of jobs.
type conversion struct {
	// from has the schema versions that it converts, or none for all.
	from   []uint32
	prefix []byte
	// For a table or a job, the schema has its kind, its name, and the type as which the old values are read.
	kind, name string
	old        *codec.Type
	// For a table, it also has the new table, the joined tables, and the declared losses.
	into        string
	join, drops []string
	convert     func(old Pair) ([]Pair, error)
}

// TableMigration is the conversion that [MigrateTable] has declared.
type TableMigration struct{ conversion *conversion }

// Drops declares what the conversion loses on purpose; hostd stops a migration that loses anything else. The name of an old
// table, such as "users", lets it remove rows. A path, such as "users.address.zip", lets it drop the values of that field.
func (m TableMigration) Drops(names ...string) TableMigration {
	declare("a migration")
	m.conversion.drops = append(m.conversion.drops, names...)
	return m
}

// Join merges other old tables by primary key. For each, the old row gets an optional field with the table's name, such as
// `Bodies *OldBody` for "bodies". It holds the row of that table that has the same key.
func (m TableMigration) Join(tables ...string) TableMigration {
	declare("a migration")
	m.conversion.join = append(m.conversion.join, tables...)
	return m
}

// Migration is the function that [Migrate] or [MigrateKeys] has declared.
type Migration struct{}

// Drops declares what the function loses on purpose, as [TableMigration.Drops] does.
func (m Migration) Drops(names ...string) Migration {
	declare("a migration")
	declared.drops = append(declared.drops, names...)
	return m
}

func (c *conversion) converts(version uint32) bool {
	return len(c.from) == 0 || slices.Contains(c.from, version)
}

func addConversion(c conversion) *conversion {
	declare("a migration")
	declared.conversions = append(declared.conversions, &c)
	return &c
}

// MigrateTable converts the rows of the table with this name into rows of a table of this version, while the old version
// goes on serving reads and writes. Old is any struct that can read the old rows. The new row is stored under its own
// primary key, and hostd builds the indexes. A nil row is removed, which needs [TableMigration.Drops].
//
// Several conversions of one table split it: each gets every row, and each new table gets the sequence of [Table.NextID].
// Several old tables can be converted into one.
//
// The result must depend only on the old row, and two rows must not get the same key. The function converts the schema
// versions in from, or without them all of [Plugin.Migrates]. Data that no function converts stay as they are.
func MigrateTable[Old, K, R any](name string, into *Table[K, R], convert func(old Old) (*R, error), from ...uint32) TableMigration {
	oldType, prefix, t := codec.Stored(reflect.TypeFor[Old](), "the migration of "+name), codec.Prefix(tagRow, name), &into.table
	convertRow := func(pair Pair) ([]Pair, error) {
		var old Old
		if !oldType.Decode(pair.Value, codec.Pointer(&old)) {
			// hostd adds the row's key to the message.
			return nil, unreadable("a row of the table '"+name+"'", oldType)
		}
		host.Reseed()
		row, err := convert(old)
		if row == nil || err != nil {
			return nil, err
		}
		value := t.row.Append(nil, codec.Pointer(row))
		return []Pair{{host.StateKey(t.id, value), value}}, nil
	}
	return TableMigration{addConversion(conversion{
		from: from, prefix: prefix, kind: "table", name: name, old: oldType, into: t.name, convert: convertRow,
	})}
}

// MigrateJob converts the state of each job of this kind, as [MigrateTable] converts rows.
func MigrateJob[Old, K, S any](kind *Job[K, S], convert func(old Old) (S, error), from ...uint32) {
	j := &kind.job
	oldType := jobState(reflect.TypeFor[Old](), "the migration of "+j.name)
	addConversion(conversion{from: from, prefix: j.prefix, kind: "job", name: j.name, old: oldType, convert: func(pair Pair) ([]Pair, error) {
		var old Old
		if len(pair.Value) < tokenSize || !oldType.DecodeJobState(pair.Value[tokenSize:], codec.Pointer(&old)) {
			return nil, unreadable("the state of a job '"+j.name+"'", oldType)
		}
		host.Reseed()
		state, err := convert(old)
		if err != nil {
			return nil, err
		}
		return []Pair{{pair.Key, j.state.AppendJobState(pair.Value[:tokenSize:tokenSize], codec.Pointer(&state))}}, nil
	}})
}

// MigrateCounter converts a counter, as [MigrateTable] converts rows. The function is not called for a counter at 0.
func MigrateCounter(counter Counter, convert func(old int64) (int64, error), from ...uint32) {
	addConversion(conversion{from: from, prefix: counter.key(), name: string(counter), convert: func(pair Pair) ([]Pair, error) {
		if len(pair.Value) != 8 {
			return nil, Reject("unreadable", "the counter '%s' has a value that is no number", counter)
		}
		host.Reseed()
		value, err := convert(int64(binary.LittleEndian.Uint64(pair.Value)))
		if value == 0 || err != nil {
			return nil, err
		}
		return []Pair{{pair.Key, binary.LittleEndian.AppendUint64(nil, uint64(value))}}, nil
	}})
}

// MigrateKeys converts each key that no other function converts, also those of tables, into any number of keys. The result
// must depend only on the parameters.
func MigrateKeys(convert func(from uint32, old Pair) ([]Pair, error)) Migration {
	declare("hostd.MigrateKeys")
	if declared.migrateKeys != nil {
		codec.Mistake("hostd.MigrateKeys", "a plugin has one such function")
	}
	declared.migrateKeys = convert
	return Migration{}
}

// Migrate converts a copy of the data as a whole, while writes wait. It cannot be combined with the other functions for
// migrations, and cannot change timers or jobs.
//
// The function is called in steps, each with the fuel of a command. The cursor is empty in the first step, and then what
// the step before returned. It returns nil when it is done.
func Migrate(step func(ctx *Context, from uint32, cursor []byte) (next []byte, err error)) Migration {
	declare("hostd.Migrate")
	if declared.migrate != nil {
		codec.Mistake("hostd.Migrate", "a plugin has one such function")
	}
	declared.migrate = step
	return Migration{}
}

func unreadable(what string, old *codec.Type) error {
	return Reject("unreadable", "%s is no %v; the migration must take the type that the old version wrote", what, old.Go)
}

func migratesByKey() bool { return len(declared.conversions) > 0 || declared.migrateKeys != nil }

// convertsOnlyListed says whether the schema names all that the migration changes. It has no conversions of counters.
func convertsOnlyListed() bool {
	return migratesByKey() && declared.migrateKeys == nil &&
		!slices.ContainsFunc(declared.conversions, func(c *conversion) bool { return c.old == nil })
}

func (c *conversion) hasSequence(key []byte) bool {
	return c.kind == "table" && len(key) > 0 && key[0] == tagSequence && bytes.Equal(key[1:], c.prefix[1:])
}

func migrateKey(from uint32, old Pair) ([]Pair, error) {
	if from == functionCall {
		return runStepFunction(old)
	}
	var all []Pair
	isConverted := false
	for _, c := range declared.conversions {
		switch {
		case !c.converts(from):
		case bytes.HasPrefix(old.Key, c.prefix):
			// A copy, because a function may change the bytes of its row, which the next one also reads.
			pairs, err := c.convert(Pair{old.Key, bytes.Clone(old.Value)})
			if err != nil {
				return nil, err
			}
			all, isConverted = append(all, pairs...), true
		case c.hasSequence(old.Key):
			// Otherwise the new table would give out the ids of its rows again.
			key := codec.Prefix(tagSequence, c.into)
			if !slices.ContainsFunc(all, func(pair Pair) bool { return bytes.Equal(pair.Key, key) }) {
				all, isConverted = append(all, Pair{key, old.Value}), true
			}
		}
	}
	if isConverted {
		return all, nil
	}
	if declared.migrateKeys != nil {
		host.Reseed()
		return declared.migrateKeys(from, old)
	}
	return []Pair{old}, nil
}

// checkMigrations finds the mistakes that show only when all is declared.
func checkMigrations() {
	migrates, hasFunction := declared.plugin.Migrates, migratesByKey() || declared.migrate != nil
	switch {
	case migratesByKey() && declared.migrate != nil:
		codec.Mistake("hostd.Migrate", "a plugin migrates either as a whole or key by key")
	case len(migrates) > 0 && !hasFunction:
		codec.Mistake("Plugin.Migrates", "it needs a function, such as that of hostd.MigrateTable")
	case len(migrates) == 0 && hasFunction:
		codec.Mistake("Plugin.Migrates", "list the schema versions that the plugin's migration converts")
	}
	for i, c := range declared.conversions {
		for _, version := range c.from {
			if !slices.Contains(migrates, version) {
				codec.Mistake("Plugin.Migrates", "it lacks %d, which a migration converts", version)
			}
		}
		for _, other := range declared.conversions[:i] {
			bothConvert := func(version uint32) bool { return c.converts(version) && other.converts(version) }
			// Several conversions of a table split it.
			if c.kind != "table" && bytes.Equal(c.prefix, other.prefix) && slices.ContainsFunc(migrates, bothConvert) {
				codec.Mistake("the migration of "+string(c.prefix[1:len(c.prefix)-2]), "two functions convert the same schema version")
			}
		}
	}
}
