package main

// Compiles log.proto when the program starts, so the example needs neither protoc nor generated code.

import (
	"context"
	_ "embed"
	"io"

	"github.com/bufbuild/protocompile"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

//go:embed log.proto
var source string

var definition = compile()

func compile() protoreflect.FileDescriptor {
	sources := protocompile.SourceAccessorFromMap(map[string]string{"log.proto": source})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	files, err := compiler.Compile(context.Background(), "log.proto")
	if err == nil {
		// Reflection finds it there.
		err = protoregistry.GlobalFiles.RegisterFile(files[0])
	}
	if err != nil {
		panic(err)
	}
	return files[0]
}

type (
	message = protoreflect.Message
	// fields has the values of a message by name. A repeated field gets one item.
	fields map[protoreflect.Name]any
	// handler answers one request, with any number of responses.
	handler func(ctx context.Context, request message, send func(fields) error) error
)

func get(m message, name protoreflect.Name) protoreflect.Value {
	return m.Get(m.Descriptor().Fields().ByName(name))
}

func (f fields) message(descriptor protoreflect.MessageDescriptor) *dynamicpb.Message {
	m := dynamicpb.NewMessage(descriptor)
	for name, value := range f {
		field := descriptor.Fields().ByName(name)
		if nested, ok := value.(fields); ok {
			value = nested.message(field.Message())
		}
		if field.IsList() {
			m.Mutable(field).List().Append(protoreflect.ValueOf(value))
		} else {
			m.Set(field, protoreflect.ValueOf(value))
		}
	}
	return m
}

// register adds a service. Each method is a stream, because on the wire a unary call is a stream of one message.
func register(server *grpc.Server, name protoreflect.Name, handlers map[string]handler) {
	declared := definition.Services().ByName(name)
	description := grpc.ServiceDesc{ServiceName: string(declared.FullName())}
	for name, handle := range handlers {
		method := declared.Methods().ByName(protoreflect.Name(name))
		description.Streams = append(description.Streams, grpc.StreamDesc{
			StreamName:    name,
			ClientStreams: method.IsStreamingClient(),
			ServerStreams: method.IsStreamingServer(),
			Handler:       func(_ any, call grpc.ServerStream) error { return handle.serve(method, call) },
		})
	}
	server.RegisterService(&description, nil)
}

func (handle handler) serve(method protoreflect.MethodDescriptor, call grpc.ServerStream) error {
	send := func(response fields) error { return call.SendMsg(response.message(method.Output())) }
	for {
		request := dynamicpb.NewMessage(method.Input())
		if err := call.RecvMsg(request); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := handle(call.Context(), request, send); err != nil || !method.IsStreamingClient() {
			return toStatus(err)
		}
	}
}
