package hostd

import (
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// WriteCall is a write command of another plugin, with arguments of the type A and a reply of the type R.
type WriteCall[A, R any] struct{ callee callee }

// ReadCall is a read command of another plugin, with arguments of the type A and a reply of the type R.
type ReadCall[A, R any] struct{ callee callee }

// NewWriteCall declares that the plugin calls a write command of another one.
//
//	var takeTicket = hostd.NewWriteCall[hostd.None, int64]("ticket.ticket")
//
// A is a struct as for [Write]: its fields are the arguments by name, and nil pointers are left out. If it embeds [Tuple],
// they are given by position. A type that parses itself must also implement [encoding.TextMarshaler].
//
// R is any type that a command can reply with. [None] ignores the reply, and a pointer is nil for the reply nil. Bytes fit
// a string if they are UTF-8, digits fit a number, and an array of keys and values in turn fits a map or a struct. With
// `any`, the reply is nil, None, an int64, a float64, a string, a []byte, a []any or a map[string]any.
func NewWriteCall[A, R any](target string) *WriteCall[A, R] {
	return &WriteCall[A, R]{newCallee(target, reflect.TypeFor[A](), reflect.TypeFor[R]())}
}

// NewReadCall is [NewWriteCall] for a read command, which reads can call too.
func NewReadCall[A, R any](target string) *ReadCall[A, R] {
	return &ReadCall[A, R]{newCallee(target, reflect.TypeFor[A](), reflect.TypeFor[R]())}
}

// Call runs the command inside this one. Its changes take effect only if this command succeeds.
//
// The error is an *[Error]. If the callee fails, it has no effect, and the caller can go on or return the error. After
// [ErrBadReply] the callee's changes stay, unless the caller fails too.
func (c *WriteCall[A, R]) Call(_ *Context, arguments A) (R, error) {
	return call[A, R](&c.callee, arguments)
}

// Call runs the command inside this one. It sees what this command has changed so far. The error is an *[Error].
func (c *ReadCall[A, R]) Call(_ Reader, arguments A) (R, error) {
	return call[A, R](&c.callee, arguments)
}

// InDatabase returns the same call for another database of the callee.
func (c *WriteCall[A, R]) InDatabase(number uint32) *WriteCall[A, R] {
	return &WriteCall[A, R]{c.callee.inDatabase(number)}
}

// InDatabase returns the same call for another database of the callee.
func (c *ReadCall[A, R]) InDatabase(number uint32) *ReadCall[A, R] {
	return &ReadCall[A, R]{c.callee.inDatabase(number)}
}

// Call runs a command of [Plugin.Calls], with the arguments in the order in which a client types them. The reply and the
// error are as for [NewWriteCall] and [WriteCall.Call]. A read can call only reads.
//
//	count, err := hostd.Call[int64](ctx, "kv.incrby", "visits", 5)
func Call[R any](_ Reader, target string, arguments ...any) (R, error) {
	return call[[]any, R](&callee{
		target:     codec.ValidText(target),
		positional: codec.Of(reflect.TypeFor[[]any](), ""),
		reply:      codec.Of(reflect.TypeFor[R](), "the reply of hostd.Call"),
	}, arguments)
}

type callee struct {
	target string
	// positional is the type of the arguments, or nil if they are named.
	positional *codec.Type
	named      []namedArgument
	reply      *codec.Type
}

func newCallee(target string, arguments, reply reflect.Type) callee {
	if name := declareCall(target); hasSecret(arguments, reply) {
		declared.secretCalls = append(declared.secretCalls, name)
	}
	c := callee{target: target, reply: codec.Of(reply, "the reply of "+target)}
	switch {
	case arguments.Kind() != reflect.Struct:
		codec.Mistake("call "+target,
			"its arguments are the fields of a struct, not a %v; without arguments, take hostd.None", arguments)
	case arguments.NumField() > 0 && arguments.Field(0).Type == reflect.TypeFor[Tuple]():
		c.positional = codec.Of(arguments, "the arguments of "+target)
	default:
		c.named = namedArguments(arguments, target)
	}
	return c
}

// declareCall adds a command to the schema's calls, which have no databases.
func declareCall(target string) (name string) {
	declare("call " + target)
	plugin, command, _ := strings.Cut(target, ".")
	plugin, _, _ = strings.Cut(plugin, "@")
	if plugin == "" || command == "" {
		codec.Mistake("call "+target, "name a plugin and its command, such as \"ticket.ticket\"")
	}
	if name = plugin + "." + command; !slices.Contains(declared.calls, name) {
		declared.calls = append(declared.calls, name)
	}
	return name
}

func (c callee) inDatabase(number uint32) callee {
	plugin, command, _ := strings.Cut(c.target, ".")
	plugin, _, _ = strings.Cut(plugin, "@")
	c.target = plugin + "@" + strconv.FormatUint(uint64(number), 10) + "." + command
	return c
}

func call[A, R any](c *callee, arguments A) (R, error) {
	var reply, zero R
	if err := c.call(codec.Pointer(&arguments), codec.Pointer(&reply)); err != nil {
		return zero, err
	}
	return reply, nil
}

func (c *callee) call(arguments, reply unsafe.Pointer) error {
	host.Hold()
	defer host.Unhold()
	// The buffer for the command's reply is free until it returns. Other goroutines must not use it meanwhile.
	buffer := tokens[:0]
	tokens = nil
	buffer, err := c.appendArguments(buffer, arguments)
	if err != nil {
		return err
	}
	replied, rejection := host.Call(c.target, buffer)
	tokens = buffer
	if rejection != nil {
		codes := [...]string{
			host.NotFound: codeNotFound, host.InvalidArgument: codeInvalidArgument, host.WrongArity: codeWrongArity,
			host.Refusal: rejection.Code,
		}
		return &Error{codes[rejection.Case], rejection.Message}
	}
	if problem := decodeReply(replied, c.reply, reply); problem != "" {
		return &Error{codeBadReply, "the reply of " + c.target + " " + problem}
	}
	return nil
}
