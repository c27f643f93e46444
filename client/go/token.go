package hostd

// Logs in with an end user's token, and renews it before it expires.

import (
	"context"
	"encoding/json"
	"errors"
	"time"
)

// renewAhead is how long before its expiry a token is renewed. One that has less than twice this left is renewed after
// half of its time.
const renewAhead = 30 * time.Second

// renewPauseMin keeps a function that fails, or returns the old token, from being asked without a pause.
var renewPauseMin = time.Second

// login returns the secret for a new connection, or for a renewal.
func (s *settings) login(ctx context.Context) (string, *Error) {
	if s.tokenFunc == nil {
		return s.secret, nil
	}
	token, err := s.tokenFunc(ctx)
	if err != nil {
		// The issuer may be back soon, so calls and live queries keep trying.
		return "", errorf("unreachable", "TokenFunc failed: %w", err)
	}
	if token == "" {
		// The client must not become anonymous.
		return "", errorf("unauthenticated", "TokenFunc returned an empty token")
	}
	return token, nil
}

// expiresAfter notes the lifetime of a token that was sent at this time. The node's own expiry is a little later.
func (c *conn) expiresAfter(sent time.Time, ms uint64) {
	expiry := sent.Add(time.Duration(min(ms, uint64(forever.Milliseconds()))) * time.Millisecond)
	c.expiry.Store(&expiry)
}

// hasExpired reports whether a new connection would have a newer token than this one.
func (c *conn) hasExpired() bool {
	expiry := c.expiry.Load()
	return expiry != nil && !time.Now().Before(*expiry)
}

// renew keeps the token of a connection fresh until the connection ends.
func (s *settings) renew(link *conn) {
	for expiry := link.expiry.Load(); expiry != nil; expiry = link.expiry.Load() {
		left := time.Until(*expiry)
		select {
		case <-link.ctx.Done():
			return
		case <-time.After(max(left-renewAhead, left/2, renewPauseMin)):
		}
		ctx, cancel := context.WithTimeout(link.ctx, dialTimeout)
		token, err := s.login(ctx)
		cancel()
		if err == nil {
			link.offer(token)
		}
	}
}

func (c *conn) offer(token string) {
	answers, sent := make(chan answer, 1), time.Now()
	if _, err := c.send(&request{op: "renew", extra: appendText(nil, `,"secret":`, token)}, answers); err != nil {
		return
	}
	var renewed membership
	if got := <-answers; got.Error != nil && got.Error.Code == "unauthenticated" {
		c.stop(errors.New("the new token needs a new connection"))
	} else if json.Unmarshal(got.Result, &renewed) == nil && renewed.ExpiresInMs != nil {
		c.expiresAfter(sent, *renewed.ExpiresInMs)
	}
}
