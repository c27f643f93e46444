package host

import "unsafe"

// PendingCount returns how many requests in the outbox have this handler and this context.
func PendingCount(handler string, context []byte) uint32 {
	return pendingCount(handler, data(context), size(context))
}

// PendingContexts returns the contexts of a handler's requests, for [Cut].
func PendingContexts(handler string) []byte {
	Release()
	pendingContexts(handler, unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

// PendingRequests returns the method, path and body of each request to an endpoint, for [Cut].
func PendingRequests(endpoint string) []byte {
	Release()
	pendingRequests(endpoint, unsafe.Pointer(&result))
	return Import(result.words[0], result.words[1])
}

//go:wasmimport hostd:plugin/pending@0.1.0 count
//go:noescape
func pendingCount(handler string, context unsafe.Pointer, contextSize uint32) uint32

//go:wasmimport hostd:plugin/pending@0.1.0 contexts
func pendingContexts(handler string, result unsafe.Pointer)

//go:wasmimport hostd:plugin/pending@0.1.0 requests
func pendingRequests(endpoint string, result unsafe.Pointer)
