// Package host is the boundary between a plugin and hostd: the imports of wit/ in the canonical ABI, the memory through
// which values cross, and what Go's runtime needs of an operating system.
//
// It knows nothing of commands or types. On other targets than wasip1 it only compiles.
package host

import (
	"encoding/binary"
	"iter"
	"unsafe"
)

// Range is a range of keys.
type Range struct {
	// Start is inclusive.
	Start []byte
	// End is exclusive, or nil for the end of the state.
	End      []byte
	Reverse  bool
	KeysOnly bool
	// Limit is the most pairs, or 0 for no limit.
	Limit uint32
}

// Selection names rows of a table as wit/tables.wit does.
type Selection struct {
	Table, Index uint32
	Conditions   []byte
}

// Scan yields the pairs of a range. hostd bounds the size of one answer, so it asks until nothing comes.
func Scan(r Range) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		r := r
		for packed := scan(r); len(packed) > 0; packed = scan(r) {
			var key, value, last []byte
			for len(packed) > 0 {
				key, packed = Cut(packed)
				if !r.KeysOnly {
					value, packed = Cut(packed)
				}
				if len(packed) == 0 {
					// A copy, because the caller may change the key.
					last = append(key, 0)
				}
				if !yield(key, value) || r.Limit == 1 {
					return
				}
				r.Limit = max(r.Limit, 1) - 1
			}
			if r.Reverse {
				r.End = last[:len(last)-1]
			} else {
				r.Start = last
			}
		}
	}
}

// Cut takes one item off bytes in which each item follows its length, a little-endian uint32.
func Cut(packed []byte) (item, rest []byte) {
	end := 4 + int(binary.LittleEndian.Uint32(packed))
	return packed[4:end:end], packed[end:]
}

// Token is a step of a reply, with the layout of `token` in wit/types.wit.
type Token struct {
	Kind    TokenKind
	Payload uint64
}

// TokenKind is a case of `token`.
type TokenKind uint64

// The cases of `token`, in their order.
const (
	Nil TokenKind = iota
	OK
	Integer
	Double
	Text
	Bytes
	Array
	Map
)

// Blob makes a token of a copy of text or bytes. It is valid until the next call to hostd.
func Blob(kind TokenKind, content string) Token {
	return Token{kind, uint64(Export(content)) | uint64(len(content))<<32}
}

// BytesInPlace makes a token without a copy. The caller keeps the bytes reachable and unchanged until hostd has read them.
func BytesInPlace(content []byte) Token {
	return Token{Bytes, uint64(uint32(uintptr(unsafe.Pointer(unsafe.SliceData(content))))) | uint64(len(content))<<32}
}

// Content returns the bytes of a Text or Bytes token, without a copy.
func (t Token) Content() []byte { return Import(uint32(t.Payload), uint32(t.Payload>>32)) }

// The cases of `rejection`, in their order.
const (
	NotFound = iota
	InvalidArgument
	WrongArity
	Refusal
)

// Rejection is why a nested call has failed. Only a Refusal has a code.
type Rejection struct {
	Case          byte
	Code, Message string
}

// Request is `request` in wit/outbox.wit.
type Request struct {
	Endpoint, Method, Path string
	Headers                [][2]string
	Body                   []byte
	OrderingKey, Handler   string
	Context                []byte
}
