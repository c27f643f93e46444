package hostd

// One watch: delivers every change once and in order, also when connections break and nodes stop.

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"
	"unicode/utf8"
)

const (
	// watchCredit is how many events a node may send ahead of the loop that reads them.
	watchCredit = 64
	// prefixBytesMax is above the length of any key or topic.
	prefixBytesMax = 1 << 20
)

// beginTimeout is how long a node may take to begin a watch before the next one is asked.
var beginTimeout = 5 * time.Second

// Watch says what to watch.
type Watch struct {
	// Plugin is a plugin, one of its databases ("kv@3"), or all of them ("kv@*").
	Plugin string
	// Prefix selects the keys, or the topics, that begin with it.
	Prefix string
	// Topics watches published messages instead of keys.
	Topics bool
	// Present asks for an initial snapshot of the keys before the changes.
	Present bool
	// From is the first revision, such as the [Event.Resume] of an earlier watch. By default the watch begins now.
	From string
}

// Watch returns the events of a watch. It begins with the loop, and ends with the loop or with ctx. An error is always the
// last item.
//
// After a break the watch continues at any node, and no change is missed or repeated. It waits for a node without a
// limit, except at its beginning, where [Config.Timeout] applies. A slow loop delays no other watch or call.
func (c *Client) Watch(ctx context.Context, watch Watch) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watcher{operation: c.begin(ctx, c.timeout, 0), watch: watch, yield: yield}
		if err := w.follow(); err != nil {
			yield(Event{}, w.fail(err))
		}
	}
}

type watcher struct {
	operation
	// watch is what the next node is asked for.
	watch Watch
	yield func(Event, error) bool
	// servedBy is the cluster whose revisions the watch has seen. begun is false until there is one.
	servedBy string
	begun    bool
	// served is set when a node begins the watch.
	served bool
}

// follow runs the watch. It returns nil when the caller leaves the loop.
func (w *watcher) follow() *Error {
	switch {
	case w.watch.Present && w.watch.From != "":
		return errorf("invalid_argument", "a watch takes Present or From, not both")
	case w.watch.Topics && !utf8.ValidString(w.watch.Prefix):
		return errorf("invalid_argument", "the prefix of topics must be UTF-8")
	case len(w.watch.Prefix) > prefixBytesMax:
		return errorf("too_large", "the prefix has %d bytes, and the limit is %d", len(w.watch.Prefix), prefixBytesMax)
	}
	for {
		err := w.round()
		if err == nil || !err.transient() {
			return err
		}
		w.last = err
		if err := w.pause(); err != nil {
			return err
		}
	}
}

// round asks the primary and then each other node, until one serves the watch. It returns why that one stopped, or
// why none began.
func (w *watcher) round() *Error {
	primary, err := w.route()
	if err != nil {
		return err
	}
	var compacted, busy *Error
	w.served = false
	for link := range w.links(primary) {
		switch err = w.serve(link); {
		case err == nil:
			return nil
		case err.Code == "compacted":
			// Another node may keep more changes.
			compacted = err
		case !err.transient() || w.served:
			return err
		case err.Code == "overloaded":
			busy = err
		}
	}
	if w.ctx.Err() != nil {
		return w.interrupted()
	}
	// A node that is unreachable may stay so. One that is busy will not, and may have the changes.
	return cmp.Or(busy, compacted, err)
}

// links yields primary, and then a connection to each other node that can be reached.
func (w *watcher) links(primary *conn) iter.Seq[*conn] {
	return func(yield func(*conn) bool) {
		if !yield(primary) {
			return
		}
		for _, n := range w.client.cluster.inOrder() {
			if n.address == primary.address {
				continue
			}
			d := w.client.cluster.connect(n)
			if w.await(d.done, nil) != nil || d.err == nil && !yield(d.link) {
				return
			}
		}
	}
}

// serve passes on the events of one node. It returns nil when the caller leaves the loop.
func (w *watcher) serve(link *conn) *Error {
	if w.begun && w.watch.From != "" && w.servedBy != link.cluster {
		return errorf("compacted", "the cluster was replaced by another one; begin again with an initial snapshot")
	}
	answers := make(chan answer, watchCredit+1)
	id, err := link.send(w.request(), answers)
	if err != nil {
		return err
	}
	defer link.abandon(id, true)
	late := time.After(min(beginTimeout, time.Until(w.deadline)))
	for used := 1; ; used++ {
		var got answer
		select {
		case <-w.ctx.Done():
			return w.interrupted()
		case <-late:
			return errorf("timeout", "%s did not begin the watch in time", link.address)
		case got = <-answers:
			if got.Error != nil {
				return got.Error
			}
			if got.Event == "" {
				return errorf("unreachable", "%s ended the watch", link.address)
			}
			late = nil
			if more, err := w.take(got, link); !more {
				return err
			}
		}
		// A node ends a snapshot that waits long for credit, and its parts are large.
		if used == watchCredit/2 || got.Event == string(EventPresent) {
			link.grant(id, used)
			used = 0
		}
	}
}

func (w *watcher) request() *request {
	extra := fmt.Appendf(nil, `,"credit":%d`, watchCredit)
	if w.watch.Topics {
		extra = append(extra, `,"topics":`...)
	} else {
		extra = append(extra, `,"prefix":`...)
	}
	extra = appendText(appendBytes(extra, []byte(w.watch.Prefix)), `,"from":`, w.watch.From)
	if w.watch.Present {
		extra = append(extra, `,"present":true`...)
	}
	return &request{op: "watch", plugin: w.watch.Plugin, extra: extra}
}

// take yields the events in got, and saves where to continue. It reports whether the watch goes on.
func (w *watcher) take(got answer, link *conn) (bool, *Error) {
	events, err := decodeEvents(got)
	if err != nil {
		return false, errorf("unsupported", "cannot decode an event of %s; upgrade this client: %w", link.address, err)
	}
	if got.Event != string(EventBegin) {
		w.backoff = pauseFirst
	} else if w.begun && !w.watch.Present {
		events = nil
	}
	w.begun, w.served, w.servedBy, w.last = true, true, link.cluster, nil
	w.deadline = time.Now().Add(forever)
	if got.Resume != "" {
		w.watch.From, w.watch.Present = got.Resume, false
	}
	for _, event := range events {
		if !w.yield(event, nil) {
			return false, nil
		}
	}
	return true, nil
}
