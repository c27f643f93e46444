package main

import (
	"errors"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	hostd "hostd.local/client"
)

// outOfRange has the code, the message and the type of detail that Loghouse's clients expect. gRPC itself has no code 404.
func outOfRange(offset uint64) error {
	detail := &errdetails.LocalizedMessage{Locale: "en-US", Message: fmt.Sprintf("The log has no record at offset %d.", offset)}
	detailed, err := status.Newf(404, "offset out of range: %d", offset).WithDetails(detail)
	if err != nil {
		return err
	}
	return detailed.Err()
}

// toStatus gives an error of hostd its gRPC code.
func toStatus(err error) error {
	var failure *hostd.Error
	// Clients repeat a call after Unavailable, so a write that may have taken effect stays Unknown.
	if !errors.As(err, &failure) || failure.OutcomeUnknown {
		return err
	}
	code := codes.Unknown
	switch failure.Code {
	case "no_leader", "no_quorum", "unreachable", "overloaded", "migrating", "session_full", "timeout":
		code = codes.Unavailable
	case "permission_denied", "unauthenticated":
		code = codes.PermissionDenied
	case "invalid_argument", "too_large":
		code = codes.InvalidArgument
	}
	return status.Error(code, err.Error())
}
