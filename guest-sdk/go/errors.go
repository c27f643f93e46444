package hostd

import (
	"errors"
	"fmt"
)

// Error is a rejection with a code for programs. A command that returns it, or an error that wraps it, has no effect.
// Callers see any other error with the code "error".
type Error struct {
	// Code is a short word such as "sold_out", of which hostd keeps 64 bytes.
	Code string
	// Message is one line for a person, of which hostd keeps 1 KiB.
	Message string
}

// The codes that hostd knows itself.
const (
	codeNotFound        = "not_found"
	codeInvalidArgument = "invalid_argument"
	codeWrongArity      = "wrong_arity"
)

const codeBadReply = "bad_reply"

var (
	// ErrNotFound matches the errors of [NotFound], and that of [Table.Update] for a missing row.
	ErrNotFound = NewError(codeNotFound, "it does not exist")
	// ErrDuplicate matches the error of a write whose primary key, or whose values in a unique index, are taken.
	ErrDuplicate = NewError("duplicate", "it exists already")
	// ErrBadReply matches the error of a call whose reply does not fit the type that the caller expects.
	ErrBadReply = NewError(codeBadReply, "the reply has another type")
)

// NewError declares a rejection, usually as a package-level variable.
//
//	var ErrSoldOut = hostd.NewError("sold_out", "no seat is left")
func NewError(code, message string) error { return &Error{code, message} }

// Reject returns a rejection with a formatted message.
func Reject(code, format string, arguments ...any) error {
	return &Error{code, fmt.Sprintf(format, arguments...)}
}

// NotFound returns the rejection for an object that does not exist.
func NotFound(format string, arguments ...any) error {
	return Reject(codeNotFound, format, arguments...)
}

// InvalidArgument returns the rejection for an argument that is out of range.
func InvalidArgument(format string, arguments ...any) error {
	return Reject(codeInvalidArgument, format, arguments...)
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Is lets [errors.Is] compare rejections by their codes.
func (e *Error) Is(target error) bool {
	other, ok := target.(*Error)
	return ok && other.Code == e.Code
}

// codeOf returns the code that callers see for an error.
func codeOf(err error) string {
	if rejection, ok := err.(*Error); ok {
		return rejection.Code
	}
	var wrapped *Error
	if errors.As(err, &wrapped) {
		return wrapped.Code
	}
	return "error"
}
