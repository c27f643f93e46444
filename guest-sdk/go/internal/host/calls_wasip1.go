package host

import (
	"runtime"
	"unsafe"
)

// The linker drops an import that nothing calls, so a plugin imports `calls` and `outbox` only if it uses them.

// hadLargeReply says that the latest reply was larger than [LargeSize].
var hadLargeReply bool

// Call runs a command of another plugin. The tokens of the arguments and of the reply have addresses, so a [Hold] must
// last from making the former to reading the latter.
func Call(target string, arguments []Token) ([]Token, *Rejection) {
	if hadLargeReply {
		runtime.GC()
	}
	before := unseen
	callsCall(target, data(arguments), size(arguments), unsafe.Pointer(&result))
	words := result.words
	hadLargeReply = unseen > before+LargeSize
	if byte(words[0]) == 0 {
		return unsafe.Slice((*Token)(Pointer(words[1])), words[2]), nil
	}
	rejection := &Rejection{Case: byte(words[1]), Message: string(Import(words[2], words[3]))}
	if rejection.Case == Refusal {
		rejection.Code, rejection.Message = rejection.Message, string(Import(words[4], words[5]))
	}
	return nil, rejection
}

// Send adds a request to the outbox.
func Send(r *Request) {
	escape(r.Headers)
	headers := make([][4]uint32, len(r.Headers))
	for i, h := range r.Headers {
		headers[i] = [4]uint32{textAddress(h[0]), uint32(len(h[0])), textAddress(h[1]), uint32(len(h[1]))}
	}
	outboxSend(r.Endpoint, r.Method, r.Path, data(headers), size(headers), data(r.Body), size(r.Body), r.OrderingKey,
		r.Handler, data(r.Context), size(r.Context))
	runtime.KeepAlive(r.Headers)
}

func textAddress(text string) uint32 { return uint32(uintptr(unsafe.Pointer(unsafe.StringData(text)))) }

//go:wasmimport hostd:plugin/calls@0.1.0 call
//go:noescape
func callsCall(target string, arguments unsafe.Pointer, count uint32, result unsafe.Pointer)

//go:wasmimport hostd:plugin/outbox@0.1.0 send
//go:noescape
func outboxSend(endpoint, method, path string, headers unsafe.Pointer, headerCount uint32, body unsafe.Pointer,
	bodySize uint32, orderingKey, handler string, context unsafe.Pointer, contextSize uint32)
