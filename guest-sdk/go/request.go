package hostd

import (
	"slices"
	"strings"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

// Endpoint is the name of an HTTP service that an operator has added with `hostctl endpoint add`.
//
//	const payments hostd.Endpoint = "payments"
type Endpoint string

// Request is an HTTP request for the outbox. Its methods return a changed copy; [Request.Send] or [Handler.Send] sends it.
type Request struct {
	request host.Request
	query   string
	// err is the first failure while it was made.
	err error
}

// Request begins a request with the method GET, HEAD, POST, PUT, PATCH or DELETE.
//
// The path is appended to the endpoint's URL as it is, and is empty or begins with a slash. Each segment is escaped and
// appended after a slash, so pass what comes from clients as a segment: Get("/orders", id, "items").
func (e Endpoint) Request(method, path string, segments ...string) Request {
	var r Request
	path, r.query, _ = strings.Cut(path, "?")
	for _, segment := range segments {
		if segment == "" || segment == "." || segment == ".." {
			// Servers resolve these, also if they are escaped.
			r.err = InvalidArgument("a segment of a path cannot be empty, `.` or `..`")
		}
		path = strings.TrimSuffix(path, "/") + "/" + escape(segment)
	}
	r.request = host.Request{Endpoint: codec.ValidText(string(e)), Method: codec.ValidText(method), Path: path}
	return r
}

// Get is [Endpoint.Request] with the method GET.
func (e Endpoint) Get(path string, segments ...string) Request {
	return e.Request("GET", path, segments...)
}

// Post is [Endpoint.Request] with the method POST.
func (e Endpoint) Post(path string, segments ...string) Request {
	return e.Request("POST", path, segments...)
}

// Put is [Endpoint.Request] with the method PUT.
func (e Endpoint) Put(path string, segments ...string) Request {
	return e.Request("PUT", path, segments...)
}

// Patch is [Endpoint.Request] with the method PATCH.
func (e Endpoint) Patch(path string, segments ...string) Request {
	return e.Request("PATCH", path, segments...)
}

// Delete is [Endpoint.Request] with the method DELETE.
func (e Endpoint) Delete(path string, segments ...string) Request {
	return e.Request("DELETE", path, segments...)
}

// Query adds a parameter to the query, and escapes its name and value.
func (r Request) Query(name, value string) Request {
	if r.query != "" {
		r.query += "&"
	}
	r.query += escape(name) + "=" + escape(value)
	return r
}

// Header adds a header. It is stored in the state, so leave secrets to the endpoint's settings.
func (r Request) Header(name, value string) Request {
	// Clipped, so that two requests that are made of the same one share no headers.
	r.request.Headers = append(slices.Clip(r.request.Headers), [2]string{codec.ValidText(name), codec.ValidText(value)})
	return r
}

// Body sets the body.
func (r Request) Body(body []byte) Request {
	r.request.Body = body
	return r
}

// JSON sets the body, and the Content-Type application/json unless it has one. It takes the results of a function such as
// json.Marshal, so that only plugins that use JSON contain its code. Sending returns the error.
//
//	payments.Post("/charges").JSON(json.Marshal(charge))
func (r Request) JSON(body []byte, err error) Request {
	if r.err == nil {
		r.err = err
	}
	if !slices.ContainsFunc(r.request.Headers, func(h [2]string) bool { return strings.EqualFold(h[0], "content-type") }) {
		r = r.Header("content-type", "application/json")
	}
	return r.Body(body)
}

// OrderingKey makes the request wait until the plugin's earlier ones to this endpoint with the same key have ended.
func (r Request) OrderingKey(key string) Request {
	r.request.OrderingKey = key
	return r
}

// Send adds the request to the outbox, without a handler. It is sent at least once after this command has taken effect, and
// not at all if the command fails. If its status is not 2xx, hostd keeps it as failed.
//
// The error is that of a segment or of [Request.JSON]. hostd ends the command if the endpoint does not exist or is not for
// this plugin, if its backlog is full, or if the request is malformed or too large.
func (r Request) Send(*Context) error { return r.send() }

func (r *Request) send() error {
	if r.err == nil {
		r.request.Path = codec.ValidText(r.target())
		host.Send(&r.request)
	}
	return r.err
}

// target returns the path with the query.
func (r *Request) target() string {
	if r.query == "" {
		return r.request.Path
	}
	return r.request.Path + "?" + r.query
}

// escape percent-encodes all but the unreserved characters of RFC 3986. net/url would add its code to every plugin.
func escape(text string) string {
	const digits = "0123456789ABCDEF"
	escaped := make([]byte, 0, len(text))
	for _, b := range []byte(text) {
		if b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' || b == '-' || b == '.' || b == '_' || b == '~' {
			escaped = append(escaped, b)
		} else {
			escaped = append(escaped, '%', digits[b>>4], digits[b&15])
		}
	}
	return codec.String(escaped)
}
