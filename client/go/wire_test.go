package hostd

import (
	"encoding/json"
	"math"
	"reflect"
	"testing"
	"time"
)

func TestArgumentsKeepTheirExactValues(t *testing.T) {
	type name string
	for want, arg := range map[string]any{
		`"a\"\\\u000aé"`:         "a\"\\\né",
		`{"base64":"/w=="}`:      "\xff",
		`"bytes"`:                []byte("bytes"),
		`"named"`:                name("named"),
		`-9223372036854775808`:   int64(math.MinInt64),
		`18446744073709551615`:   uint64(math.MaxUint64),
		`"0.1"`:                  float32(0.1),
		`"-inf"`:                 math.Inf(-1),
		`true`:                   true,
		`"1000000000ns"`:         time.Second,
		`"1970-01-01T00:00:00Z"`: time.Unix(0, 0).UTC(),
		`"1900-01-01T11:40:28Z"`: time.Date(1900, 1, 1, 12, 0, 0, 0, time.FixedZone("AMT", 19*60+32)),
	} {
		got, err := appendArgument(nil, arg)
		equal(t, err, nil)
		equal(t, string(got), want)
	}
	for _, arg := range []any{nil, (*time.Time)(nil), []string{"a"}, struct{}{}} {
		if _, err := appendArgument(nil, arg); err == nil {
			t.Errorf("%T was accepted", arg)
		}
	}
}

func TestRepliesKeepTheirExactValues(t *testing.T) {
	reply := Reply{json.RawMessage(`[9223372036854775807,1.5,"a\n",{"base64":"/w=="},null,{"k":-1}]`)}
	want := []any{int64(math.MaxInt64), 1.5, "a\n", []byte{0xff}, nil, map[string]any{"k": int64(-1)}}
	if got := reply.Value(); !reflect.DeepEqual(got, want) {
		t.Fatalf("got %#v", got)
	}
	items, err := reply.Array()
	equal(t, err, nil)
	integer, _ := items[0].Int()
	equal(t, integer, math.MaxInt64)
	equal(t, items[2].String()+items[3].String(), "a\n\xff")
	_, err = items[4].Text()
	equal(t, items[4].IsNil() && err != nil, true)
}

func TestLaterMessageDoesNotChangeAnEarlierReply(t *testing.T) {
	answers, _ := decodeAnswers([]byte(`[{"id":1,"result":"one"},{"id":2,"writes":true}]`), nil)
	first := answers[0]
	answers, _ = decodeAnswers([]byte(`{"id":3,"result":"two"}`), answers)
	answers, _ = decodeAnswers([]byte(`[{"id":4,"result":"six"},{"id":5}]`), answers)
	equal(t, string(first.Result), `"one"`)
	equal(t, answers[1].Writes, false)
}

func FuzzBytesSurviveTheRoundTrip(f *testing.F) {
	for _, seed := range []string{"", "plain", "\x00\"\\\u2028", "\xff\xfe"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		encoded := appendBytes(nil, value)
		decoded, ok := decodeBytes(encoded)
		equal(t, ok && json.Valid(encoded), true)
		equal(t, string(decoded), string(value))
	})
}
