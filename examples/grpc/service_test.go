package main

// Messages are written as bytes, so that a wrong field number in log.proto fails.

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	reflection "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	hostd "hostd.local/client"
)

func bytesField(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func numberField(number protowire.Number, value uint64) string {
	if value == 0 {
		return ""
	}
	return string(protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), value))
}

func at(offset uint64) string { return numberField(1, offset) }

func record(value string, offset uint64) string {
	return bytesField(1, bytesField(1, value)+numberField(2, offset))
}

// fixture is a server for a new stream, and a connection to it.
type fixture struct {
	*testing.T
	service
	ctx        context.Context
	connection *grpc.ClientConn
}

func start(t *testing.T) fixture {
	if os.Getenv("HOSTCTL_SERVER") == "" {
		t.Skip("set HOSTCTL_SERVER to a test cluster with the plugin log")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	f := fixture{T: t, ctx: ctx}
	client, err := hostd.Connect(ctx, hostd.Config{Timeout: time.Minute})
	f.equal(err, nil)
	f.service = service{client: client, stream: rand.Text()}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	f.equal(err, nil)
	server := newServer(f.service, insecure.NewCredentials())
	go server.Serve(listener)
	f.connection, err = grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.equal(err, nil)
	t.Cleanup(func() { f.connection.Close(); server.Stop(); client.Close() })
	return f
}

func (f fixture) equal(got, want any) {
	f.Helper()
	if got != want {
		f.Fatalf("got %q, want %q", fmt.Sprint(got), fmt.Sprint(want))
	}
}

type rpc struct {
	grpc.ClientStream
	output protoreflect.MessageDescriptor
}

func (f fixture) call(method string, requests ...string) rpc {
	call, err := f.connection.NewStream(f.ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/log.v1.Log/"+method)
	f.equal(err, nil)
	for _, request := range requests {
		var raw emptypb.Empty
		raw.ProtoReflect().SetUnknown([]byte(request))
		f.equal(call.SendMsg(&raw), nil)
	}
	f.equal(call.CloseSend(), nil)
	return rpc{call, definition.Services().Get(0).Methods().ByName(protoreflect.Name(method)).Output()}
}

func (f fixture) receives(call rpc, responses ...string) {
	f.Helper()
	for _, response := range responses {
		// Fields can come in any order, so both sides are decoded. A wrong number would leave an unknown field.
		got, want := dynamicpb.NewMessage(call.output), dynamicpb.NewMessage(call.output)
		f.equal(call.RecvMsg(got), nil)
		f.equal(proto.Unmarshal([]byte(response), want), nil)
		f.equal(got.String(), want.String())
	}
}

func (f fixture) isOutOfRange(call rpc, offset uint64) {
	f.Helper()
	end := status.Convert(call.RecvMsg(&emptypb.Empty{}))
	f.equal(end.Message(), fmt.Sprint("offset out of range: ", offset))
	f.equal(end.Code(), codes.Code(404))
	f.equal(end.Details()[0].(*errdetails.LocalizedMessage).Locale, "en-US")
}

func TestRecordsComeBackAtTheirOffsets(t *testing.T) {
	f := start(t)
	f.isOutOfRange(f.call("Consume", at(0)), 0)
	f.receives(f.call("Produce", bytesField(1, "")), at(0))
	f.receives(f.call("Produce", record("\x00\xff", 7)), at(1))
	f.receives(f.call("Consume", at(0)), bytesField(1, ""))
	f.receives(f.call("Consume", at(1)), record("\x00\xff", 1))
	for _, refused := range []string{"", bytesField(1, numberField(3, 1)), bytesField(1, numberField(4, 1))} {
		f.equal(status.Code(f.call("Produce", refused).RecvMsg(&emptypb.Empty{})), codes.InvalidArgument)
	}
	for _, offset := range []uint64{2, 1<<64 - 1} {
		f.isOutOfRange(f.call("Consume", at(offset)), offset)
	}
}

func TestConsumersWaitForNewRecordsButNotForRemovedOnes(t *testing.T) {
	f := start(t)
	early := f.call("ConsumeStream", at(1))
	f.receives(f.call("ProduceStream", record("a", 0), record("b", 0)), at(0), at(1))
	late := f.call("ConsumeStream", at(0))
	f.receives(late, record("a", 0), record("b", 1))
	f.receives(f.call("Produce", record("\xff", 0)), at(2))
	f.receives(early, record("b", 1), record("\xff", 2))
	f.receives(late, record("\xff", 2))

	_, err := f.client.Call(f.ctx, "log.truncate", f.stream, 1)
	f.equal(err, nil)
	f.isOutOfRange(f.call("ConsumeStream", at(0)), 0)
	_, err = f.client.Call(f.ctx, "log.delete", f.stream)
	f.equal(err, nil)
	f.isOutOfRange(late, 3)
}

func TestASlowConsumerGetsNoRecordsOfANewStream(t *testing.T) {
	f := start(t)
	call := func(command string, args ...any) {
		_, err := f.client.Call(f.ctx, command, append([]any{f.stream}, args...)...)
		f.equal(err, nil)
	}
	// Each needs a read of its own.
	large := make([]byte, 200<<10)
	call("log.append", large, large)
	sent := 0
	slow := consumer{service: f.service, send: func(fields) error {
		sent++
		call("log.delete")
		call("log.append", "new", "new")
		return nil
	}}
	f.equal(slow.follow(f.ctx), errWatchAgain)
	f.equal(status.Convert(slow.follow(f.ctx)).Message(), "offset out of range: 1")
	f.equal(sent, 1)
}

func TestClientsFindTheServerAndItsDefinition(t *testing.T) {
	f := start(t)
	address := f.connection.Target()
	f.receives(f.call("GetServers", ""), bytesField(1, bytesField(1, address)+bytesField(2, address)+numberField(3, 1)))

	call, err := reflection.NewServerReflectionClient(f.connection).ServerReflectionInfo(f.ctx)
	f.equal(err, nil)
	symbol := &reflection.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "log.v1.Log"}
	f.equal(call.Send(&reflection.ServerReflectionRequest{MessageRequest: symbol}), nil)
	found, err := call.Recv()
	f.equal(err, nil)
	f.equal(len(found.GetFileDescriptorResponse().GetFileDescriptorProto()), 1)
}

func TestStreamsSurviveAFailover(t *testing.T) {
	pid, _ := strconv.Atoi(os.Getenv("HOSTD_TEST_LEADER_PID"))
	if pid <= 0 {
		t.Skip("set HOSTD_TEST_LEADER_PID to the process to kill")
	}
	f := start(t)
	leader, err := os.FindProcess(pid)
	f.equal(err, nil)
	requests := make([]string, 200)
	for i := range requests {
		requests[i] = record(fmt.Sprint(i), 0)
	}
	consumer, producer := f.call("ConsumeStream", at(0)), f.call("ProduceStream", requests...)
	for offset := range uint64(200) {
		f.receives(producer, at(offset))
		f.receives(consumer, record(fmt.Sprint(offset), offset))
		if offset == 10 {
			f.equal(leader.Kill(), nil)
		}
	}
	f.equal(producer.RecvMsg(&emptypb.Empty{}), io.EOF)
	f.receives(f.call("Produce", record("last", 0)), at(200))
	f.receives(consumer, record("last", 200))
}
