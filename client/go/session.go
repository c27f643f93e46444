package hostd

// Sessions, by which the cluster recognises repeated writes. This file must not know connections.

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
)

// window is how many writes may be under way, counted from the oldest one without an answer.
const window = 2048

// session numbers writes from 1.
type session struct {
	id      string
	cluster string
	// acknowledged is the number up to which no write is sent again. It changes under mu.
	acknowledged atomic.Uint64

	mu     sync.Mutex
	issued uint64
	// ended says, at sequence % window, whether a write in the window has ended.
	ended [window]bool
	// advanced is closed when the window moves. It exists only while a write waits for that.
	advanced chan struct{}
}

// ticket is the number of one write. It holds the window until it is released.
type ticket struct {
	session  *session
	sequence uint64
}

// issue returns the next ticket, or a channel to wait for if the window is full.
func (s *session) issue() (ticket, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.issued-s.acknowledged.Load() < window {
		s.issued++
		return ticket{s, s.issued}, nil
	}
	if s.advanced == nil {
		s.advanced = make(chan struct{})
	}
	return ticket{}, s.advanced
}

func (t ticket) release() {
	s := t.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended[t.sequence%window] = true
	oldest := s.acknowledged.Load() + 1
	if t.sequence != oldest {
		return
	}
	for ; s.ended[oldest%window]; oldest++ {
		s.ended[oldest%window] = false
	}
	s.acknowledged.Store(oldest - 1)
	if s.advanced != nil {
		close(s.advanced)
		s.advanced = nil
	}
}

// sessionSlot holds a session that is opened when it is needed, and replaced when it has expired.
type sessionSlot struct {
	current atomic.Pointer[session]
	// turn holds a token, which a goroutine takes while it opens the session.
	turn chan struct{}
}

func newSessionSlot() *sessionSlot {
	slot := &sessionSlot{turn: make(chan struct{}, 1)}
	slot.turn <- struct{}{}
	return slot
}

// ticket returns a number for one more write.
func (slot *sessionSlot) ticket(o *operation) (ticket, *Error) {
	for {
		var err *Error
		if session := slot.current.Load(); session == nil {
			err = slot.open(o)
		} else if ticket, full := session.issue(); full == nil {
			return ticket, nil
		} else {
			err = o.await(full, nil)
		}
		if err != nil {
			return ticket{}, err
		}
	}
}

func (slot *sessionSlot) open(o *operation) *Error {
	if err := o.await(slot.turn, nil); err != nil {
		return err
	}
	defer func() { slot.turn <- struct{}{} }()
	if slot.current.Load() != nil {
		return nil
	}
	if o.client.closed.Load() {
		return o.fail(closedError())
	}
	got, err := o.run(&request{op: "open_session"})
	if err != nil {
		return err
	}
	opened := &session{cluster: o.answeredBy}
	if json.Unmarshal(got.Result, &opened.id) != nil || opened.id == "" {
		return errorf("unsupported", "the node answered open_session without a session; upgrade this client")
	}
	slot.current.Store(opened)
	return nil
}

// expire drops a session that the cluster does not know any more, unless it was replaced already.
func (slot *sessionSlot) expire(old *session) { slot.current.CompareAndSwap(old, nil) }

// sessionPool lends a session to each blocking call.
type sessionPool struct {
	mu          sync.Mutex
	slots, idle []*sessionSlot
}

func (p *sessionPool) take() *sessionSlot {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		slot := p.idle[last]
		p.idle = p.idle[:last]
		return slot
	}
	slot := newSessionSlot()
	p.slots = append(p.slots, slot)
	return slot
}

func (p *sessionPool) put(slot *sessionSlot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, slot)
}

// all returns every slot, also those that are lent.
func (p *sessionPool) all() []*sessionSlot {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.slots)
}
