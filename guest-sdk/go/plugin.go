package hostd

import "hostd.local/sdk/internal/codec"

// Plugin describes a plugin.
type Plugin struct {
	// Name is a lowercase letter, followed by lowercase letters, digits and dashes.
	Name string
	// Version is for people. The default is "0.1.0".
	Version string
	// Summary says in one line what the plugin is for.
	Summary string
	// StateVersion is the schema version of the data that this code writes. The default is 1.
	StateVersion uint32
	// Reads has other schema versions whose data this code can use as they are.
	Reads []uint32
	// Databases is the number of separate states, up to 64. The default is 1.
	Databases uint32
	// WatchedPrefixes lets clients watch the plain keys that begin with one of these. They see keys without the prefix.
	WatchedPrefixes []string
	// Calls has the commands of other plugins that it runs with [Call], such as "kv.get".
	Calls []string
	// Limits has the limits of which it needs more than the default, such as "fuel_per_command". An admin can overrule them.
	Limits map[string]uint64
	// KeepsMemory lets variables live on after a call, until a node drops them. No result may depend on them. Without it, each
	// call starts with the values that they have when the packages are initialized.
	KeepsMemory bool
	// NotPasswords has the arguments and fields of plain text that are named like passwords, and are none.
	NotPasswords []string
	// Strict has no effect, because every plugin is strict.
	Strict bool
}

// declarations has all that a plugin declares.
type declarations struct {
	plugin   Plugin
	commands []*command
	// byName has the commands and the reads of invariants and ownership checks in buckets, which is cheaper than a map.
	byName      [64][]*command
	tables      []*table
	topics      []*topic
	settings    []*setting
	queries     []*declaredQuery
	invariants  []*invariant
	ownership   []*ownershipCheck
	jobs        []*job
	timer       *timerHandler
	calls       []string
	secretCalls []string
	handlers    []*handler
	// stepFunctions has the functions of named steps, in the order of the schema.
	stepFunctions []stepFunction
	// requireTriggers is set by a route or a schedule. Without one, the linker drops the import that it calls.
	requireTriggers func()
	// requireIndexes is set in the same way by an index that is partial or ignores case.
	requireIndexes func()
	// pending is set by an invariant.
	pending *pendingImports
	// isComplete is set when hostd first calls the plugin.
	isComplete bool
}

var declared declarations

// Register names the plugin. Call it once, in a function init.
func Register(plugin Plugin) {
	declare("hostd.Register")
	if declared.plugin.Name != "" {
		codec.Mistake("hostd.Register", "it was called before; one package is one plugin")
	}
	checkName("plugin", plugin.Name, "-")
	if plugin.Version == "" {
		plugin.Version = "0.1.0"
	}
	plugin.StateVersion = max(plugin.StateVersion, 1)
	declared.plugin = plugin
	for _, target := range plugin.Calls {
		declareCall(target)
	}
}

// declare refuses a declaration that the schema would lack.
func declare(place string) {
	if declared.isComplete {
		codec.Mistake(place, "declare it in a function init or a package-level variable, not in a command")
	}
}

// checkName allows a lowercase letter, followed by lowercase letters, digits and the other characters.
func checkName(what, name, others string) {
	isValid := name != ""
	for i, r := range name {
		isOther := r >= '0' && r <= '9'
		for _, other := range others {
			isOther = isOther || r == other
		}
		isValid = isValid && (r >= 'a' && r <= 'z' || i > 0 && isOther)
	}
	if !isValid {
		codec.Mistake(what+" "+codec.Quote(name),
			"the name must begin with a lowercase letter, and have only lowercase letters, digits and %q", others)
	}
}

// None stands for no value: for a command without arguments, the reply OK, or a job without a key or state.
type None = struct{}

// Tuple, embedded as the first field, makes a struct a tuple. Its fields are stored and replied by position, and callers
// see an array.
//
//	type Score struct {
//		hostd.Tuple
//		Player string
//		Points int64
//	}
type Tuple struct{}

// OneOf, embedded as the first field, makes a struct an enum with values. Each other field is a variant: a pointer to its
// value, or a bool if it has none. Exactly one must be set.
//
//	type Payment struct {
//		hostd.OneOf
//		Cash    bool
//		Voucher *string
//	}
type OneOf struct{}

// Enum is implemented by a string type that has a fixed set of values. hostd then refuses other values as arguments, and
// storing one is a panic.
//
//	type Status string
//
//	func (Status) Variants() []string { return []string{"open", "paid"} }
type Enum interface {
	// Variants returns all values.
	Variants() []string
}

// OrderedEnum is an [Enum] that keys and indexes sort in the order of its Variants, and not by name. Go's operators still
// compare the names.
//
//	func (Status) Ordered() {}
type OrderedEnum interface {
	Enum
	// Ordered is never called.
	Ordered()
}
