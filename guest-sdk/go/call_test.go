package hostd

import (
	"errors"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"hostd.local/sdk/internal/codec"
	"hostd.local/sdk/internal/host"
)

func tokensOf(value any) []host.Token {
	return codec.Of(reflect.TypeFor[any](), "test").AppendReply(nil, codec.Pointer(&value))
}

// decodeAs decodes tokens as the type of a value.
func decodeAs(like any, tokens []host.Token) (value any, problem string) {
	decoded := reflect.New(reflect.TypeOf(like))
	problem = decodeReply(tokens, codec.Of(reflect.TypeOf(like), "test"), decoded.UnsafePointer())
	return decoded.Elem().Interface(), problem
}

func TestEveryValueOfTheVectorsSurvivesAReply(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		want := valueOf(planFor(t, vector.Type), vector.JSON).Elem().Interface()
		got, problem := decodeAs(want, tokensOf(want))
		if problem != "" || !reflect.DeepEqual(got, want) && vector.JSON != "NaN" {
			t.Errorf("%v is decoded as %v: %s", want, got, problem)
		}
	}
}

func TestNoReplyPanicsAsAnotherType(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		tokens := tokensOf(valueOf(planFor(t, vector.Type), vector.JSON).Elem().Interface())
		for _, like := range append([]any{new(any)}, vectorTypes...) {
			decodeAs(like, tokens)
		}
	}
}

func TestRepliesOfPluginsWithoutTypesFit(t *testing.T) {
	for _, c := range []struct{ reply, want any }{
		{[]byte("é"), "é"},
		{"a", []byte("a")},
		{[]byte("-12"), int8(-12)},
		{[]byte("1.5"), 1.5},
		{3, 3.0},
		{[]byte("paid"), status("paid")},
		{[]any{1, map[string]int{"a": 2}}, None{}},
		{"1965-03-04", must(NewDate(1965, 3, 4))},
		{"1969-12-31T23:59:59Z", must(TimestampOf(time.Unix(-1, 0)))},
		{None{}, &None{}},
		{nil, (*None)(nil)},
		{[]string{"a", "1", "b", "2"}, map[string]int{"a": 1, "b": 2}},
		{[]any{"other", []int{1, 2}, []byte("number"), "7", "row", "a"}, seat{Row: "a", Number: 7}},
	} {
		if got, problem := decodeAs(c.want, tokensOf(c.reply)); problem != "" || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v is decoded as %#v: %s", c.reply, got, problem)
		}
	}
}

func TestAReplyThatDoesNotFitIsExplained(t *testing.T) {
	for _, c := range []struct {
		reply, like any
		want        string
	}{
		{nil, "", "has nil, which the type string"},
		{[]byte{0xff}, "", "has bytes"},
		{256, uint8(0), "an integer, which the type uint8"},
		{-1, uint64(0), "uint64"},
		{uint64(math.MaxUint64), 0, "the type int"},
		{2, false, "bool"},
		{1.5, 0, "a double"},
		{5, time.Second, "time.Duration"},
		{5, Timestamp{}, "hostd.Timestamp"},
		{"2040-02-30", Date{}, "hostd.Date"},
		{"300y", time.Second, "time.Duration"},
		{1e300, float32(0), "float32"},
		{1<<53 + 1, 0.0, "float64"},
		{"now", Time(0), "hostd.Time"},
		{"abc", [4]byte{}, "[4]uint8"},
		{"lost", status(""), "hostd.status"},
		{"voucher", payment{}, "hostd.payment"},
		{map[string]int{"cash": 1}, payment{}, "hostd.payment"},
		{[]any{1, "a"}, []int{}, "has text, which the type int"},
		{[]any{"a", 1}, triple{}, "hostd.triple"},
		{[]string{"a"}, map[string]string{}, "an array"},
		{[]string{"row", "a", "row", "b"}, seat{}, "lacks the field `number`"},
	} {
		if _, problem := decodeAs(c.like, tokensOf(c.reply)); !strings.Contains(problem, c.want) {
			t.Errorf("%v as %T: %q", c.reply, c.like, problem)
		}
	}
}

