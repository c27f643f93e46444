package typed

import (
	"cmp"
	"context"
	"iter"
	"strings"

	hostd "hostd.local/client"
)

// WatchOptions says what to watch, and where to begin. The zero value watches everything from now on.
type WatchOptions struct {
	// Prefix selects the rows of a table whose primary key, as text, begins with it, such as "row-a/".
	Prefix string
	// Present asks for an initial snapshot of a table's rows.
	Present bool
	// From is the first revision, such as the Resume of an earlier event.
	From string
	// Plugin names a database of the plugin, such as "orders@3".
	Plugin string
	// OnBegin is called when the watch has begun, and so sees every later change.
	OnBegin func()
}

// RowEvent is a [hostd.Event] of a table with primary keys K and rows R.
type RowEvent[K, R any] struct {
	Type hostd.EventType
	// Key is set for the types present, put, delete and expired.
	Key K
	// Row is set for the types present and put.
	Row R
	// Revision and Resume are those of [hostd.Event].
	Revision, Resume string
}

// Message is a message of a typed topic.
type Message[T any] struct {
	// Topic is the topic's name, perhaps with "/" and more.
	Topic   string
	Payload T
	// Revision and Resume are those of [hostd.Event].
	Revision, Resume string
}

// WatchTable watches the rows of a table. An error is always the last item.
func WatchTable[K, R any](ctx context.Context, p Plugin, table string, options WatchOptions) iter.Seq2[RowEvent[K, R], error] {
	subject := hostd.Watch{Prefix: table + "/" + options.Prefix, Present: options.Present}
	return watch(ctx, p, subject, options, func(event hostd.Event) (_ *RowEvent[K, R], err error) {
		row := RowEvent[K, R]{Type: event.Type, Revision: event.Revision, Resume: event.Resume}
		switch event.Type {
		case hostd.EventPresent, hostd.EventPut:
			if row.Row, err = unmarshal[R](event.Typed); err != nil {
				return nil, err
			}
			fallthrough
		case hostd.EventDelete, hostd.EventExpired:
			row.Key, err = unmarshal[K](event.PrimaryKey)
		}
		return &row, err
	})
}

// WatchTopic watches a topic, and those under it. An error is always the last item.
func WatchTopic[T any](ctx context.Context, p Plugin, topic string, options WatchOptions) iter.Seq2[Message[T], error] {
	if options.Prefix != "" || options.Present {
		return func(yield func(Message[T], error) bool) {
			yield(Message[T]{}, &hostd.Error{Code: "invalid_argument", Message: "Prefix and Present are only for tables"})
		}
	}
	return watch(ctx, p, hostd.Watch{Prefix: topic, Topics: true}, options, func(event hostd.Event) (*Message[T], error) {
		// The node also sends topics whose names only begin with this one.
		if name, _, _ := strings.Cut(event.Key, "/"); event.Type != hostd.EventPublish || name != topic {
			return nil, nil
		}
		payload, err := unmarshal[T](event.Typed)
		return &Message[T]{Topic: event.Key, Payload: payload, Revision: event.Revision, Resume: event.Resume}, err
	})
}

// watch leaves out the events for which convert returns nil.
func watch[T any](
	ctx context.Context, p Plugin, subject hostd.Watch, options WatchOptions, convert func(hostd.Event) (*T, error),
) iter.Seq2[T, error] {
	subject.Plugin, subject.From = cmp.Or(options.Plugin, p.Name), options.From
	return func(yield func(T, error) bool) {
		for event, err := range p.Client.Watch(ctx, subject) {
			var item *T
			if err == nil {
				item, err = convert(event)
			}
			if err != nil {
				yield(*new(T), err)
				return
			}
			if event.Type == hostd.EventBegin && options.OnBegin != nil {
				options.OnBegin()
			}
			if item != nil && !yield(*item, nil) {
				return
			}
		}
	}
}
