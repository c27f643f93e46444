package hostd

// One connection: batches requests, hands out answers, and notices a silent node. It must not know retries or other nodes.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
)

const (
	// batchBytesMax limits a message with several requests. A larger request travels alone.
	batchBytesMax = 32 << 10
	// messageBytesMax limits what a node can send. The changes of one command may have 40 MiB before they are escaped.
	messageBytesMax = 256 << 20

	// The monitor counts ticks and not time, so that a pause of this process does not look like a silent node.
	tick           = 250 * time.Millisecond
	probeTicks     = 4
	idleProbeTicks = 120
	silentTicksMax = 4
)

// conn is a connection that has logged in.
type conn struct {
	ws      *websocket.Conn
	address string
	node    uint64
	cluster string
	// ctx ends when the connection has failed or the client closes.
	ctx  context.Context
	stop context.CancelCauseFunc
	// heard is set whenever bytes arrive, and cleared by the monitor.
	heard *atomic.Bool
	// view is what the node has last said about the cluster.
	view atomic.Pointer[membership]
	// expiry is when the token expires. It is nil unless the token comes from a function.
	expiry atomic.Pointer[time.Time]
	// ready wakes the writer.
	ready chan struct{}

	mu     sync.Mutex
	lastID uint64
	// pending is nil after the connection has ended.
	pending map[uint64]recipient
	// batches are the messages that wait for the writer, each without its closing bracket.
	batches [][]byte
	spare   []byte
}

// recipient gets the answers to a request. Its channel always has room for the one that ends the request.
type recipient struct {
	answers chan answer
	size    int
	// live is true for a live query, of which only the newest answer counts.
	live bool
	wake chan struct{}
}

// put never blocks. The caller holds the connection's mu.
func (to recipient) put(got answer) {
	if to.live {
		select {
		case <-to.answers:
		default:
		}
	}
	to.answers <- got
	signal(to.wake)
}

// signal wakes the reader of a channel, which may be nil. It never blocks.
func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// serve runs the connection until it ends. It passes each new view of the cluster to learn.
func (c *conn) serve(tick time.Duration, learn func(*conn)) {
	var loops sync.WaitGroup
	for _, loop := range []func() error{c.read, c.write} {
		loops.Add(1)
		go func() {
			defer loops.Done()
			c.stop(loop())
		}()
	}
	c.stop(c.monitor(tick, learn))

	lost := answer{Error: c.failure(), lost: true}
	c.mu.Lock()
	for _, to := range c.pending {
		to.put(lost)
	}
	c.pending, c.batches = nil, nil
	c.mu.Unlock()
	_ = c.ws.CloseNow()
	loops.Wait()
}

func (c *conn) alive() bool { return c.ctx.Err() == nil }

func (c *conn) failure() *Error {
	return errorf("unreachable", "the connection to %s is lost: %v", c.address, context.Cause(c.ctx))
}

// send queues a request. After an error, the request was not sent.
func (c *conn) send(req *request, answers chan answer) (uint64, *Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		return 0, c.failure()
	}
	c.lastID++
	c.pending[c.lastID] = recipient{answers, req.size(), req.op == "subscribe", req.wake}
	c.queue(req, c.lastID)
	return c.lastID, nil
}

// grant lets the node send count more events of a watch.
func (c *conn) grant(id uint64, count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, open := c.pending[id]; open {
		extra, _ := appendArgument([]byte(`,"count":`), count)
		c.queue(&request{op: "credit", extra: extra}, id)
	}
}

// abandon ignores further answers to a request. With cancel, the node is told to end it.
func (c *conn) abandon(id uint64, cancel bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, open := c.pending[id]; open && cancel {
		c.queue(&request{op: "cancel"}, id)
	}
	delete(c.pending, id)
}

// queue adds a request to the last batch, or begins a new one. The caller holds mu.
func (c *conn) queue(req *request, id uint64) {
	last := len(c.batches) - 1
	if last >= 0 && len(c.batches[last])+req.size() <= batchBytesMax {
		c.batches[last] = req.appendTo(append(c.batches[last], ','), id)
		return
	}
	c.batches = append(c.batches, req.appendTo(append(c.spare, '['), id))
	c.spare = nil
	signal(c.ready)
}

