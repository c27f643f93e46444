package hostd

// The steps of a call: find out whether it writes, number it, and let it block.

import (
	"context"
	"encoding/json"
	"time"
)

// forever stands for a wait without a limit, and is far from overflowing a time.
const forever = 10 * 365 * 24 * time.Hour

func (c *Client) call(ctx context.Context, command Command, args []byte, options callOptions) (json.RawMessage, error) {
	req, invalid := c.request("read", command, args, options)
	if invalid != nil {
		return nil, invalid
	}
	if command.Writes {
		req.op = "call"
	} else if _, writes := c.writes.Load(commandName{req.plugin, req.command}); writes {
		req.op = "call"
	}

	op := c.begin(ctx, options.timeout, len(args))
	slot := c.shared
	for {
		got, err := op.runInSession(&req, slot)
		switch {
		case err != nil:
			return nil, err
		case got.Writes && req.op == "read":
			c.writes.Store(commandName{req.plugin, req.command}, nil)
			req.op = "call"
		case got.Blocks != nil && !req.blocking:
			// In the shared session, a blocked write would keep the window from moving.
			slot = c.spare.take()
			defer c.spare.put(slot)
			op.block(&req, got.Blocks.WaitMs)
		case got.Blocks != nil:
			// The node has ended the wait early, so the rest of it is asked for.
			if err := op.pause(); err != nil {
				return nil, err
			}
		case got.Result == nil:
			op.uncertain = req.op == "call"
			return nil, op.fail(errorf("unsupported", "the node's answer has no result; upgrade this client"))
		default:
			return got.Result, nil
		}
	}
}

// block turns req into the second request of a blocking call, and extends the deadline by the wait.
func (o *operation) block(req *request, waitMs *uint64) {
	wait := forever
	req.blocking = true
	if waitMs != nil && *waitMs < uint64(forever.Milliseconds()) {
		wait = time.Duration(*waitMs) * time.Millisecond
		req.waitUntil = time.Now().Add(wait)
	}
	o.deadline = o.deadline.Add(wait)
}

// runInSession runs a request. A write without a key gets a number, by which the cluster recognises its attempts.
func (o *operation) runInSession(req *request, slot *sessionSlot) (answer, *Error) {
	if req.op != "call" || req.key != "" {
		return o.run(req)
	}
	for {
		var err *Error
		if req.ticket, err = slot.ticket(o); err != nil {
			return answer{}, err
		}
		got, err := o.run(req)
		if err == nil && got.Blocks != nil && o.uncertain {
			got, err = o.settle(*req, got)
		}
		req.ticket.release()
		if err == nil || err.Code != "session_expired" {
			return got, err
		}
		slot.expire(req.ticket.session)
		if o.uncertain {
			return answer{}, err
		}
	}
}

// settle finds out what became of a lost attempt, before a blocking write moves to another session. During a rolling
// upgrade, a node that does not block yet may have run it. One attempt with the same number and no wait decides that.
func (o *operation) settle(req request, blocks answer) (answer, *Error) {
	req.blocking, req.waitUntil = true, time.Now()
	got, err := o.run(&req)
	if err != nil || !(Reply{got.Result}).IsNil() {
		return got, err
	}
	o.uncertain = false
	return blocks, nil
}