func untyped(tokens []host.Token) any { return (&replyDecoder{rest: tokens}).untyped() }

func TestAnUntypedReplyHasPlainValues(t *testing.T) {
	got := untyped(tokensOf([]any{nil, None{}, true, 1.5, "a", []byte("b"), map[int]string{7: "c"}}))
	want := []any{nil, None{}, int64(1), 1.5, "a", []byte("b"), map[string]any{"7": "c"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%#v", got)
	}
}

func checkArguments[A any](t *testing.T, arguments A, want any) {
	t.Helper()
	tokens := must(NewReadCall[A, None]("a.b").callee.appendArguments(nil, codec.Pointer(&arguments)))
	if got := untyped(tokens); !reflect.DeepEqual(got, want) {
		t.Errorf("%#v", got)
	}
}

func TestArgumentsGoByNameOrByPosition(t *testing.T) {
	resetDeclarations(t)
	type named struct {
		QueueID string `hostd:"key"`
		Absent  *int
		By      *int64 `hostd:"keyword=BY,name=step"`
		OnlyNew bool   `hostd:"flag=NX"`
		Hosts   []netip.Addr
		Seats   []seatKey `hostd:"alternate"`
	}
	by := int64(5)
	checkArguments(t, None{}, []any{})
	checkArguments(t, triple{A: "a", B: 2}, []any{"a", int64(2), int64(0)})
	checkArguments(t, named{"q", nil, &by, true, []netip.Addr{netip.IPv6Loopback()}, []seatKey{{"a", 1}, {"b", 2}}}, map[string]any{
		"queue-id": "q", "step": by, "only-new": int64(1), "hosts": []any{"::1"},
		"row": []any{"a", "b"}, "number": []any{int64(1), int64(2)},
	})
}

func TestCallsAreDeclaredOnceAndWithoutDatabases(t *testing.T) {
	resetDeclarations(t)
	get := NewReadCall[None, any]("kv@1.get")
	Register(Plugin{Name: "p", Calls: []string{"kv.get", "kv.set"}})
	if !slices.Equal(declared.calls, []string{"kv.get", "kv.set"}) || get.InDatabase(3).callee.target != "kv@3.get" {
		t.Error(declared.calls, get.InDatabase(3).callee.target)
	}
}

func TestSegmentsAndQueriesStayInTheirPlace(t *testing.T) {
	const e Endpoint = "e"
	for want, request := range map[string]Request{
		"":                             e.Get(""),
		"?a=1":                         e.Get("").Query("a", "1"),
		"/orders/..%2Fa%3F%23%20%25/b": e.Get("/orders/", "../a?# %", "b"),
		"/a/%C3%A9?v=1&b%26=%3D%0D%0A": e.Get("/a?v=1", "é").Query("b&", "=\r\n"),
	} {
		if got := request.target(); got != want || request.err != nil {
			t.Errorf("%q, %v; want %q", got, request.err, want)
		}
	}
	for _, segment := range []string{"", ".", ".."} {
		if err := e.Delete("/orders", segment).JSON(nil, nil).Send(nil); codeOf(err) != codeInvalidArgument {
			t.Errorf("%q: %v", segment, err)
		}
	}
	if err := e.Post("").JSON(nil, errors.ErrUnsupported).Send(nil); err != errors.ErrUnsupported {
		t.Error(err)
	}
}

func TestRequestsShareNoHeaders(t *testing.T) {
	base := Endpoint("e").Get("").Header("a", "").Header("b", "").Header("Content-Type", "text/json").JSON(nil, nil)
	first, _ := base.Header("first", ""), base.Header("second", "")
	if headers := first.request.Headers; len(headers) != 4 || headers[3][0] != "first" {
		t.Error(headers)
	}
}

func TestATruncatedBodyIsNotDecoded(t *testing.T) {
	err := Response{Body: []byte("12"), Truncated: true}.JSON(func([]byte, any) error { return nil }, new(int))
	if err == nil || codeOf(err) != "bad_response" {
		t.Error(err)
	}
}
