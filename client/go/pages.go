package hostd

// A live list that is loaded page by page, with one subscription for each.

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"sync/atomic"
	"time"
)

// PagedList has the first rows of a query at one revision: none is missing, and none comes twice.
type PagedList struct {
	// Rows are typed JSON. typed.Rows makes generated types of them.
	Rows []json.RawMessage
	// HasMore says whether LoadMore may find further rows.
	HasMore bool
	// LoadMore adds a page to a later list, unless one is being loaded. Any goroutine may call it.
	LoadMore func() `json:"-"`
}

// LivePages is [Client.LiveTyped] for a command that replies with a page. The loop gets all rows that are loaded. args
// returns the arguments for a cursor, which is nil at first.
func (c *Client) LivePages(ctx context.Context, command Command, args func(cursor *string) any, options ...CallOption) iter.Seq2[PagedList, error] {
	return func(yield func(PagedList, error) bool) {
		_, all, _ := named(command.Name, nil, options)
		q := &pagedQuery{chain: newChain(), wake: make(chan struct{}, 1)}
		q.operation = c.begin(ctx, cmp.Or(all.timeout, c.timeout), 0)
		q.req.stale = all.stale
		q.request = func(cursor *string) (request, *Error) {
			encoded, _, err := named(command.Name, args(cursor), nil)
			if err != nil {
				return request{}, err
			}
			return c.request("subscribe", command, encoded, all)
		}
		q.yield = func(data json.RawMessage, err error) bool {
			list := PagedList{LoadMore: func() { q.wantsMore.Store(true); signal(q.wake) }}
			if err == nil {
				err = json.Unmarshal(data, &list)
			}
			return yield(list, err)
		}
		if err := q.follow(q.servePages); err != nil {
			q.yield(nil, err)
		}
	}
}

// pagedQuery is a live query whose reply is put together from those of its pages.
type pagedQuery struct {
	liveQuery
	chain     chain
	request   func(cursor *string) (request, *Error)
	wake      chan struct{}
	wantsMore atomic.Bool
}

type subscription struct {
	id      uint64
	answers chan answer
	last    answer
}

// servePages is [liveQuery.serve] for all pages.
func (q *pagedQuery) servePages(link *conn) *Error {
	route := &q.client.liveRoute
	tenure, open := route.moveTo(link), map[string]*subscription{}
	defer q.subscribe(link, open, nil)
	for !q.left {
		if q.wantsMore.Swap(false) && q.delivered.Event != "" && q.chain.extend() {
			q.delivered = answer{}
		}
		if err := q.subscribe(link, open, q.chain.spans); err != nil {
			return err
		}
		select {
		case <-q.ctx.Done():
		case <-time.After(time.Until(q.deadline)):
			return q.interrupted()
		case <-tenure.ended:
		case <-q.wake:
		}
		slowWrites := route.slowWrites.Load()
		isComplete, err := collect(link, open)
		switch {
		case q.ctx.Err() != nil:
			return q.interrupted()
		case route.current.Load() != tenure:
			return nil
		case err != nil && err.Code == "invalid_argument" && open[""] == nil:
			err = q.chain.restart()
		case err == nil && isComplete:
			err = q.join(open)
		}
		if err != nil || route.slowWrites.Load() != slowWrites && len(q.wake) > 0 {
			return err
		}
	}
	return nil
}

// subscribe leaves exactly the subscriptions of spans open.
func (q *pagedQuery) subscribe(link *conn, open map[string]*subscription, spans []span) *Error {
	wanted := map[string]bool{}
	for _, span := range spans {
		cursor := span.cursor()
		if wanted[cursor] = true; open[cursor] != nil {
			continue
		}
		after := &cursor
		if cursor == "" {
			after = nil
		}
		req, err := q.request(after)
		if err != nil {
			return err
		}
		req.stale, req.wake = q.req.stale, q.wake
		one := &subscription{answers: make(chan answer, 1)}
		if one.id, err = link.send(&req, one.answers); err != nil {
			return err
		}
		open[cursor] = one
	}
	for cursor, one := range open {
		if !wanted[cursor] {
			link.abandon(one.id, true)
			delete(open, cursor)
		}
	}
	return nil
}

// collect takes the answers between two messages, so that they are of one revision. It reports whether each page has one.
func collect(link *conn, open map[string]*subscription) (bool, *Error) {
	link.mu.Lock()
	defer link.mu.Unlock()
	isComplete := true
	for _, one := range open {
		if len(one.answers) > 0 {
			if one.last = <-one.answers; one.last.Event == "" {
				return false, cmp.Or(one.last.Error, errorf("unreachable", "%s ended the live query", link.address))
			}
		}
		isComplete = isComplete && one.last.Event != ""
	}
	return isComplete, nil
}

// join yields the list, unless it has a gap.
func (q *pagedQuery) join(open map[string]*subscription) *Error {
	pages := make([]page, len(q.chain.spans))
	for at, span := range q.chain.spans {
		got := open[span.cursor()].last
		if got.Event == "rejected" {
			return q.take(got)
		}
		if json.Unmarshal(got.Data, &pages[at]) != nil || pages[at].Rows == nil {
			return errorf("invalid_argument", "live pages need a command that replies with `rows` and `next`")
		}
	}
	shown, err := q.chain.advance(pages)
	if shown == 0 {
		return err
	}
	list := PagedList{Rows: []json.RawMessage{}, HasMore: pages[shown-1].Next != ""}
	for _, page := range pages[:shown] {
		list.Rows = append(list.Rows, page.Rows...)
	}
	data, _ := json.Marshal(list) // The rows were parsed as JSON above.
	return q.take(answer{Event: "reply", Data: data})
}
