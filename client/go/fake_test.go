package hostd

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
)

func TestMain(m *testing.M) {
	for _, name := range []string{"SERVER", "PKI", "IDENTITY", "SECRET"} {
		os.Unsetenv("HOSTCTL_" + name)
	}
	// On a busy machine, a timer that runs out would add requests that a test does not expect, or drop some.
	goodbyeTimeout, beginTimeout, dialTimeout = time.Minute, time.Minute, time.Minute
	os.Exit(m.Run())
}

// fakeNode answers hello, members and the requests for sessions by itself. The test takes all others with next.
type fakeNode struct {
	t        *testing.T
	address  string
	requests chan *fakeRequest
	// These requests have no answer. Timing decides whether a client sends them, and before or after which other one.
	credits, cancels chan *fakeRequest
	// A timer sends these.
	renewals chan *fakeRequest
	// view is the result of hello and members.
	view     atomic.Value
	silent   atomic.Bool
	sessions atomic.Int64
	closed   atomic.Int64
}

type fakeRequest struct {
	ID                             uint64
	Op, Command, Key, From, Secret string
	Args, Session                  json.RawMessage
	Present, Stale                 bool
	Credit, Count                  int
	WaitMs                         *uint64 `json:"wait_ms"`

	ws *websocket.Conn
	// login is the secret of the connection's hello.
	login string
}

func newFakeNode(t *testing.T) *fakeNode { return newFakeTLSNode(t, nil) }

func newFakeTLSNode(t *testing.T, config *tls.Config) *fakeNode {
	queue := func() chan *fakeRequest { return make(chan *fakeRequest, 2*window) }
	node := &fakeNode{t: t, requests: queue(), credits: queue(), cancels: queue(), renewals: queue()}
	node.setView("c1", 1, 1)
	server := httptest.NewUnstartedServer(node)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	if server.TLS = config; config != nil {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	node.address = server.Listener.Addr().String()
	return node
}

// setView makes it node id of a cluster whose members are numbered from 1.
func (n *fakeNode) setView(cluster string, id, leader int, members ...*fakeNode) {
	var list []string
	for position, member := range members {
		list = append(list, fmt.Sprintf(`{"id":%d,"address":%q}`, position+1, member.address))
	}
	n.view.Store(fmt.Sprintf(`{"cluster":%q,"node":%d,"leader":%d,"members":[%s]}`, cluster, id, leader, strings.Join(list, ",")))
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer ws.CloseNow()
	ws.SetReadLimit(batchBytesMax + 1)
	var login string
	for {
		_, message, err := ws.Read(context.Background())
		if err != nil {
			return
		}
		if message[0] == '{' {
			message = fmt.Appendf(nil, "[%s]", message)
		}
		var requests []*fakeRequest
		if err := json.Unmarshal(message, &requests); err != nil {
			n.t.Errorf("%s: %v", message, err)
		}
		for _, req := range requests {
			if req.Op == "hello" {
				login = req.Secret
			}
			req.ws, req.login = ws, login
			switch {
			case n.silent.Load():
			case req.Secret == "wrong":
				req.fail("unauthenticated")
			case req.Op == "hello" || req.Op == "members":
				req.answer(`"result":%s`, n.view.Load())
			case req.Op == "open_session":
				req.answer(`"result":"%d"`, n.sessions.Add(1))
			case req.Op == "close_session":
				n.closed.Add(1)
				req.answer(`"result":null`)
			default:
				n.queueOf(req.Op) <- req
			}
		}
	}
}

func (n *fakeNode) queueOf(op string) chan *fakeRequest {
	switch op {
	case "credit":
		return n.credits
	case "cancel":
		return n.cancels
	case "renew":
		return n.renewals
	}
	return n.requests
}

// next returns the next request, which must have this op. credit, cancel and renew each have their own order.
func (n *fakeNode) next(op string) *fakeRequest {
	n.t.Helper()
	req := receive(n.t, n.queueOf(op))
	equal(n.t, req.Op, op)
	return req
}

func (r *fakeRequest) answer(format string, args ...any) {
	message := fmt.Appendf(nil, `{"id":%d,%s}`, r.ID, fmt.Sprintf(format, args...))
	_ = r.ws.Write(context.Background(), websocket.MessageText, message)
}

// fail answers with an error, or drops the connection if code is "lost".
func (r *fakeRequest) fail(code string) {
	if code == "lost" {
		r.ws.CloseNow()
	} else {
		r.answer(`"error":{"code":%q,"message":"fake"}`, code)
	}
}

// clientOf returns a client that sends no probes, so that it takes no slow node for a silent one.
func clientOf(t *testing.T, node *fakeNode) *Client { return probingClientOf(t, node, time.Hour) }

func probingClientOf(t *testing.T, node *fakeNode, tick time.Duration) *Client {
	return connected(t, Config{Servers: []string{node.address}}, tick)
}

func connected(t *testing.T, config Config, tick time.Duration) *Client {
	config.Timeout = time.Minute
	client, err := New(config)
	equal(t, err, nil)
	t.Cleanup(func() { client.Close() })
	client.cluster.settings.tick, client.cluster.settings.slowWrite = tick, time.Hour
	equal(t, client.connect(t.Context()), nil)
	return client
}

type result struct {
	reply string
	err   error
}

// write starts a call that is known to write.
func write(ctx context.Context, client *Client, options ...CallOption) <-chan result {
	done := make(chan result, 1)
	go func() {
		reply, err := client.CallTyped(ctx, Command{Name: "incr", Writes: true}, nil, options...)
		done <- result{string(reply), err}
	}()
	return done
}

// call starts a call by name.
func call(ctx context.Context, client *Client, command string, args ...any) <-chan result {
	done := make(chan result, 1)
	go func() {
		reply, err := client.Call(ctx, command, args...)
		done <- result{reply.String(), err}
	}()
	return done
}

func receive[T any](t *testing.T, from <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(30 * time.Second):
		t.Fatal("nothing came")
	}
	return value
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}
