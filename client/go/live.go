package hostd

// One live query: delivers the newest reply, never goes back, and subscribes again when it has to.

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"sync/atomic"
	"time"
)

// slowWrite is a little less than the time for which a node holds back the answer to a write, so that the live queries
// of its connection can show it. The answer to a write that took longer may be ahead of them.
const slowWrite = 200 * time.Millisecond

// Live subscribes to a command that only reads. The loop gets the reply now, and again whenever it changes. Arguments
// and options are those of [Client.Call].
//
// A rejection, such as [ErrNotFound], is an item like any other, and the query goes on. Any other error is the last item.
// A slow loop gets only the newest reply. Once a write of this client has returned, no older state follows.
//
// The query begins with the loop, and ends with the loop or with ctx. After a break it continues at any node. It waits for
// a node without a limit, except for its first reply, where [Config.Timeout] or [WithTimeout] applies.
func (c *Client) Live(ctx context.Context, command string, args ...any) iter.Seq2[Reply, error] {
	encoded, options, err := positional(command, args)
	return func(yield func(Reply, error) bool) {
		if err != nil {
			yield(Reply{}, err)
			return
		}
		c.live(ctx, Command{Name: command}, encoded, options, func(reply json.RawMessage, err error) bool {
			return yield(Reply{reply}, err)
		})
	}
}

// LiveTyped is [Client.Live] with the arguments and replies of [Client.CallTyped]. Generated clients use it.
func (c *Client) LiveTyped(ctx context.Context, command Command, args any, options ...CallOption) iter.Seq2[json.RawMessage, error] {
	encoded, all, err := named(command.Name, args, options)
	return func(yield func(json.RawMessage, error) bool) {
		if err != nil {
			yield(nil, err)
			return
		}
		c.live(ctx, command, encoded, all, yield)
	}
}

func (c *Client) live(ctx context.Context, command Command, args []byte, options callOptions, yield func(json.RawMessage, error) bool) {
	req, err := c.request("subscribe", command, args, options)
	if err == nil {
		if options.timeout == 0 {
			options.timeout = c.timeout
		}
		q := liveQuery{operation: c.begin(ctx, options.timeout, 0), req: req, yield: yield}
		err = q.follow(q.serve)
	}
	if err != nil {
		yield(nil, err)
	}
}

// liveRoute keeps a client's live queries on the connection that carries its writes. A node orders replies and writes only
// within one connection.
type liveRoute struct {
	current atomic.Pointer[tenure]
	// slowWrites counts the writes whose answers may have been ahead of the live queries.
	slowWrites atomic.Uint64
}

// tenure is the time for which one connection has the live queries.
type tenure struct {
	link *conn
	// ended is closed when a write is answered, or a query begins, on another connection.
	ended chan struct{}
}

// moveTo gives link the live queries. Those on another connection deliver nothing more.
func (r *liveRoute) moveTo(link *conn) *tenure {
	for {
		old := r.current.Load()
		if old != nil && old.link == link {
			return old
		}
		if next := (&tenure{link, make(chan struct{})}); r.current.CompareAndSwap(old, next) {
			if old != nil {
				close(old.ended)
			}
			return next
		}
	}
}

// wrote must be called before the caller of a write gets its answer.
func (r *liveRoute) wrote(link *conn, wasSlow bool) {
	r.moveTo(link)
	if wasSlow {
		r.slowWrites.Add(1)
	}
}

type liveQuery struct {
	operation
	req   request
	yield func(json.RawMessage, error) bool
	// delivered is the last event that the loop got.
	delivered answer
	// left is set when the caller leaves the loop.
	left bool
}

// follow runs the query. It returns nil when the caller leaves the loop.
func (q *liveQuery) follow(serve func(*conn) *Error) *Error {
	for !q.left {
		link, err := q.route()
		if err == nil {
			if err = serve(link); err == nil {
				continue
			}
			if q.ctx.Err() != nil || !time.Now().Before(q.deadline) {
				return q.interrupted()
			}
			if err.blamesNode() {
				q.client.cluster.demote(link)
			}
		}
		if !err.transient() {
			return q.fail(err)
		}
		q.last = err
		if err := q.pause(); err != nil {
			return err
		}
	}
	return nil
}

// serve passes on the replies of one subscription. It returns nil when the caller leaves the loop, or when the next reply
// could be older than a write.
func (q *liveQuery) serve(link *conn) *Error {
	route := &q.client.liveRoute
	tenure := route.moveTo(link)
	answers := make(chan answer, 1)
	id, err := link.send(&q.req, answers)
	if err != nil {
		return err
	}
	defer link.abandon(id, true)
	late := time.After(time.Until(q.deadline))
	for {
		var got answer
		select {
		case <-q.ctx.Done():
			return q.interrupted()
		case <-late:
			return q.interrupted()
		case <-tenure.ended:
			return nil
		case got = <-answers:
		}
		slowWrites := route.slowWrites.Load()
		got = link.newest(got, answers)
		switch {
		case q.ctx.Err() != nil:
			return q.interrupted()
		case route.current.Load() != tenure:
			return nil
		case got.Error != nil:
			return got.Error
		case got.Event == "":
			return errorf("unreachable", "%s ended the live query", link.address)
		}
		late = nil
		if err := q.take(got); err != nil || q.left {
			return err
		}
		if route.slowWrites.Load() != slowWrites && len(answers) > 0 {
			return nil
		}
	}
}

// take yields a reply or a rejection, unless the loop has it already.
func (q *liveQuery) take(got answer) *Error {
	// A stale read at another node could go back in time.
	q.req.stale = false
	q.deadline, q.backoff, q.last = time.Now().Add(forever), pauseFirst, nil
	if got.Event == q.delivered.Event && bytes.Equal(got.Data, q.delivered.Data) {
		return nil
	}
	q.delivered = got
	if got.Event == "reply" {
		q.left = !q.yield(bytes.Clone(got.Data), nil)
		return nil
	}
	rejection := new(Error)
	if err := json.Unmarshal(got.Data, rejection); err != nil {
		return errorf("unsupported", "cannot decode the rejection of a live query; upgrade this client: %w", err)
	}
	q.left = !q.yield(nil, rejection)
	return nil
}
