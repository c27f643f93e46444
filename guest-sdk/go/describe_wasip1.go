package hostd

import (
	"slices"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
	"hostd.local/sdk/source"
)

// The exports of wit/world.wit by which hostd learns what a plugin is. The records are those of wit/types.wit.

//go:wasmexport describe
func exportDescribe() unsafe.Pointer {
	host.Check()
	host.WarnOfEarlyUses()
	p := &declared.plugin
	if p.Name == "" {
		codec.Mistake("the plugin has no name", "call hostd.Register in a function init; the function main never runs")
	}
	checkHandlers()
	checkInvariants()
	checkOwnership()
	version := func(version uint32) record { return record{version} }
	return record{}.text(p.Name).text(p.Version).text(p.Summary).with(record{p.StateVersion}).
		with(list(p.Reads, version)).with(list(nil, version)).bool(false).
		with(list(declared.commands, describeCommand)).export()
}

func describeCommand(c *command) record {
	summary, details, examples := c.helpParts()
	return record{}.text(c.name).bool(c.writes).with(list(c.arguments, describeArgument)).
		text(summary).text(details).with(list(examples, record{}.text))
}

func describeArgument(a argument) record {
	// The cases of `argument-type`.
	const integer, double, text, bytes = 0, 1, 2, 3
	// The type and two booleans take a byte each.
	var packed uint32 = text
	if a.value != nil {
		switch a.value.Kind {
		case codec.Int, codec.Uint:
			packed = integer
		case codec.Float:
			packed = double
		case codec.Bytes, codec.FixedBytes:
			packed = bytes
		}
	}
	if a.Options.Has("key") {
		packed |= 1 << 8
	}
	if a.Options.Has("secret") || a.value == nil && hasSecret(a.goType) {
		packed |= 1 << 16
	}
	return record{}.text(a.Name).with(record{uint32(a.kind)}).text(a.keyword).with(record{packed})
}

//go:wasmexport schema
func exportSchema() unsafe.Pointer {
	// Every plugin in Go has this import: hostd shows the reason of a panic only to plugins that have it.
	host.RequireTyped()
	if declared.requireTriggers != nil {
		declared.requireTriggers()
	}
	if declared.requireIndexes != nil {
		declared.requireIndexes()
	}
	if source.RequireRelations != nil {
		source.RequireRelations()
	}
	return record{}.text(schema()).export()
}

//go:wasmexport watched
func exportWatched() unsafe.Pointer {
	return list(declared.plugin.WatchedPrefixes, func(prefix string) record {
		noTails := list(nil, func(r record) record { return r })
		return record{}.text(prefix).text("").bool(false).with(noTails)
	}).export()
}

//go:wasmexport resets-memory
func exportResetsMemory() bool { return !declared.plugin.KeepsMemory }

//go:wasmexport encode-replies
func exportEncodeReplies() {
	for _, c := range declared.commands {
		c.isEncoded = c.reply.IsEncodedInReplies()
	}
}

//go:wasmexport initialize
func exportInitialize(spareBytes uint32) {
	host.Initialize(spareBytes)
	declared.isComplete, current = true, Context{}
	tokens, scratch = host.FirstBuffers()
}

//go:wasmexport database-count
func exportDatabaseCount() uint32 { return max(declared.plugin.Databases, 1) }

//go:wasmexport waiting-commands
func exportWaitingCommands() unsafe.Pointer {
	blocking := slices.DeleteFunc(slices.Clone(declared.commands), func(c *command) bool { return !c.blocks })
	return list(blocking, func(c *command) record { return record{}.text(c.name) }).export()
}
