package hostd

import (
	"reflect"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Write declares a command that can change the state. It runs on every node, in the order of the log. If it returns an
// error or panics, it has no effect.
//
// The fields of the struct A are its arguments, in their order. A pointer is optional, and a slice is repeated. The tag
// `hostd:"…"` has these options, with commas between them:
//
//	key         it names a key, for access rules and blocking commands
//	secret      logs, dry runs and MONITOR do not show it
//	keyword=BY  a pointer that is given as `BY value`, after the other arguments
//	flag=NX     a bool that is given as `NX`, after the other arguments
//	alternate   a slice of structs whose fields alternate: `key value [key value ...]`
//	json        a slice that is one argument, a JSON array
//	scale=2     a decimal.Decimal with so many digits after the point
//	uuid        a uuid.UUID that the schema declares as one
//	name=id     its name; by default the field's, in lowercase with dashes
//
// Structs and maps are given as JSON. A type that implements [encoding.TextUnmarshaler] parses its argument itself.
//
// The doc comment of the function is the command's help. Lines that begin with "Example:" are its examples.
func Write[A, R any](name string, run func(ctx *Context, arguments A) (R, error), options ...CommandOption) {
	add(name, true, &current, run, options)
}

// Read declares a command that only reads. It runs on one node, and adds nothing to the log. Its arguments and its help
// are as for [Write].
func Read[A, R any](name string, run func(view *View, arguments A) (R, error), options ...CommandOption) {
	add(name, false, &current.View, run, options)
}

// CommandOption is an option of [Write] or [Read].
type CommandOption func(*command)

// Blocking adds the argument `WAIT duration` to a command whose reply is a pointer. While it replies nil, hostd blocks
// the client for up to this time. It calls the command again when the plugin publishes on a topic, or changes a watched
// key, that one of the command's key arguments names.
func Blocking() CommandOption {
	return func(c *command) { c.blocks = true }
}

// Rejects adds codes to those that the schema lists for a command. The build finds the codes of [Reject] and [NewError]
// in the command's function, and in what that uses of the same module.
func Rejects(codes ...string) CommandOption {
	return func(c *command) { c.rejections = append(c.rejections, codes...) }
}

// SecretReply hides a command's whole reply in logs and tools. A command needs it to reply with a stored secret field.
func SecretReply() CommandOption {
	return func(c *command) { c.isSecret = true }
}

// Help replaces the doc comment as a command's help, for a command whose name is not a constant.
func Help(text string) CommandOption {
	return func(c *command) { c.help = text }
}

type command struct {
	name       string
	writes     bool
	blocks     bool
	isSecret   bool
	help       string
	rejections []string
	trigger    trigger
	answers    answers
	arguments  []argument
	// positional is the number of arguments before the keywords and flags.
	positional int
	reply      *codec.Type
	// isEncoded is set if hostd takes the reply in the value encoding.
	isEncoded bool
	// run appends the reply to tokens.
	run func(input words) error
}

// tokens has the reply of the latest command.
var tokens []host.Token

func add[C, A, R any](name string, writes bool, ctx *C, run func(*C, A) (R, error), options []CommandOption) {
	c := newCommand(name, writes, reflect.TypeFor[A](), reflect.TypeFor[R](), options)
	takesAttempts := codec.HasAttempts && canHaveAttempt(reflect.TypeFor[A](), map[reflect.Type]bool{})
	c.run = func(input words) error {
		var arguments A
		if err := c.parse(input, codec.Pointer(&arguments)); err != nil {
			return err
		}
		if takesAttempts {
			unexamined = verdictsIn(reflect.ValueOf(arguments))
		}
		reply, err := run(ctx, arguments)
		if takesAttempts && err == nil {
			checkExamined()
		}
		host.Settle()
		if err == nil {
			c.setReply(codec.Pointer(&reply))
		}
		return err
	}
}

func (c *command) setReply(p unsafe.Pointer) {
	if !c.isEncoded {
		tokens = c.reply.AppendReply(tokens[:0], p)
		return
	}
	// The variable keeps the bytes until hostd has read them.
	scratch = c.reply.Append(takeScratch(), p)
	tokens = append(tokens[:0], host.Token{Kind: host.OK}, host.BytesInPlace(scratch))
}

func newCommand(name string, writes bool, arguments, reply reflect.Type, options []CommandOption) *command {
	place := "command " + name
	declare(place)
	checkName("command", name, "-_")
	if findCommand(name) != nil {
		codec.Mistake(place, "another command has this name")
	}
	c := &command{name: name, writes: writes, reply: codec.Of(reply, "the reply of "+name)}
	c.reply.RequireScales("the reply of " + name)
	for _, option := range options {
		option(c)
	}
	c.trigger.check(place)
	if !c.answers.isEmpty() && c.trigger.kind != "route" {
		codec.Mistake(place, "a status or a style needs hostd.Route")
	}
	if c.blocks && c.reply.Kind != codec.Option && c.reply.Kind != codec.Any {
		codec.Mistake(place, "a blocking command replies with a pointer, which is nil while its caller has to wait")
	}
	c.declareArguments(arguments)
	declared.commands = append(declared.commands, c)
	c.addByName()
	return c
}

// addByName lets hostd call the command.
func (c *command) addByName() {
	declared.byName[bucket(c.name)] = append(declared.byName[bucket(c.name)], c)
}

func bucket(name string) int {
	if name == "" {
		return 0
	}
	return (len(name) + 3*int(name[0]) + 7*int(name[len(name)-1])) & (len(declared.byName) - 1)
}

func findCommand(name string) *command {
	for _, c := range declared.byName[bucket(name)] {
		if c.name == name {
			return c
		}
	}
	return nil
}
