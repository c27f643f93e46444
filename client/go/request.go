package hostd

// Checks and encodes what the caller gives to a call or a live query.

import (
	"cmp"
	"encoding/json"
	"unicode/utf8"
)

// requestBytesMax is the largest request that a node accepts. A larger one would close the shared connection.
const requestBytesMax = 32 << 20

// positional encodes arguments as an array, and collects the options among them.
func positional(command string, args []any) (_ []byte, options callOptions, _ *Error) {
	encoded := append(make([]byte, 0, 128), '[')
	for position, arg := range args {
		if option, ok := arg.(CallOption); ok {
			options = option.apply(options)
			continue
		}
		if len(encoded) > 1 {
			encoded = append(encoded, ',')
		}
		var err error
		if encoded, err = appendArgument(encoded, arg); err != nil {
			return nil, options, errorf("invalid_argument", "argument %d of %s: %w", position+1, command, err)
		}
	}
	return append(encoded, ']'), options, nil
}

// named encodes arguments as an object, and collects the options.
func named(command string, args any, options []CallOption) (_ []byte, all callOptions, _ *Error) {
	encoded, err := json.Marshal(args)
	switch {
	case err != nil:
		return nil, all, errorf("invalid_argument", "the arguments of %s: %w", command, err)
	case string(encoded) == "null":
		encoded = []byte("{}")
	case !utf8.Valid(encoded):
		// The node would close the connection, which other calls share.
		return nil, all, errorf("invalid_argument", "the arguments of %s have JSON that is not UTF-8", command)
	case encoded[0] != '{':
		return nil, all, errorf("invalid_argument", "the arguments of %s must be a struct or a map, not %T", command, args)
	}
	for _, option := range options {
		all = option.apply(all)
	}
	return encoded, all, nil
}

// request returns the request for a command, or why it cannot be sent.
func (c *Client) request(op string, command Command, args []byte, options callOptions) (request, *Error) {
	req := request{
		op: op, plugin: cmp.Or(options.plugin, command.Plugin), command: command.Name, args: args,
		key: options.key, stale: options.stale,
	}
	switch {
	case c.closed.Load():
		return req, closedError()
	case req.command == "":
		return req, errorf("invalid_argument", "the name of the command is empty")
	case options.hasKey && req.key == "" || !utf8.ValidString(req.key):
		return req, errorf("invalid_argument", "an idempotency key must be UTF-8, and not empty")
	case req.size() > requestBytesMax:
		return req, errorf("too_large", "the request has %d bytes as JSON, and the limit is %d", req.size(), requestBytesMax)
	}
	return req, nil
}
