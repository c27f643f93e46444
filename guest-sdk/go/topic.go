package hostd

import (
	"reflect"
	"slices"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Publish publishes any bytes on any topic. Subscribers get them after the command took effect, and not at all if it fails.
func (*Context) Publish(topic string, payload []byte) { host.Publish(codec.ValidText(topic), payload) }

// Topic is a topic whose events are of the type T. Subscribers get them as JSON, without secret fields.
type Topic[T any] struct{ topic topic }

type topic struct {
	name    string
	payload *codec.Type
}

// NewTopic declares a topic.
//
//	var sold = hostd.NewTopic[Sale]("sold")
func NewTopic[T any](name string) *Topic[T] {
	place := "topic " + name
	declare(place)
	checkName("topic", name, "-_.")
	if slices.ContainsFunc(declared.topics, func(other *topic) bool { return other.name == name }) {
		codec.Mistake(place, "another topic has this name")
	}
	t := &Topic[T]{topic{name, codec.Stored(reflect.TypeFor[T](), place)}}
	declared.topics = append(declared.topics, &t.topic)
	return t
}

// Publish publishes an event under the topic's name.
func (t *Topic[T]) Publish(_ *Context, event T) {
	host.Publish(t.topic.name, t.topic.payload.Append(nil, codec.Pointer(&event)))
}

// PublishUnder publishes an event under name/suffix, so that a client can subscribe to a part of the events.
func (t *Topic[T]) PublishUnder(_ *Context, suffix string, event T) {
	host.Publish(t.topic.name+"/"+codec.ValidText(suffix), t.topic.payload.Append(nil, codec.Pointer(&event)))
}
