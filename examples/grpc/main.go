// Command loghouse serves the gRPC service log.v1.Log from a stream of hostd's plugin log.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	hostd "hostd.local/client"
)

var (
	listen    = flag.String("listen", "127.0.0.1:8400", "`address` to listen on")
	advertise = flag.String("advertise", "", "`address` that GetServers returns (default: the one that the client reached)")
	stream    = flag.String("stream", "events", "`name` of the stream")
	certFile  = flag.String("cert", "", "for mutual TLS: `file` with this server's certificate")
	keyFile   = flag.String("key", "", "for mutual TLS: `file` with its private key")
	caFile    = flag.String("client-ca", "", "for mutual TLS: `file` with the CA of clients")
)

func main() {
	flag.Parse()
	log.Fatal(run())
}

func run() error {
	transport, err := loadCredentials()
	if err != nil {
		return fmt.Errorf("TLS needs -cert, -key and -client-ca: %w", err)
	}
	client, err := hostd.Connect(context.Background(), hostd.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	log.Printf("serving the stream %q on %s", *stream, listener.Addr())
	return newServer(service{client, *stream, *advertise}, transport).Serve(listener)
}

func newServer(s service, transport credentials.TransportCredentials) *grpc.Server {
	server := grpc.NewServer(grpc.Creds(transport), grpc.MaxConcurrentStreams(1000))
	register(server, "Log", map[string]handler{
		"Produce":       s.produce,
		"ProduceStream": s.produce,
		"Consume":       s.consume,
		"ConsumeStream": s.consumeStream,
		"GetServers":    s.getServers,
	})
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	reflection.Register(server)
	return server
}

func loadCredentials() (credentials.TransportCredentials, error) {
	if *certFile == "" && *keyFile == "" && *caFile == "" {
		return insecure.NewCredentials(), nil
	}
	own, err := tls.LoadX509KeyPair(*certFile, *keyFile)
	if err != nil {
		return nil, err
	}
	pem, err := os.ReadFile(*caFile)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	if !config.ClientCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no certificate", *caFile)
	}
	return credentials.NewTLS(config), nil
}
