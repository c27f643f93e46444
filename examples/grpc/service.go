package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	hostd "hostd.local/client"
	"hostd.local/client/typed"
)

// service has no state of its own. The client follows the leader, and repeats a write so that it takes effect once.
type service struct {
	client    *hostd.Client
	stream    string
	advertise string
}

func (s service) plugin() typed.Plugin { return typed.Plugin{Client: s.client, Name: "log"} }

func (s service) produce(ctx context.Context, request message, send func(fields) error) error {
	record := get(request, "record").Message()
	if !record.IsValid() || get(record, "term").Uint() != 0 || get(record, "type").Uint() != 0 {
		return status.Error(codes.InvalidArgument, "send a record without term and type; only its value is stored")
	}
	args := typed.Args{"stream": s.stream, "records": [][]byte{get(record, "value").Bytes()}}
	offset, err := typed.Write[uint64](ctx, s.plugin(), "append", args, nil)
	if err != nil {
		return err
	}
	return send(fields{"offset": offset})
}

func (s service) consume(ctx context.Context, request message, send func(fields) error) error {
	c := consumer{service: s, offset: get(request, "offset").Uint(), send: send}
	return c.read(ctx, 1)
}

func (s service) consumeStream(ctx context.Context, request message, send func(fields) error) error {
	c := consumer{service: s, offset: get(request, "offset").Uint(), send: send}
	for {
		// A slow consumer can fall behind what the nodes keep for watches. The stream still has its records.
		if err := c.follow(ctx); !errors.Is(err, hostd.ErrCompacted) && !errors.Is(err, errWatchAgain) {
			return err
		}
	}
}

// getServers names this program and not the nodes, because clients dial the addresses with gRPC.
func (s service) getServers(ctx context.Context, _ message, send func(fields) error) error {
	connection, _ := peer.FromContext(ctx)
	address := cmp.Or(s.advertise, connection.LocalAddr.String())
	return send(fields{"servers": fields{"id": address, "rpc_addr": address, "is_leader": true}})
}

type consumer struct {
	service
	// offset is that of the next record to send.
	offset uint64
	// id tells the stream from a later one of the same name. The plugin of hostd 0.6.0 has none.
	id    *string
	found bool
	send  func(fields) error
}

// errWatchAgain ends a watch whose events may be of another stream with the same name.
var errWatchAgain = errors.New("watch again")

// follow begins the watch before it reads the old records, so that none is missed between the two.
func (c *consumer) follow(ctx context.Context) error {
	for event, err := range c.client.Watch(ctx, hostd.Watch{Plugin: "log", Topics: true, Prefix: c.stream + "/"}) {
		switch {
		case err != nil:
		case event.Type == hostd.EventBegin:
			err = c.catchUp(ctx)
		case event.Key == c.stream+"/deleted":
			err = outOfRange(c.offset)
		case event.Key == c.stream+"/0" && (!c.found || c.offset > 0):
			// A stream has begun. Only its id shows which one.
			err = c.catchUp(ctx)
		case event.Key == fmt.Sprintf("%s/%d", c.stream, c.offset):
			err = c.deliver(event.Value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *consumer) catchUp(ctx context.Context) error {
	type facts struct {
		Next uint64  `hostd:"next"`
		ID   *string `hostd:"id"`
	}
	end, err := typed.Read[facts](ctx, c.plugin(), "stream", typed.Args{"stream": c.stream}, nil)
	switch missing := errors.Is(err, hostd.ErrNotFound); {
	case missing && !c.found:
		return nil // The first record creates the stream.
	case err == nil && !c.found:
		c.found, c.id = true, end.ID
		return errWatchAgain
	case missing, err == nil && c.id != nil && (end.ID == nil || *end.ID != *c.id):
		return outOfRange(c.offset)
	}
	for err == nil && c.offset < end.Next {
		err = c.read(ctx, end.Next-c.offset)
	}
	return err
}

// read sends at least one record, and at most count.
func (c *consumer) read(ctx context.Context, count uint64) error {
	args := typed.Args{"stream": c.stream, "offset": c.offset, "count": count}
	if c.id != nil {
		args["id"] = *c.id
	}
	values, err := typed.Read[[][]byte](ctx, c.plugin(), "read", args, nil)
	if errors.Is(err, hostd.ErrNotFound) {
		return outOfRange(c.offset)
	}
	for _, value := range values {
		if err := c.deliver(value); err != nil {
			return err
		}
	}
	return err
}

func (c *consumer) deliver(value []byte) error {
	record := fields{"value": value, "offset": c.offset}
	c.offset++
	return c.send(fields{"record": record})
}
