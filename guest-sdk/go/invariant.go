package hostd

import (
	"strings"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
	"hostd.local/sdk/source"
)

// invariantPrefix and an invariant's name are the name of the read as which hostd runs it.
const invariantPrefix = "invariant:"

type invariant struct {
	name string
	// table is empty unless it checks each row.
	table string
	read  command
}

// Invariant declares something that must be true after every command. The function returns an error that says what is
// wrong, or nil. Its doc comment is the summary.
//
// Script tests, `hostctl plugin fuzz` and `hostctl plugin audit` check it. It never changes the result of a command.
func Invariant(name string, check func(view *View) error) {
	addInvariant(name, "", func(words) error { return check(&current.View) })
}

// RowInvariant is [Invariant] for each row of a table. Each row has its own fuel, so the table can have any size.
func RowInvariant[K, R any](name string, table *Table[K, R], check func(view *View, row R) error) {
	if table == nil {
		codec.Mistake("invariant "+name, "its table is nil; declare the table first, with hostd.NewTable")
	}
	addInvariant(name, table.table.name, func(input words) error {
		stored, _ := host.Cut(input)
		return check(&current.View, *table.decodeRow(stored))
	})
}

func addInvariant(name, table string, check func(input words) error) {
	place, read := "invariant "+name, invariantPrefix+name
	declare(place)
	checkName("invariant", name, "-_")
	if findCommand(read) != nil {
		codec.Mistake(place, "another invariant has this name")
	}
	i := &invariant{name, table, command{name: read, run: func(input words) error {
		err := check(input)
		host.Settle()
		tokens = append(tokens[:0], host.Token{Kind: host.OK})
		return err
	}}}
	declared.invariants = append(declared.invariants, i)
	i.read.addByName()
	declared.pending = &pendingImports{host.PendingCount, host.PendingContexts, host.PendingRequests}
}

// checkInvariants refuses an invariant that is in the source and would never run.
func checkInvariants() {
	for _, found := range source.Commands {
		if name, ok := strings.CutPrefix(found.Name, invariantPrefix); ok && findCommand(found.Name) == nil {
			codec.Mistake("invariant "+name, "its declaration has not run; move it into a function init")
		}
	}
}

func (i *invariant) schema() string {
	summary, _, _ := i.read.helpParts()
	return codec.Object("name", codec.Quote(i.name), "summary", codec.Quote(summary),
		"table", codec.If(i.table != "", codec.Quote(i.table)))
}
