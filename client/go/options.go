package hostd

import "time"

// CallOption changes one call.
type CallOption interface {
	apply(callOptions) callOptions
}

type callOptions struct {
	plugin  string
	key     string
	hasKey  bool
	stale   bool
	timeout time.Duration
}

type optionFunc func(*callOptions)

// apply works on a copy, so that the options of a call without any stay on the stack.
func (f optionFunc) apply(options callOptions) callOptions {
	f(&options)
	return options
}

// WithPlugin names the plugin of the command, or one of its databases, such as "kv@3". It replaces [Command.Plugin].
func WithPlugin(plugin string) CallOption {
	return optionFunc(func(options *callOptions) { options.plugin = plugin })
}

// WithKey gives a write an idempotency key. Of all writes of one identity with this key, one takes effect, and all get
// its reply. Use it for a write that the program itself may repeat, for example after [ErrOutcomeUnknown] or a restart.
func WithKey(key string) CallOption {
	return optionFunc(func(options *callOptions) { options.key, options.hasKey = key, true })
}

// WithStale allows a read to see old data. It then works without a leader.
func WithStale() CallOption {
	return optionFunc(func(options *callOptions) { options.stale = true })
}

// WithTimeout limits how long the client tries. Unlike the deadline of a context, it does not count the time for which
// a blocking command blocks.
func WithTimeout(timeout time.Duration) CallOption {
	return optionFunc(func(options *callOptions) { options.timeout = timeout })
}
