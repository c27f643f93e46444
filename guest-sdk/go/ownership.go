package hostd

import (
	"maps"
	"slices"
	"strings"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
	"hostd.local/sdk/source"
)

// Change is what a call does to a row.
type Change[R any] struct {
	// Before is the row before the call, or nil if the call inserts it.
	Before *R
	// After is the row after the call, or nil if the call deletes it.
	After *R
	// Fields has the schema's names of the fields that an update changes, without shared ones. It is empty for an insert or a delete.
	Fields []string
}

// OwnershipOption is an option of [MaySee] or [MayChange].
type OwnershipOption func(*ownershipCheck)

type ownershipCheck struct {
	table *table
	// action is "see" or "change".
	action string
	// place names the check in messages.
	place  string
	fields []string
	except []string
	read   command
}

// MaySee declares who may see the rows of a table. The view has the caller of the checked call.
//
// It refuses nothing, and never runs in production. Script tests, `hostd dev`, the fuzzer and dry runs report each call that shows
// an end user or a visitor what they may not see.
func MaySee[K, R any](table *Table[K, R], allows func(view *View, row R) bool, options ...OwnershipOption) {
	addOwnership("hostd.MaySee", "see", table, options, func(input words) bool {
		stored, _ := host.Cut(input)
		return allows(&current.View, *table.decodeRow(stored))
	})
}

// MayChange declares who may change the rows of a table, as [MaySee] does for seeing them. It must allow the new row of an insert,
// the old row of a delete, and both rows of an update. Without it, those who may see a row may change it.
func MayChange[K, R any](table *Table[K, R], allows func(view *View, row R, change Change[R]) bool, options ...OwnershipOption) {
	optional := func(word []byte) *R {
		if len(word) == 0 {
			return nil
		}
		return table.decodeRow(word[1:])
	}
	addOwnership("hostd.MayChange", "change", table, options, func(input words) bool {
		stored, rest := host.Cut(input)
		before, rest := host.Cut(rest)
		after, rest := host.Cut(rest)
		change := Change[R]{Before: optional(before), After: optional(after)}
		for len(rest) > 0 {
			var name []byte
			name, rest = host.Cut(rest)
			change.Fields = append(change.Fields, string(name))
		}
		return allows(&current.View, *table.decodeRow(stored), change)
	})
}

// PublicFields names fields that everybody may see, for [MaySee]. They are named as in the schema or as in Go.
func PublicFields(names ...string) OwnershipOption {
	return func(c *ownershipCheck) {
		c.addFields("see", "hostd.PublicFields is for hostd.MaySee; use hostd.SharedFields", names)
	}
}

// SharedFields names fields that everybody may change, such as a counter, for [MayChange].
func SharedFields(names ...string) OwnershipOption {
	return func(c *ownershipCheck) {
		c.addFields("change", "hostd.SharedFields is for hostd.MayChange; use hostd.PublicFields", names)
	}
}

// Except names commands that are not checked, such as those to which a token gives their right.
func Except(commands ...string) OwnershipOption {
	return func(c *ownershipCheck) { c.except = append(c.except, commands...) }
}

func (c *ownershipCheck) addFields(action, mistake string, names []string) {
	if c.action != action {
		codec.Mistake(c.place, "%s", mistake)
	}
	for _, name := range names {
		if c.table.row.Field(name) == nil {
			name = c.table.field(name, c.place).Name
		}
		c.fields = append(c.fields, name)
	}
}

func addOwnership[K, R any](function, action string, table *Table[K, R], options []OwnershipOption, allows func(words) bool) {
	declare(function)
	if table == nil {
		codec.Mistake(function, "its table is nil; declare the table first, with hostd.NewTable")
	}
	c := &ownershipCheck{table: &table.table, action: action, place: function + " of the table " + table.table.name}
	for _, option := range options {
		option(c)
	}
	c.read = command{name: "may-" + action + ":" + table.table.name, run: func(input words) error {
		reply := host.Token{Kind: host.Integer}
		if allows(input) {
			reply.Payload = 1
		}
		host.Settle()
		tokens = append(tokens[:0], reply)
		return nil
	}}
	if findCommand(c.read.name) != nil {
		codec.Mistake(c.place, "the table has this check already; join the two functions into one")
	}
	declared.ownership = append(declared.ownership, c)
	c.read.addByName()
}

// checkOwnership refuses a check that is in the source and would never run. The source does not tell the names of their tables,
// so this compares their number.
func checkOwnership() {
	calls := map[string]bool{}
	for _, found := range source.Commands {
		if call, ok := strings.CutPrefix(found.Name, "ownership:"); ok {
			calls[call] = true
		}
	}
	if len(calls) > len(declared.ownership) {
		codec.Mistake(strings.Join(slices.Sorted(maps.Keys(calls)), ", "),
			"only %d of these declarations have run; move each into a function init", len(declared.ownership))
	}
}

func (c *ownershipCheck) schema() string {
	return codec.Object("table", codec.Quote(c.table.name), "action", codec.Quote(c.action),
		"fields", codec.Array(c.fields, codec.Quote), "except", codec.Array(c.except, codec.Quote))
}

// decodeRow decodes a row that hostd has passed to an invariant or an ownership check.
func (t *Table[K, R]) decodeRow(stored []byte) *R {
	row := new(R)
	t.table.decode(stored, codec.Pointer(row))
	return row
}
