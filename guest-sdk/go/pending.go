package hostd

import (
	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// pendingImports has the functions of wit/pending.wit. Only the declaration of an invariant refers to them, so other plugins
// lack the import, even if reflection makes the linker keep all methods.
type pendingImports struct {
	count              func(handler string, context []byte) uint32
	contexts, requests func(name string) []byte
}

func pending() *pendingImports {
	if declared.pending == nil {
		panic("only invariants see pending requests; keep what a command needs in a row")
	}
	return declared.pending
}

// Pending returns how many requests with this handler and this context are still in the outbox. One that has failed and
// waits for an operator counts too. Only an [Invariant] may ask.
func (h *Handler[C]) Pending(_ *View, context C) int {
	return int(pending().count(h.handler.name, h.handler.context.Append(nil, codec.Pointer(&context))))
}

// PendingContexts returns the contexts of all pending requests with this handler, the oldest first. Only an [Invariant] may
// ask.
func (h *Handler[C]) PendingContexts(*View) (contexts []C) {
	for packed := pending().contexts(h.handler.name); len(packed) > 0; {
		var context C
		stored, rest := host.Cut(packed)
		if !h.handler.context.Decode(stored, codec.Pointer(&context)) {
			panic("the context of a request for the handler " + h.handler.name + " is no " + h.handler.context.Go.String())
		}
		contexts, packed = append(contexts, context), rest
	}
	return contexts
}

// PendingRequest is a request that is still in the outbox.
type PendingRequest struct {
	// Method is such as "POST".
	Method string
	// Path is escaped, and has the query.
	Path string
	// Body is empty if the request has none.
	Body []byte
}

// Pending returns the plugin's pending requests to this endpoint, the oldest first. Only an [Invariant] may ask.
func (e Endpoint) Pending(*View) (requests []PendingRequest) {
	for packed := pending().requests(codec.ValidText(string(e))); len(packed) > 0; {
		method, rest := host.Cut(packed)
		path, rest := host.Cut(rest)
		body, rest := host.Cut(rest)
		requests, packed = append(requests, PendingRequest{codec.String(method), codec.String(path), body}), rest
	}
	return requests
}
