// Package hostd is the client of a hostd cluster.
//
// A [Client] finds the leader, moves to another node when one fails, and repeats calls so that each write takes effect
// once. It speaks the WebSocket protocol at /v1/socket.
package hostd

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"
)

// goodbyeTimeout is how long Close tries to close the sessions. One that is left expires by itself.
var goodbyeTimeout = time.Second

// Client is a client of one cluster. It is safe for concurrent use: the calls, watches and live queries of all goroutines
// share a connection, so a program needs only one.
type Client struct {
	cluster *cluster
	timeout time.Duration
	closed  atomic.Bool

	// writes holds the commandName of each command that is known to write.
	writes sync.Map
	shared *sessionSlot
	spare  sessionPool

	liveRoute liveRoute
}

type commandName struct{ plugin, name string }

// Command names a command for [Client.CallTyped].
type Command struct {
	// Plugin is the name of the command's plugin.
	Plugin string
	// Name is the name of the command.
	Name string
	// Writes says that the command writes, which saves a round trip in the first call. A wrong value does no harm.
	Writes bool
}

// New checks the configuration and returns a client, which connects when it is first used.
func New(config Config) (*Client, error) {
	settings, err := config.resolve()
	if err != nil {
		return nil, err
	}
	return &Client{cluster: newCluster(settings), timeout: settings.timeout, shared: newSessionSlot()}, nil
}

// Connect is [New], but also waits until a node has accepted the client.
func Connect(ctx context.Context, config Config) (*Client, error) {
	client, err := New(config)
	if err != nil {
		return nil, err
	}
	if err := client.connect(ctx); err != nil {
		client.cluster.close()
		return nil, err
	}
	return client, nil
}

func (c *Client) connect(ctx context.Context) *Error {
	op := c.begin(ctx, 0, 0)
	_, err := op.run(&request{op: "members"})
	return err
}

// Call calls a command, such as "incr" or "kv.incr", with positional arguments.
//
// An argument is a string, a []byte, an integer, a float, a bool, a [time.Duration] or an [encoding.TextMarshaler].
// A [CallOption] among them applies to the call:
//
//	reply, err := client.Call(ctx, "incr", "orders", hostd.WithKey("order-4711"))
//
// The client keeps trying until the deadline of ctx, or for [Config.Timeout] if ctx has none. A blocking command gets
// the time for which it blocks in addition to that timeout, but never outlives ctx.
func (c *Client) Call(ctx context.Context, command string, args ...any) (Reply, error) {
	encoded, options, err := positional(command, args)
	if err != nil {
		return Reply{}, err
	}
	result, failure := c.call(ctx, Command{Name: command}, encoded, options)
	return Reply{result}, failure
}

// CallTyped calls a command with named arguments, and returns its reply as typed JSON. Generated clients use it.
//
// [json.Marshal] must turn args into an object of typed JSON. nil means no arguments. Deadlines are those of [Client.Call].
func (c *Client) CallTyped(ctx context.Context, command Command, args any, options ...CallOption) (json.RawMessage, error) {
	encoded, all, err := named(command.Name, args, options)
	if err != nil {
		return nil, err
	}
	return c.call(ctx, command, encoded, all)
}

// Close closes the sessions and the connections. Calls, watches and live queries that are under way end with
// [ErrClosed]. It always returns nil.
func (c *Client) Close() error {
	if c.closed.Swap(true) {
		return nil
	}
	var closing sync.WaitGroup
	for _, slot := range append(c.spare.all(), c.shared) {
		if session := slot.current.Swap(nil); session != nil {
			closing.Add(1)
			go func() {
				defer closing.Done()
				op := c.begin(context.Background(), goodbyeTimeout, 0)
				_, _ = op.run(&request{op: "close_session", ticket: ticket{session: session}})
			}()
		}
	}
	closing.Wait()
	c.cluster.close()
	return nil
}