func (c *conn) write() error {
	var batches [][]byte
	var spare []byte
	for {
		select {
		case <-c.ready:
		case <-c.ctx.Done():
			return nil
		}
		// Callers that were woken by the same message are about to send too. Letting them run first makes one batch.
		runtime.Gosched()
		c.mu.Lock()
		batches, c.batches = c.batches, batches[:0]
		if spare != nil {
			c.spare, spare = spare, nil
		}
		c.mu.Unlock()
		for _, batch := range batches {
			// Closing the connection ends the write. A context would cost an allocation for each message.
			if err := c.ws.Write(context.Background(), websocket.MessageText, append(batch, ']')); err != nil {
				return err
			}
			if cap(batch) <= 2*batchBytesMax {
				spare = batch[:0]
			}
		}
		clear(batches)
	}
}

func (c *conn) read() error {
	var message bytes.Buffer
	var answers []answer
	for {
		_, source, err := c.ws.Reader(context.Background())
		if err != nil {
			return err
		}
		if _, err = message.ReadFrom(source); err != nil {
			return err
		}
		if answers, err = decodeAnswers(message.Bytes(), answers); err != nil {
			return err
		}
		c.deliver(answers)
		if message.Reset(); message.Cap() > 1<<20 {
			message = bytes.Buffer{}
		}
	}
}

// deliver never blocks, so a slow watcher cannot delay other requests.
func (c *conn) deliver(answers []answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, got := range answers {
		to, open := c.pending[got.ID]
		switch {
		case !open:
		case got.Event == "":
			if got.Error != nil && got.Error.Code == "unauthenticated" && c.hasExpired() {
				got.Error = errorf("unreachable", "the token of the connection to %s has expired", c.address)
				c.stop(got.Error)
			}
			delete(c.pending, got.ID)
			to.put(got)
		case to.live:
			if got.Event == "reply" || got.Event == "rejected" {
				to.put(got)
			}
		case len(to.answers) < cap(to.answers)-1:
			to.answers <- got
		case cap(to.answers) > 1:
			delete(c.pending, got.ID)
			c.queue(&request{op: "cancel"}, got.ID)
			to.answers <- answer{Error: errorf("overloaded", "%s sent more events than it had credit for", c.address)}
		}
	}
}

// newest returns the answer of a live query that has replaced got, or else got. It waits until the message that is being
// delivered is stored completely, so that no other live query is behind this one.
func (c *conn) newest(got answer, answers <-chan answer) answer {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case got = <-answers:
	default:
	}
	return got
}

// monitor asks for the members every second while the connection is in use. That finds a new leader, and a node that
// is silent without having closed the connection.
func (c *conn) monitor(tick time.Duration, learn func(*conn)) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	probe := make(chan answer, 1)
	var probeID uint64
	var probing bool
	var sinceProbe, silent, silentMax int
	for {
		select {
		case <-c.ctx.Done():
			return nil
		case got := <-probe:
			probing = false
			if view := new(membership); json.Unmarshal(got.Result, view) == nil {
				c.view.Store(view)
				learn(c)
			}
			continue
		case <-ticker.C:
		}
		sinceProbe++
		if silent++; c.heard.Swap(false) {
			silent = 0
		}
		if probing && silent >= silentMax {
			return errors.New("the node does not answer")
		}
		if probing || sinceProbe < probeTicks {
			continue
		}
		if used, largest := c.usage(probeID); used || sinceProbe >= idleProbeTicks {
			probeID, _ = c.send(&request{op: "members"}, probe)
			probing, sinceProbe, silent = true, 0, 0
			// The probe may have to wait behind a large request.
			silentMax = silentTicksMax + int(transferTime(largest)/tick)
		}
	}
}

// usage reports whether a request is open or was sent after the one with this id, and the size of the largest open one.
func (c *conn) usage(id uint64) (used bool, largest int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, to := range c.pending {
		largest = max(largest, to.size)
	}
	return c.lastID != id || len(c.pending) > 0, largest
}
