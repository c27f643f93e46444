package hostd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"
)

// query is a live query whose loop takes one item each time that the test asks for one.
type query struct {
	t     *testing.T
	asked chan struct{}
	// items has each reply as text, the code of each error, and "end".
	items chan string
}

func follow(t *testing.T, replies iter.Seq2[Reply, error]) *query {
	q := &query{t, make(chan struct{}, 1), make(chan string, 1)}
	pass := func(item string) bool {
		q.items <- item
		select {
		case <-q.asked:
			return true
		case <-t.Context().Done():
			return false
		}
	}
	go func() {
		for reply, err := range replies {
			item := reply.String()
			if failure := new(Error); errors.As(err, &failure) {
				item = failure.Code
			}
			if !pass(item) {
				return
			}
		}
		pass("end")
	}()
	return q
}

// ask lets the loop go on. It has asked for the first item by itself.
func (q *query) ask() *query {
	q.asked <- struct{}{}
	return q
}

func (q *query) gets(item string) {
	q.t.Helper()
	equal(q.t, receive(q.t, q.items), item)
}

func (r *fakeRequest) reply(value string) {
	r.answer(`"event":"reply","revision":"1","data":%q`, value)
}

// begun returns a query that has delivered "first".
func begun(t *testing.T, client *Client, node *fakeNode, args ...any) (*query, *fakeRequest) {
	q := follow(t, client.Live(t.Context(), "get", args...))
	req := node.next("subscribe")
	req.reply("first")
	q.gets("first")
	return q, req
}

// flush returns when the client has read all that the node has sent.
func flush(t *testing.T, client *Client, node *fakeNode) {
	done := call(t.Context(), client, "ping")
	node.next("read").answer(`"result":1`)
	equal(t, receive(t, done), result{reply: "1"})
}

func TestLiveQueryGoesOnAfterARejectionAndEndsWithAnError(t *testing.T) {
	node := newFakeNode(t)
	q, req := begun(t, clientOf(t, node), node, "k")
	equal(t, string(req.Args), `["k"]`)
	req.answer(`"event":"rejected","revision":"2","data":{"code":"too_large","message":"fake"}`)
	q.ask().gets("too_large")
	req.reply("first")
	req.answer(`"event":"of a later version","data":7`)
	q.ask().gets("first")
	req.fail("permission_denied")
	q.ask().gets("permission_denied")
	q.ask().gets("end")
}

func TestSlowLoopGetsOnlyTheNewestReply(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	q, req := begun(t, client, node)
	for count := range 200 {
		req.reply(fmt.Sprint(count))
	}
	flush(t, client, node)
	q.ask().gets("199")
}

func TestNoReplyIsDeliveredWhileItsMessageIsBeingStored(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	q, req := begun(t, client, node)
	q.ask()
	// This is deliver in the middle of a message, whose other replies are not stored yet.
	link := client.cluster.current()
	link.mu.Lock()
	link.pending[req.ID].put(answer{Event: "reply", Data: []byte(`"new"`)})
	time.Sleep(50 * time.Millisecond)
	early := len(q.items)
	link.mu.Unlock()
	equal(t, early, 0)
	q.gets("new")
}

func TestLiveQuerySubscribesAgainAndRepeatsNothing(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	q, req := begun(t, client, node, WithStale())
	equal(t, req.Stale, true)
	q.ask()
	for _, code := range []string{"lost", "no_leader", "overloaded", "fault"} {
		req.fail(code)
		req = node.next("subscribe")
		equal(t, req.Stale, false)
		req.reply("first")
		flush(t, client, node)
	}
	req.reply("second")
	q.gets("second")
}

func TestLiveQueryFollowsAWriteToAnotherNode(t *testing.T) {
	one, two := newFakeNode(t), newFakeNode(t)
	one.setView("c1", 1, 1, one, two)
	two.setView("c1", 2, 2, one, two)
	client := clientOf(t, one)
	q, old := begun(t, client, one)
	old.reply("before the write")
	done := write(t.Context(), client)
	one.next("call").fail("no_leader")
	for answered := false; !answered; {
		// On a busy machine, the first node is asked again before the second has answered hello.
		select {
		case req := <-one.requests:
			req.fail("no_leader")
		case req := <-two.requests:
			req.answer(`"result":1`)
			answered = true
		}
	}
	equal(t, receive(t, done), result{reply: "1"})
	q.ask()
	two.next("subscribe").reply("after the write")
	q.gets("after the write")
	equal(t, one.next("cancel").ID, old.ID)
}

func TestUnreadReplyIsDroppedOnlyAfterASlowWrite(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	q, req := begun(t, client, node)
	writeBehind := func(value string) {
		done := write(t.Context(), client)
		written := node.next("call")
		req.reply(value)
		written.answer(`"result":1`)
		equal(t, receive(t, done), result{reply: "1"})
	}
	writeBehind("with the write")
	q.ask().gets("with the write")

	client.cluster.settings.slowWrite = 0
	writeBehind("before the write")
	q.ask()
	node.next("subscribe").reply("after the write")
	q.gets("after the write")
}

func TestLiveQueryEndsWithItsLoopItsContextOrTheClient(t *testing.T) {
	node := newFakeNode(t)
	client := clientOf(t, node)
	go func() {
		for range client.Live(t.Context(), "get") {
			break
		}
	}()
	req := node.next("subscribe")
	req.reply("first")
	equal(t, node.next("cancel").ID, req.ID)

	ctx, cancel := context.WithCancel(t.Context())
	q := follow(t, client.Live(ctx, "get"))
	req = node.next("subscribe")
	cancel()
	q.gets("cancelled")
	equal(t, node.next("cancel").ID, req.ID)

	q, _ = begun(t, client, node)
	client.Close()
	q.ask().gets("closed")
}

func TestFirstReplyHasATimeout(t *testing.T) {
	client := clientOf(t, newFakeNode(t))
	follow(t, client.Live(t.Context(), "get", WithTimeout(20*time.Millisecond))).gets("timeout")
}
