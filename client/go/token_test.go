package hostd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// endUserOf returns a client whose tokens are numbered, and have expired when the node accepts them.
func endUserOf(t *testing.T, node *fakeNode, renewPause time.Duration) *Client {
	old := renewPauseMin
	renewPauseMin = renewPause
	t.Cleanup(func() { renewPauseMin = old })
	node.view.Store(`{"cluster":"c1","node":1,"expires_in_ms":0}`)
	var tokens atomic.Int64
	token := func(context.Context) (string, error) { return fmt.Sprint("token ", tokens.Add(1)), nil }
	return connected(t, Config{Servers: []string{node.address}, TokenFunc: token}, time.Hour)
}

func TestTokenIsRenewedOnItsConnectionUntilTheNodeRefuses(t *testing.T) {
	node := newFakeNode(t)
	q, req := begun(t, endUserOf(t, node, time.Millisecond), node)
	equal(t, req.login, "token 1")
	renewal := node.next("renew")
	equal(t, renewal.login+", "+renewal.Secret, "token 1, token 2")
	renewal.answer(`"result":{"expires_in_ms":2}`)
	node.next("renew").fail("unauthenticated")
	q.ask()
	equal(t, node.next("subscribe").login, "token 4")
}

func TestLiveQueryOutlivesItsToken(t *testing.T) {
	node := newFakeNode(t)
	q, req := begun(t, endUserOf(t, node, time.Hour), node)
	q.ask()
	for position, code := range []string{"lost", "unauthenticated"} {
		req.fail(code)
		req = node.next("subscribe")
		equal(t, req.login, fmt.Sprint("token ", position+2))
	}
}

func TestClientWithoutATokenDoesNotBecomeAnonymous(t *testing.T) {
	servers := []string{newFakeNode(t).address}
	_, err := Connect(t.Context(), Config{Servers: servers, Timeout: time.Minute, TokenFunc: func(context.Context) (string, error) {
		return "", nil
	}})
	equal(t, errors.Is(err, &Error{Code: "unauthenticated"}), true)
}

func TestFailureOfTheTokenFunctionIsRetried(t *testing.T) {
	node := newFakeNode(t)
	var calls atomic.Int64
	client := connected(t, Config{Servers: []string{node.address}, TokenFunc: func(context.Context) (string, error) {
		if calls.Add(1) == 1 {
			return "", errors.New("the issuer is down")
		}
		return "good", nil
	}}, time.Hour)
	_, req := begun(t, client, node)
	equal(t, req.login, "good")
}

func TestTokenIsGuardedAsASecretIs(t *testing.T) {
	function := func(context.Context) (string, error) { return "t", nil }
	for _, config := range []Config{
		{Token: "t", Secret: "s"},
		{Token: "t", TokenFunc: function},
		{Token: "t", Servers: []string{"db.invalid"}},
		{TokenFunc: function, Servers: []string{"db.invalid"}},
	} {
		_, err := config.resolve()
		equal(t, errors.Is(err, &Error{Code: "invalid_config"}), true)
	}
	equal(t, strings.Contains(fmt.Sprintf("%+v", Config{Token: "eyJ"}), "eyJ"), false)
}
